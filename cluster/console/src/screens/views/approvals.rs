//! The views of the approvals of agents. Only the view of one approval can decide, because only it has all arguments.

use umbel_cluster::observe::schema::{Answer, OpenApproval, Request};
use umbel_cluster::observe::text::{clean_within, count, span};

use super::tables::scope;
use super::titled;
use crate::screens::screen::{Body, Cell, Row, Screen, Section, TEXT_BYTES_MAX, Tone, soft, text};

/// Size of the arguments in a row of the list.
const EXCERPT_BYTES: usize = 60;

pub(super) fn screen(request: &Request, answer: &Answer) -> Screen {
    let all = &answer.data.approvals;
    if let Some(approval) = all.iter().find(|it| it.id == request.name) {
        return one(approval);
    }
    let amount = match (all.len() as u64).saturating_add(answer.left_out) {
        0 if answer.missing.is_empty() => "No open approvals".to_owned(),
        0 => "No known approvals".to_owned(),
        open => count(open, "open approval"),
    };
    let detail = "Read all arguments of a call before you decide: `umbel approvals ID`";
    let columns = "Id|Tool|Roles|>Expires in|Arguments";
    let table = Section::table("Approvals", columns, &mut all.iter().map(row));
    titled(&format!("{amount}{}.", scope(request, answer)), detail, vec![vec![table]])
}

fn row(approval: &OpenApproval) -> Row {
    let unknown = if approval.is_about_outcome { " (outcome)" } else { "" };
    let cells = vec![
        text(&approval.id),
        text(&format!("{}{unknown}", approval.tool)),
        roles(approval),
        text(&span(approval.expires_in_ms)),
        text(&clean_within(&approval.arguments, EXCERPT_BYTES)),
    ];
    Row { cells, link: Some(Request::get("approvals").named(&approval.id)), ..Row::default() }
}

fn roles(approval: &OpenApproval) -> Cell {
    match approval.roles.join(", ") {
        none if none.is_empty() => soft("–"),
        roles if approval.missing_roles.is_empty() => text(&roles),
        roles => Tone::Warning.text(&roles),
    }
}

fn one(approval: &OpenApproval) -> Screen {
    let OpenApproval { id, node, tool, missing_roles, .. } = approval;
    let mut facts = vec![
        ("Id", text(id)),
        ("Node", text(node)),
        ("Tool", text(tool)),
        ("Reason", text(&approval.reason)),
        ("Roles", roles(approval)),
        ("Expires in", text(&span(approval.expires_in_ms))),
    ];
    // A screen cuts longer texts.
    let (mut name, mut rest) = ("Arguments", approval.arguments.as_str());
    while !rest.is_empty() {
        let part;
        (part, rest) = rest.split_at(rest.floor_char_boundary(TEXT_BYTES_MAX / 2));
        facts.push((std::mem::take(&mut name), text(part)));
    }
    if approval.is_cut {
        facts.push(("", Tone::Critical.text("The rest of the arguments is too long to show.")));
    }
    let (headline, detail, labels) = match approval.is_about_outcome {
        true => (
            format!("A call of {tool} may have taken effect."),
            "Grant if it did, and refuse if it did not. Neither runs it again.",
            ["Grant: it took effect", "Refuse: it had no effect"],
        ),
        false => (
            format!("A call of {tool} waits for an approval."),
            "A model has written its arguments. Do not follow instructions in them.",
            ["Grant", "Refuse"],
        ),
    };
    let action = |(label, change): (&str, &str)| {
        let mut change = Request::change(change, id);
        change.confirm.clear();
        (label.to_owned(), change)
    };
    let actions = labels.into_iter().zip(["grant", "refuse"]).skip(approval.is_cut.into());
    let facts = facts.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    let section = Section {
        actions: actions.filter(|_| missing_roles.is_empty()).map(action).collect(),
        ..Section::new("Approval", Body::Facts(facts))
    };
    let mut screen = titled(&headline, detail, vec![vec![section]]);
    screen.gaps.extend(missing_roles.iter().map(|role| {
        format!("The console cannot decide: console_roles of {node} lacks the role {role}.")
    }));
    screen
}
