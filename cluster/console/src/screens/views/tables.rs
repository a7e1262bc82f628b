//! The views that consist of one or two tables.

use std::collections::BTreeSet;

use umbel_cluster::observe::schema::{Actor, Answer, Data, Kind, Link, Request};
use umbel_cluster::observe::text::{count, number, size, span};

use super::{action, happenings, sum, titled};
use crate::screens::screen::{Chart, Row, Screen, Section, Tone, chart, figure, maybe, soft, text};

pub(super) fn screen(request: &Request, answer: &Answer) -> Screen {
    let data = &answer.data;
    let (rows, noun, detail, section) = match request.get.as_str() {
        "actors" => return all_actors(request, answer),
        "links" => (
            data.links.len(),
            "link end",
            "Each link is listed as each of its two nodes sees it.",
            links(data),
        ),
        "registry" => (
            data.registry.len(),
            "registered actor",
            "Callers get only healthy instances.",
            registry(data),
        ),
        "topics" => (
            BTreeSet::from_iter(data.topics.iter().map(|it| &it.topic)).len(),
            "topic",
            "A topic is listed once for each node that uses it, with the publications that reached that node.",
            topics(data),
        ),
        "letters" => (
            data.letters.len(),
            "dead-letter group",
            "A dead letter is a message that was accepted, but not handled.",
            letters(data),
        ),
        "modules" => (
            data.items.len(),
            "loaded module",
            "Each reload starts the next instance.",
            modules(data),
        ),
        _ => {
            (data.events.len(), "event", "Each node keeps its last 4,096 events.", happenings(data))
        }
    };
    let amount = match (rows as u64).saturating_add(answer.left_out) {
        0 => format!("No {noun}s"),
        rows => count(rows, noun),
    };
    let mut screen =
        titled(&format!("{amount}{}.", scope(request, answer)), detail, vec![vec![section]]);
    if request.get == "events" {
        screen.choices.push(choice("all", request, &|it| (it.kinds, it.at) = (Vec::new(), None)));
        screen.choices.extend(
            Request::EVENT_KINDS
                .map(|kind| choice(kind, request, &|it| it.kinds = vec![kind.to_owned()])),
        );
        let oldest = data.events.last().filter(|_| answer.left_out > 0);
        screen
            .choices
            .extend(oldest.map(|event| choice("older", request, &|it| it.at = Some(event.at))));
    }
    screen
}

pub(super) fn scope(request: &Request, answer: &Answer) -> String {
    let name = if request.name.is_empty() {
        String::new()
    } else {
        format!(" for “{}”", request.name)
    };
    match request.node.as_str() {
        "" => format!("{name} in {}", answer.cluster),
        node => format!("{name} on {node}"),
    }
}

fn choice(label: &str, request: &Request, change: &dyn Fn(&mut Request)) -> (String, Request) {
    let mut request = request.clone();
    change(&mut request);
    (label.to_owned(), request)
}

fn all_actors(request: &Request, answer: &Answer) -> Screen {
    let data = &answer.data;
    let headline = format!(
        "{}{}.",
        count(sum(&mut data.kinds.iter().map(|it| it.actors)), "actor"),
        scope(request, answer)
    );
    let figures = data.members.iter().filter_map(|member| member.figures.as_ref());
    let age = figures.map(|it| it.counted_ms_ago).max().unwrap_or(0).saturating_add(1000);
    let mut kinds = data.kinds.iter().map(|it| Row {
        cells: vec![
            text(&common_kind(it, &data.actors)),
            figure(it.actors),
            chart(Chart::Rates(it.rates.clone())),
            figure(it.rate),
            figure(it.waiting),
        ],
        ..Row::default()
    });
    let kinds = Section::table("By kind", "Kind|>Actors||>Handled/s|>Waiting", &mut kinds)
        .noted(&count(data.kinds.len() as u64, "kind"));
    let orders =
        [("Longest queues", ""), ("Highest rates", "rate"), ("Longest in one message", "stuck")];
    let (title, _) = orders.iter().find(|(_, by)| *by == request.by).unwrap_or(&orders[0]);
    let list = Section { title: (*title).to_owned(), ..actors(data, usize::MAX) }
        .noted(&format!("at most {} old", span(age)));
    Screen {
        choices: orders
            .map(|(label, by)| choice(label, request, &|it| by.clone_into(&mut it.by)))
            .into(),
        ..titled(
            &headline,
            if answer.left_out > 0 { "The beginning of a name finds any actor." } else { "" },
            vec![vec![list], vec![kinds]],
        )
    }
}

/// Returns the type of an actor, or the durable kind for which Umbel runs it.
fn kind_of(actor: &Actor) -> String {
    let durable = actor.name.strip_prefix("durable/").and_then(|it| it.rsplit_once(['@', '/']));
    match (durable, actor.kind.as_str()) {
        (Some((kind, _)), "Worker<Shard>") => format!("{kind} (shards)"),
        (Some((kind, "worker")), "Host") => format!("{kind} (engine)"),
        _ => actor.kind.clone(),
    }
}

