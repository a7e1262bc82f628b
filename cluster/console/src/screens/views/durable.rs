//! The views of durable actors and of their dead letters.

use umbel_cluster::observe::schema::{
    Answer, Data, DeadPage, DurableKind, Projection, Request, StoredLetter,
};
use umbel_cluster::observe::text::{count, list, number, quoted, size, span};

use super::tables::scope;
use super::{allows, sum, titled};
use crate::screens::place::is_exact_key;
use crate::screens::screen::{Body, Cell, Medium, Row, Screen, Section, Tone, figure, soft, text};

/// Number of nodes that are named in a row.
const NAMED_MAX: usize = 4;

/// The age from which an event that is not applied makes its projection count as behind.
const BEHIND_FROM_MS: u64 = 5000;

/// The age from which a survey is outdated. A node makes one every 5 s.
const OUTDATED_FROM_MS: u64 = 15_000;

pub(super) fn screen(request: &Request, answer: &Answer) -> Screen {
    let data = &answer.data;
    let amount = match (data.durable.len() as u64).saturating_add(answer.left_out) {
        0 => "No".to_owned(),
        kinds => format!("{} of", count(kinds, "kind")),
    };
    let headline = format!("{amount} durable actors{}.", scope(request, answer));
    let detail =
        "A kind is listed if a node runs it, or if it has mail or a projection in the database.";
    titled(&headline, detail, vec![vec![kinds(data), pauses(data), projections(data)]])
}

pub(super) fn kinds(data: &Data) -> Section {
    let columns = "Kind|State|>Shards|>Dead letters|>Oldest due|Runs on";
    Section::table("Durable actors", columns, &mut data.durable.iter().map(row))
}

fn row(kind: &DurableKind) -> Row {
    let surveyed = |is_fault: bool, value: &str| match kind.surveyed_ms_ago {
        None => soft("–"),
        Some(_) if is_fault => Tone::Warning.text(value),
        Some(_) => soft(value),
    };
    let more = if kind.dead >= DurableKind::DEAD_MAX { "+" } else { "" };
    let cells = vec![
        text(&kind.name),
        state(kind),
        figure(sum(&mut kind.nodes.iter().map(|it| it.shards))),
        surveyed(kind.dead > 0, &format!("{}{more}", number(kind.dead))),
        surveyed(kind.is_late(), &if kind.late_ms == 0 { "–".into() } else { span(kind.late_ms) }),
        text(&match kind.runners() {
            runners if runners.len() > NAMED_MAX => count(runners.len() as u64, "node"),
            runners => list(&runners),
        }),
    ];
    let subject = if kind.dead == 0 { "keys" } else { "dead" };
    let link = Request::get(subject).named(&kind.name);
    Row { cells, link: Some(link), ..Row::default() }
}

fn state(kind: &DurableKind) -> Cell {
    if kind.nodes.iter().any(|it| it.outage_ms.is_some()) {
        Tone::Critical.text("no database")
    } else if kind.nodes.iter().any(|it| it.contested > 0) {
        Tone::Critical.text("contested")
    } else if kind.runners().is_empty() {
        Tone::Warning.text("not run")
    } else if kind.is_paused() {
        Tone::Warning.text("paused")
    } else if kind.is_late() && !kind.paused.is_empty() {
        Tone::Warning.text("partly paused")
    } else if kind.is_late() {
        Tone::Warning.text("late")
    } else if kind.nodes.iter().any(|it| it.failing > 0) {
        Tone::Warning.text("failing")
    } else {
        text("running")
    }
}

fn pauses(data: &Data) -> Section {
    let mut rows = data.durable.iter().flat_map(|kind| {
        kind.paused.iter().map(move |key| {
            let mut link =
                Request::get(if key.is_empty() { "keys" } else { "inspect" }).named(&kind.name);
            link.key.clone_from(key);
            let link = is_exact_key(key).then_some(link);
            let key = if key.is_empty() { soft("all keys") } else { text(key) };
            Row { cells: vec![key, text(&kind.name)], link, ..Row::default() }
        })
    });
    Section::table("Pauses", "Key|Kind", &mut rows)
}

pub(super) fn projections(data: &Data) -> Section {
    let mut rows = data
        .durable
        .iter()
        .flat_map(|kind| kind.projections.iter().map(move |it| projection(kind, it)));
    Section::table("Projections", "Projection|Kind|State|>Events behind|>Oldest|Error", &mut rows)
}

