//! The views of the keys of a kind of durable actors, and of one such actor.

use umbel_cluster::observe::schema::{Answer, Request};
use umbel_cluster::observe::text::{count, quoted};

use super::durable::{facts, value};
use super::{allows, titled};
use crate::screens::place::is_exact_key;
use crate::screens::screen::{Body, Medium, Row, Screen, Section, Tone, soft, text};

pub(super) fn list(request: &Request, answer: &Answer) -> Screen {
    let (kind, page) = (&request.name, answer.data.keys.clone().unwrap_or_default());
    let about = |subject, key: &str| {
        let mut link = Request::get(subject).named(kind).on(&request.node);
        link.key = key.to_owned();
        link
    };
    let row = |key: &String| Row {
        cells: vec![text(key)],
        link: is_exact_key(key).then(|| about("inspect", key)),
        ..Row::default()
    };
    let keys = Section::table("Keys", "Key", &mut page.keys.iter().map(row));
    let changes = [["Pause all", "pause_mail", "all"], ["Resume all", "resume_mail", "all"]];
    let note = "A pause stops stored messages and reminders. Awaited calls go on.".to_owned();
    let all = Section {
        actions: actions(&about("keys", ""), answer, &changes),
        ..Section::new("The whole kind", Body::Lines(vec![note])).only(Medium::Browser)
    };
    let all = Vec::from_iter((!all.actions.is_empty()).then_some(all));
    let headline = format!("{} of {kind} on this page.", count(page.keys.len() as u64, "key"));
    let mut screen =
        titled(&headline, "A key is listed if it has a stored state.", vec![vec![keys], all]);
    if let Some(next) = &page.next_after {
        screen.choices.push(("Next page".to_owned(), about("keys", next)));
        // `quoted` may shorten its text, and a page needs the whole key.
        let is_plain = next.chars().all(|it| it.is_ascii_alphanumeric() || "-_.@".contains(it));
        let word =
            if is_plain { next.clone() } else { format!("'{}'", next.replace('\'', r"'\''")) };
        screen
            .gaps
            .push(format!("More follow: umbel durable keys {} --after={word}", quoted(kind)));
    }
    screen
}

pub(super) fn actor(request: &Request, answer: &Answer) -> Screen {
    let actor = answer.data.inspected.clone().unwrap_or_default();
    let state = match actor.state_bytes {
        0 => soft("none is stored"),
        bytes => value(actor.state.as_deref(), bytes),
    };
    let paused = match (actor.is_paused, actor.is_kind_paused) {
        (false, false) => soft("no"),
        (true, false) => Tone::Warning.text("this key"),
        (false, true) => Tone::Warning.text("the whole kind"),
        (true, true) => Tone::Warning.text("this key, and the whole kind"),
    };
    let pause =
        if actor.is_paused { ["Resume", "resume_mail", ""] } else { ["Pause", "pause_mail", ""] };
    let changes = [pause, ["Cancel all mail", "cancel_mail", "all"], ["Purge", "purge", ""]];
    let own = Body::Facts(vec![("State".to_owned(), state), ("Paused".to_owned(), paused)]);
    let mut sections =
        vec![Section { actions: actions(request, answer, &changes), ..Section::new("Actor", own) }];
    for letter in &actor.mail {
        let sort = if letter.due.is_some() { "Message" } else { "Dead letter" };
        let facts = facts(letter).into_iter().filter(|(name, _)| name != "Key").collect();
        sections.push(Section {
            actions: actions(request, answer, &[["Cancel message", "cancel_mail", &letter.id]]),
            ..Section::new(&format!("{sort} {}", letter.id), Body::Facts(facts))
        });
    }
    let more = if actor.has_more { "at least " } else { "" };
    let mail = count(actor.mail.len() as u64, "stored message");
    let headline = format!("The actor {} of {} has {more}{mail}.", request.key, request.name);
    let detail = "A node shows states and messages only if its permissions allow that.";
    let mut screen = titled(&headline, detail, vec![sections]);
    screen.choices.push(("Keys".to_owned(), Request::get("keys").named(&request.name)));
    screen
}

/// Returns the changes of the request's actor, if a node allows them. Each has a label, a name and a `letter`.
fn actions(request: &Request, answer: &Answer, changes: &[[&str; 3]]) -> Vec<(String, Request)> {
    let data = &answer.data;
    let is_allowed = data.members.iter().any(|it| allows(data, &it.node, "durable"));
    let action = |&[label, change, letter]: &[&str; 3]| {
        let mut change = Request::change(change, &request.name).on(&request.node);
        (change.confirm, change.letter) = (String::new(), letter.to_owned());
        change.key.clone_from(&request.key);
        (label.to_owned(), change)
    };
    changes.iter().filter(|_| is_allowed).map(action).collect()
}