/// Returns the label for the sums of a type. It is a durable kind only if all of the type's actors are listed with that.
fn common_kind(sums: &Kind, listed: &[Actor]) -> String {
    let kinds: Vec<_> = listed.iter().filter(|it| it.kind == sums.kind).map(kind_of).collect();
    match kinds.first() {
        Some(first) if kinds.len() as u64 == sums.actors && kinds.iter().all(|it| it == first) => {
            first.clone()
        }
        _ => sums.kind.clone(),
    }
}

pub(super) fn actors(data: &Data, max: usize) -> Section {
    let row = |it: &Actor| {
        let finding = data
            .attention
            .iter()
            .find(|found| found.subject == it.name && found.nodes.contains(&it.node));
        let message = if it.method.is_empty() { "one message" } else { &it.method };
        let why = match it {
            Actor { capacity: 0, .. } => "not running".to_owned(),
            Actor { busy_ms: 1.., .. } => format!("in {message} for {}", span(it.busy_ms)),
            Actor { senders_waiting: 1.., .. } => {
                format!("blocks {}", count(it.senders_waiting, "sender"))
            }
            Actor { method, .. } if !method.is_empty() => format!("last in {method}"),
            _ => String::new(),
        };
        let tone = finding.map_or(Tone::Soft, |found| found.severity.into());
        let meter =
            crate::screens::screen::Cell { tone, ..chart(Chart::Meter(it.waiting, it.capacity)) };
        Row::about(
            &it.name,
            vec![
                text(&it.name),
                text(&it.node),
                soft(&kind_of(it)),
                figure(it.waiting),
                soft(&number(it.capacity)),
                meter,
                figure(it.rate),
                tone.text(&why),
            ],
        )
    };
    Section::table(
        "Actors",
        "Actor|Node|Kind|>Waiting|>of||>Handled/s|Why",
        &mut data.actors.iter().take(max).map(row),
    )
}

pub(super) fn round_trip(link: &Link) -> Option<String> {
    link.round_trip_ms.filter(|_| link.state == "up").map(|ms| format!("{ms:.2} ms"))
}

pub(super) fn links(data: &Data) -> Section {
    let row = |it: &Link| {
        let mut cells = vec![
            text(&it.from),
            text(&it.to),
            match &it.stalled_lane {
                Some(lane) => Tone::Warning.text(&format!("{lane} lane stalled")),
                None => text(&it.state),
            },
            maybe(it.heard_ms.map(|ms| format!("{} ago", span(ms)))),
        ];
        match &it.error {
            Some(error) if it.state != "left" => cells.push(text(&format!("last error: {error}"))),
            _ => cells.extend([
                maybe(round_trip(it)),
                text(&size(it.bytes_per_second)),
                text(&size(it.unsent_bytes)),
                figure(it.open_asks),
            ]),
        }
        Row::about(&format!("{}..{}", it.from, it.to), cells).toned(Tone::of(&it.state))
    };
    Section::table(
        "Links",
        "Observer|Peer|Link|>Last heard|>Round trip|>Sent/s|>Unsent|>Open asks",
        &mut data.links.iter().map(row),
    )
}

pub(super) fn registry(data: &Data) -> Section {
    let mut rows = data.registry.iter().map(|it| {
        Row::about(
            &it.name,
            vec![
                text(&it.name),
                text(&it.node),
                soft(&it.actor),
                Tone::of(&it.health).text(&it.health),
                figure(it.load),
                soft(&it.message),
                text(&it.tags.join(", ")),
            ],
        )
    });
    Section::table("Registry", "Name|Node|Id|Health|>Load|Message|Tags", &mut rows)
}

pub(super) fn topics(data: &Data) -> Section {
    let mut rows = data.topics.iter().map(|it| {
        Row::about(
            &it.topic,
            vec![
                text(&it.topic),
                text(&it.node),
                soft(&it.scope),
                figure(it.subscribers),
                figure(it.published),
                figure(it.lost),
            ],
        )
    });
    Section::table("Topics", "Topic|Node|Scope|>Subscribers|>Published|>Lost", &mut rows)
}

pub(super) fn letters(data: &Data) -> Section {
    let mut rows = data.letters.iter().map(|it| {
        Row::about(
            &it.to,
            vec![
                text(&it.to),
                text(&it.node),
                soft(&it.message),
                figure(it.count),
                text(&it.last.clock()),
                text(&it.reason),
            ],
        )
    });
    Section::table("Dead letters", "Receiver|Node|Message|>Count|Last|Why", &mut rows)
}

pub(super) fn items(title: &str, columns: &str, data: &Data) -> Section {
    let mut rows = data.items.iter().map(|it| {
        Row::about(
            &it.name,
            vec![
                text(&it.name),
                text(&it.holder),
                Tone::of(&it.state).text(&it.state),
                figure(it.epoch),
                text(&it.reason),
            ],
        )
    });
    Section::table(title, columns, &mut rows)
}

fn modules(data: &Data) -> Section {
    let reloads = data.items.iter().filter_map(|it| {
        action(
            data,
            &format!("Reload {} on {}", it.name, it.holder),
            Request::change("reload", &it.name).on(&it.holder),
        )
    });
    Section {
        actions: reloads.collect(),
        ..items("Modules", "Module|Node|State|>Instance|Relations", data)
    }
}
