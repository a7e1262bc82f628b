//! The screen for each kind of answer.

mod approvals;
mod cluster;
mod durable;
mod keys;
mod ownership;
mod tables;
mod tree;
mod why;

use umbel_cluster::observe::schema::{Answer, Data, Finding, Member, Request};
use umbel_cluster::observe::text::{count, number};

use crate::screens::screen::{
    Body, Cell, Chart, Row, Screen, Section, Tone, VIEWS, chart, soft, text,
};

/// Returns the screen for an answer.
pub(crate) fn screen(request: &Request, answer: &Answer) -> Screen {
    let data = &answer.data;
    let mut screen = match request.get.as_str() {
        "cluster" => cluster::overview(answer),
        "members" => cluster::members(answer),
        "history" => cluster::moment(request, answer),
        "why" if !request.name.is_empty() => why::why(request, answer),
        "status" | "why" => why::status(data),
        "tree" => tree::trees(request, data),
        "owned" | "entities" | "voters" => ownership::screen(request, answer),
        "durable" => durable::screen(request, answer),
        "approvals" => approvals::screen(request, answer),
        "keys" => keys::list(request, answer),
        "inspect" => keys::actor(request, answer),
        "dead" => durable::dead(request, answer),
        _ => tables::screen(request, answer),
    };
    // A view with findings opens with the most severe one.
    let is_selected = |it: &&Finding| {
        let is_above = request.name.strip_prefix(&it.subject).is_some_and(|it| it.starts_with('/'));
        it.view == request.get
            && it.view != "cluster"
            && (is_above || it.subject.starts_with(&request.name))
    };
    let findings: Vec<_> = data.attention.iter().filter(is_selected).collect();
    if let (Some(first), Some(column)) = (findings.first(), screen.columns.first_mut()) {
        (screen.headline, screen.detail) =
            (first.title.clone(), format!("{} {}", first.cause, first.consequence));
        column.push(attention(&findings));
    }
    if answer.left_out > 0 && !["why", "tree"].contains(&&*request.get) {
        screen.gaps.push(format!(
            "Not listed: {}. Narrow the list by a name or a node.",
            count(answer.left_out, "more row")
        ));
    }
    screen.gaps.extend(
        answer.missing.iter().map(|it| format!("Without the answer of {}: {}.", it.node, it.why)),
    );
    let is_demo = allows(data, &answer.seen_by, "kill");
    let rights = match data.members.iter().any(|member| !member.allows.is_empty()) {
        _ if is_demo => "Only the demo's own nodes can be changed",
        true => "A change needs the name of its target",
        false => "Read-only",
    };
    Screen {
        request: request.clone(),
        cluster: answer.cluster.clone(),
        at: answer.at,
        totals: totals(data),
        badges: VIEWS.map(|(view, ..)| data.attention.iter().filter(|it| it.view == view).count()),
        footer: format!(
            "{rights}. Collected by {} at {} UTC.{}",
            answer.seen_by,
            answer.at.clock(),
            cost(data)
        ),
        is_demo,
        ..screen
    }
}

/// Returns a sentence on the highest processor time of an observer, if that is known.
fn cost(data: &Data) -> String {
    let most = data.members.iter().filter_map(|it| it.figures.as_ref()?.observer_us).max();
    let percent = most.map(|us| us.div_ceil(1000) as f64 / 10.0);
    percent.map(|it| format!(" The busiest observer uses {it:.1} % of a core.")).unwrap_or_default()
}

/// Returns a screen with one sentence only. The line breaks at its last semicolon.
pub(crate) fn message(request: &Request, sentence: &str) -> Screen {
    let (headline, detail) = sentence.rsplit_once("; ").unwrap_or((sentence, ""));
    Screen {
        request: request.clone(),
        headline: headline.to_owned(),
        detail: detail.to_owned(),
        ..Screen::default()
    }
}

fn titled(headline: &str, detail: &str, columns: Vec<Vec<Section>>) -> Screen {
    Screen {
        headline: headline.to_owned(),
        detail: detail.to_owned(),
        columns,
        ..Screen::default()
    }
}

fn sum(values: &mut dyn Iterator<Item = u64>) -> u64 {
    values.fold(0, u64::saturating_add)
}

/// Returns the number of members in each state. The demo's coordinator runs no actors, and is counted apart.
fn states(data: &Data) -> Vec<Cell> {
    let coordinates = |member: &Member| allows(data, &member.node, "kill");
    let coordinator = data.members.iter().any(coordinates).then(|| soft("1 coordinator"));
    let of = |state| {
        let members =
            data.members.iter().filter(|it| it.state == state && !coordinates(it)).count();
        (members > 0).then(|| Tone::of(state).text(&format!("{members} {state}")))
    };
    ["up", "joining", "suspect", "down", "left"]
        .into_iter()
        .filter_map(of)
        .chain(coordinator)
        .collect()
}

fn totals(data: &Data) -> Vec<Cell> {
    let figures = || data.members.iter().filter_map(|member| member.figures.as_ref());
    let mut cells = states(data);
    cells.extend((!data.rates.is_empty()).then(|| chart(Chart::Rates(data.rates.clone()))));
    cells.push(text(&format!("{} msg/s", number(sum(&mut figures().map(|it| it.rate))))));
    cells.push(text(&format!("{} waiting", number(sum(&mut figures().map(|it| it.waiting))))));
    cells
}

fn attention(findings: &[&Finding]) -> Section {
    let row = |it: &&Finding| {
        Row::about(
            &it.subject,
            vec![Tone::from(it.severity).text(&it.title), text(&it.since.clock())],
        )
    };
    Section::table("Needs attention", "Condition|>Since", &mut findings.iter().map(row))
}

fn happenings(data: &Data) -> Section {
    Section::new("What happened", Body::Events(data.events.clone())).noted("newest first")
}

fn allows(data: &Data, node: &str, change: &str) -> bool {
    data.members
        .iter()
        .any(|member| member.node == node && member.allows.iter().any(|it| it == change))
}

/// Returns a change that asks for the name of its target, if the node allows it.
fn action(data: &Data, label: &str, mut change: Request) -> Option<(String, Request)> {
    change.confirm.clear();
    allows(data, &change.node, &change.change).then(|| (label.to_owned(), change))
}