fn projection(kind: &DurableKind, it: &Projection) -> Row {
    let state = match it.error {
        Some(_) => Tone::Warning.text("stopped"),
        None if kind.is_stalled(it) => Tone::Warning.text("late"),
        None if kind.surveyed_ms_ago >= Some(OUTDATED_FROM_MS) => Tone::Warning.text("unknown"),
        None if it.late_ms >= BEHIND_FROM_MS => text("behind"),
        None => text("current"),
    };
    let cells = vec![
        text(&it.name),
        text(&kind.name),
        state,
        figure(it.behind),
        soft(&if it.late_ms == 0 { "–".into() } else { span(it.late_ms) }),
        text(it.error.as_deref().unwrap_or_default()),
    ];
    Row { cells, link: Some(Request::get("why").named(&kind.name)), ..Row::default() }
}

pub(super) fn dead(request: &Request, answer: &Answer) -> Screen {
    let (kind, none) = (&request.name, DeadPage::default());
    let page = answer.data.dead.as_ref().unwrap_or(&none);
    let actions = |letter: &str, labels: [&str; 2]| {
        let action = |(label, change): (&str, &str)| {
            let mut change = Request::change(change, kind).on(&request.node);
            (change.confirm, change.letter) = (String::new(), letter.to_owned());
            (label.to_owned(), change)
        };
        let data = &answer.data;
        let is_allowed = data.members.iter().any(|it| allows(data, &it.node, "dead_letters"));
        labels.into_iter().zip(["retry", "discard"]).filter(|_| is_allowed).map(action).collect()
    };
    let letters = page.letters.iter().map(|it| Section {
        actions: actions(&it.id, ["Retry", "Discard"]),
        ..Section::new(&format!("Dead letter {}", it.id), Body::Facts(facts(it)))
    });
    let scope = format!("These also change the dead letters of {kind} on other pages.");
    let all = Section {
        actions: actions("all", ["Retry all", "Discard all"]),
        ..Section::new("All dead letters", Body::Lines(vec![scope])).only(Medium::Browser)
    };
    let all = Vec::from_iter((!page.letters.is_empty() && !all.actions.is_empty()).then_some(all));
    let amount = match page.letters.len() as u64 {
        0 => "No dead letters".to_owned(),
        letters => count(letters, "dead letter"),
    };
    let is_paged = page.next_page.is_some() || !request.page.is_empty();
    let headline = format!("{amount} of {kind}{}.", if is_paged { " on this page" } else { "" });
    let detail = match page.letters.iter().any(|it| it.message.is_none()) {
        true => "Their messages are hidden, because the node does not allow `messages`.",
        false => "A dead letter stays in the database until it is retried or discarded.",
    };
    let mut screen = titled(&headline, detail, vec![letters.collect(), all]);
    screen.choices.push(("Keys".to_owned(), Request::get("keys").named(kind)));
    if let Some(next) = &page.next_page {
        let (word, mut following) = (quoted(kind), request.clone());
        following.page.clone_from(next);
        screen.choices.push(("Next page".to_owned(), following));
        screen.gaps.push(format!("More follow: umbel durable dead {word} --page {}", quoted(next)));
    }
    screen
}

pub(super) fn facts(letter: &StoredLetter) -> Vec<(String, Cell)> {
    let facts = [
        ("Key", Some(text(&letter.key))),
        ("Reminder", letter.reminder.as_deref().map(text)),
        ("Sent", Some(text(&letter.sent.to_string()))),
        ("Due", letter.due.map(|it| text(&it.to_string()))),
        ("Attempts", Some(figure(letter.attempts))),
        ("Crashes", (letter.crashes > 0).then(|| figure(letter.crashes))),
        ("Error", (!letter.error.is_empty()).then(|| Tone::Warning.text(&letter.error))),
        ("Message", Some(value(letter.message.as_deref(), letter.message_bytes))),
    ];
    facts.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}

/// Returns a message or a state, which the node may have cut or hidden.
pub(super) fn value(json: Option<&str>, bytes: u64) -> Cell {
    match json {
        Some(json) if json.ends_with('…') => text(&format!("{json} ({} in all)", size(bytes))),
        Some(json) => text(json),
        None => soft(&format!("hidden ({})", size(bytes))),
    }
}
