//! The views of owned names, entities and voters.

use std::cmp::Reverse;

use umbel_cluster::observe::schema::{Answer, Data, Entities, Request};
use umbel_cluster::observe::text::{count, number, size};

use super::tables::{items, scope};
use super::{sum, titled};
use crate::screens::screen::{Cell, Row, Screen, Section, Tone, figure, maybe, soft, text};

/// Number of keys that are shown for one type.
const HOTTEST_MAX: usize = 10;

pub(super) fn screen(request: &Request, answer: &Answer) -> Screen {
    let (data, scope) = (&answer.data, scope(request, answer));
    let amount = |rows: u64, noun: &str| match rows {
        0 => format!("No {noun}s"),
        _ => count(rows, noun),
    };
    let (headline, detail, sections) = match request.get.as_str() {
        "voters" => (
            amount(data.voters.iter().filter(|it| it.votes()).count() as u64, "voter"),
            if data.voters.is_empty() {
                "A cluster needs none if it owns no actors, or keeps their owners in a database."
            } else {
                "Owned actors run while a majority of the voters is healthy."
            },
            vec![voters(data)],
        ),
        "owned" if data.entities.is_empty() => (
            amount((data.items.len() as u64).saturating_add(answer.left_out), "owned name"),
            "Singletons, shards and unique names have one holder at a time.",
            vec![names(data)],
        ),
        "owned" => (
            format!("{} and {}", running(data), count(data.items.len() as u64, "owned name")),
            if request.all { "" } else { "A running shard is counted with its entities." },
            vec![entities(data), hottest(data), names(data)],
        ),
        _ => (running(data), "", vec![entities(data), hottest(data)]),
    };
    let choices = [("Owned", "owned"), ("Entities", "entities"), ("Voters", "voters")];
    let choice = |(label, kind): (&str, &str)| {
        let mut request = request.clone();
        kind.clone_into(&mut request.get);
        if kind == "voters" {
            request.name.clear();
        }
        (label.to_owned(), request)
    };
    Screen {
        choices: choices.map(choice).into(),
        gaps: Vec::from_iter(data.is_balancing_paused.then(|| "Balancing is paused.".to_owned())),
        ..titled(&format!("{headline}{scope}."), detail, vec![sections])
    }
}

fn running(data: &Data) -> String {
    match sum(&mut data.entities.iter().map(|it| it.running)) {
        1 => "1 entity".to_owned(),
        running => format!("{} entities", number(running)),
    }
}

fn names(data: &Data) -> Section {
    items("Owned names", "Name|Holder|State|>Epoch|Why there", data)
}

/// Returns a figure that is a warning unless it is zero.
fn fault(value: u64) -> Cell {
    if value == 0 { soft("0") } else { Tone::Warning.text(&number(value)) }
}

pub(super) fn entities(data: &Data) -> Section {
    let mut rows = data.entities.iter().map(|it| {
        let cells = vec![
            text(&it.name),
            text(&it.node),
            figure(it.shards),
            figure(it.running),
            figure(it.waiting),
            figure(it.started),
            fault(it.failed),
            fault(it.evicted),
            fault(it.lost_states),
        ];
        Row::about(&it.name, cells)
    });
    let columns = "Type|Node|>Shards|>Entities|>Waiting|>Started|>Failed|>Evicted|>Lost";
    Section::table("Entities", columns, &mut rows).noted("the last four are totals")
}

pub(super) fn hottest(data: &Data) -> Section {
    let of_type = |nodes: &[Entities]| {
        let mut keys: Vec<_> =
            nodes.iter().flat_map(|it| it.hottest.iter().map(move |hot| (it, hot))).collect();
        keys.sort_by_key(|(_, hot)| Reverse((hot.waiting, hot.rate)));
        let rows = keys.into_iter().take(HOTTEST_MAX).map(|(it, hot)| {
            let cells = vec![
                text(&it.name),
                text(&hot.key),
                text(&it.node),
                figure(hot.rate),
                figure(hot.waiting),
                Tone::Warning.text(if hot.is_full { "full" } else { "" }),
            ];
            Row::about(&it.name, cells)
        });
        rows.collect::<Vec<_>>()
    };
    let mut rows = data.entities.chunk_by(|one, next| one.name == next.name).flat_map(of_type);
    Section::table("Hottest keys", "Type|Key|Node|>Messages/s|>Waiting|Queue", &mut rows)
        .noted("rates are estimates")
}

pub(super) fn voters(data: &Data) -> Section {
    let mut rows = data.voters.iter().map(|it| {
        let tone = if it.votes() { Tone::of(&it.health) } else { Tone::Soft };
        let cells = vec![
            text(&it.node),
            text(&it.role),
            tone.text(&it.health),
            maybe(it.log_bytes.map(size)),
            maybe(it.sync_ms.map(|ms| format!("{ms:.1} ms"))),
        ];
        Row::about(&it.node, cells)
    });
    Section::table("Voters", "Node|Role|Health|>Log|>Sync", &mut rows)
}
