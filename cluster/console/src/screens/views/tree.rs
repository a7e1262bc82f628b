//! The view of supervision trees.

use umbel_cluster::observe::schema::{Child, Data, Request};
use umbel_cluster::observe::text::{count, number, span};

use super::{action, sum, titled};
use crate::screens::screen::{Body, Cell, Chart, Row, Screen, Section, Tone, figure, soft, text};

pub(super) fn trees(request: &Request, data: &Data) -> Screen {
    let rows = &data.tree;
    let worst = (0..rows.len())
        .filter(|at| rows[*at].recent_failures > 0)
        .max_by_key(|at| rows[*at].recent_failures);
    let chosen = rows.iter().position(|row| row.path == request.name).or(worst);
    let section = |tree| table(tree, chosen.map(|at| &rows[at]));
    let trees: Vec<_> = rows.chunk_by(|_, next| next.depth > 0).map(section).collect();
    let failures = sum(&mut rows.iter().map(|row| row.recent_failures));
    let (headline, detail) = match (trees.len(), request.name.as_str()) {
        (0, "") => (
            "No supervision trees.".to_owned(),
            "A tree appears here once System::supervise has started it.",
        ),
        (_, path) if !rows.iter().any(|row| row.path.starts_with(path)) => (
            format!("No tree has the path “{path}”."),
            "A path begins with the name of the root supervisor.",
        ),
        (trees, _) => (
            format!(
                "{}, with {} in the last minute.",
                count(trees as u64, "supervision tree"),
                count(failures, "failure")
            ),
            "",
        ),
    };
    let mut events = data.events.clone();
    events.retain(|event| {
        chosen.is_none_or(|at| {
            event.node == rows[at].node && event.subject.starts_with(&rows[at].path)
        })
    });
    events.truncate(8);
    let failures = Section::new("Last failures", Body::Events(events));
    titled(
        &headline,
        detail,
        vec![trees, chosen.map(|at| facts(data, at)).into_iter().chain([failures]).collect()],
    )
}

/// Returns the lines that lead to a row.
fn guide(tree: &[Child], at: usize) -> String {
    let part = |depth| {
        let goes_on = tree[at + 1..]
            .iter()
            .find(|row| row.depth <= depth)
            .is_some_and(|row| row.depth == depth);
        match (depth == tree[at].depth, goes_on) {
            (true, true) => "├─ ",
            (true, false) => "└─ ",
            (false, true) => "│  ",
            (false, false) => "   ",
        }
    };
    (1..=tree[at].depth).map(part).collect()
}

fn table(tree: &[Child], chosen: Option<&Child>) -> Section {
    let mut rows = tree.iter().enumerate().map(|(at, it)| {
        let mut link = Request::get("tree").named(&it.path).on(&it.node);
        link.all = it.kind == "others";
        let state = if link.all || it.state == "no answer" {
            it.state.clone()
        } else {
            format!("{} {}", it.state, span(it.for_ms))
        };
        let recent = match it.recent_failures {
            few @ 0..=5 => "● ".repeat(few as usize),
            many => format!("● × {many}"),
        };
        let waiting = it.waiting.map(number).unwrap_or_default();
        Row {
            cells: vec![
                text(&it.name),
                soft(&it.kind),
                Tone::of(&it.state).text(&state),
                Tone::Critical.text(recent.trim_end()),
                figure(it.restarts),
                text(&waiting),
            ],
            link: Some(link),
            guide: guide(tree, at),
            is_current: chosen.is_some_and(|chosen| std::ptr::eq(chosen, it)),
            ..Row::default()
        }
    });
    let title = format!("{} on {}", tree[0].name, tree[0].node);
    Section::table(&title, "Name|Kind|State|Failures/min|>Restarts|>Waiting", &mut rows)
}

fn budget(supervisor: &Child) -> Option<Cell> {
    let (used, max) = (supervisor.restarts_used?, supervisor.restarts_max?);
    let tone = if used >= max.max(1) { Tone::Critical } else { Tone::Plain };
    let words = format!("{used} of {} in {}", count(max, "restart"), span(supervisor.period_ms?));
    Some(Cell { chart: Some(Chart::Meter(used, max)), ..tone.text(&words) })
}

fn backoff(child: &Child) -> String {
    let delay = |ms| if ms < 1000 { format!("{ms} ms") } else { span(ms) };
    match (child.backoff_first_ms, child.backoff_max_ms) {
        (_, 0) => "none".to_owned(),
        (first, max) if first == max => delay(max),
        (first, max) => format!("at most {}, doubling to {}", delay(first), delay(max)),
    }
}

pub(super) fn facts(data: &Data, at: usize) -> Section {
    let child = &data.tree[at];
    let parent = data.tree[..at].iter().rfind(|row| row.depth < child.depth);
    let facts = [
        (
            "State",
            Some(text(&format!("{} for {} on {}", child.state, span(child.for_ms), child.node))),
        ),
        (
            "Restart",
            (child.depth > 0)
                .then(|| text(&format!("{}; {} so far", child.restart, number(child.restarts)))),
        ),
        ("Back-off", (child.depth > 0).then(|| text(&backoff(child)))),
        ("Budget", budget(child).or_else(|| budget(parent?))),
        ("Mailbox", child.waiting.map(|waiting| text(&count(waiting, "message")))),
        ("Last failure", child.last_failure.as_deref().map(text)),
    ];
    let facts =
        facts.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect();
    let restart = action(data, "Restart", Request::change("restart", &child.path).on(&child.node));
    Section {
        actions: restart.filter(|_| child.depth > 0).into_iter().collect(),
        ..Section::new(&child.path, Body::Facts(facts))
    }
}
