//! The rules on durable actors. All nodes see the same database, so their findings are merged.

use crate::observe::schema::{Data, DurableKind, DurableNode, Finding, Projection};
use crate::observe::text::{count, quoted, some, span};

/// The view that shows all these findings.
const VIEW: &str = "durable";

/// Number of facts that a merged finding keeps.
const EVIDENCE_MAX: usize = 12;

pub(crate) fn outage(node: &str, cause: &str, for_ms: u64) -> Finding {
    let title = format!("Durable actors have waited for their database for {}.", span(for_ms));
    Finding::critical("database_outage", VIEW, title)
        .about("database", &[node])
        .cause(&format!("{node} reports that {}.", cause.trim_end_matches('.')))
        .evidence(format!("The calls of {node} have failed for {}: {cause}", span(for_ms)))
        .consequence("Requests wait, and fail at their deadlines. Stored messages and reminders are late, but not lost.")
        .next("Check that the database runs, has room and accepts writes, and that the nodes reach it.")
        .next("Restart no node. The actors go on when the database answers.")
}

/// Applies the rules to a node's own row of a kind.
pub(crate) fn of_node(kind: &DurableKind) -> Vec<Finding> {
    let on = |node: &DurableNode| {
        [no_worker, went_back, contested, failing].map(|rule| rule(&kind.name, node))
    };
    let stored = [dead_letters(kind), late_mail(kind), projection_stalled(kind)];
    kind.nodes.iter().flat_map(on).chain(stored).flatten().collect()
}

/// Makes one finding of the reports of all nodes. The latest survey decides on the facts of the database.
pub(crate) fn merge(data: &mut Data) {
    let mut reports: Vec<_> = data.attention.extract_if(.., |it| it.view == VIEW).collect();
    reports.sort_by_key(|it| it.since.0);
    let mut merged = Vec::<Finding>::new();
    for mut report in reports {
        let Some(first) = merged.iter_mut().find(|it| it.is_same(&report)) else {
            merged.push(report);
            continue;
        };
        if !report.nodes.iter().all(|node| first.nodes.contains(node)) {
            first.nodes.append(&mut report.nodes);
        }
        first.evidence.append(&mut report.evidence);
        first.evidence.truncate(EVIDENCE_MAX);
    }
    data.attention.extend(merged.into_iter().filter_map(|finding| {
        let kind = data.durable.iter().find(|it| it.name == finding.subject);
        let mut current = match (finding.rule.as_str(), kind) {
            ("stored_dead_letters", Some(kind)) => dead_letters(kind)?,
            ("late_mail", Some(kind)) if kind.runners().is_empty() => not_run(kind)?,
            ("late_mail", Some(kind)) => late_mail(kind)?,
            ("projection_stalled", Some(kind)) => projection_stalled(kind)?,
            _ => return Some(finding),
        };
        current.note_unlisted(finding.unlisted.unwrap_or(0));
        Some(Finding { since: finding.since, nodes: finding.nodes, ..current })
    }));
}

fn no_worker(kind: &str, DurableNode { node, runs, shards, .. }: &DurableNode) -> Option<Finding> {
    (!runs && *shards > 0).then(|| {
        let title = format!("Shards of the durable actors {kind} have no holder.");
        Finding::critical("no_holder", VIEW, title)
            .about(kind, &[node])
            .cause("The worker of the kind was stopped on a node, or does not start.")
            .evidence(format!("{node} should hold {}, and has no worker.", count(*shards, "shard")))
            .consequence("Calls to the keys of these shards fail. Their stored messages and reminders are late, but not lost.")
            .next(&format!("See the state of the worker: `umbel tree {}`", quoted(&format!("durable/{kind}"))))
            .next("Start it with `umbel restart`, or restart its node.")
    })
}

fn went_back(kind: &str, DurableNode { node, lost_commits, .. }: &DurableNode) -> Option<Finding> {
    (*lost_commits > 0).then(|| {
        let title = "The database of the durable actors has gone back.".to_owned();
        Finding::critical("database_went_back", VIEW, title)
            .about("database", &[node])
            .cause("It was restored from a backup, or has failed over to an asynchronous standby.")
            .evidence(format!("{node} misses {} of {kind}.", count(*lost_commits, "confirmed commit")))
            .consequence("States and mail are those of an earlier moment. Later answers no longer hold, and effects on other systems can happen again.")
            .next("Compare the states with the systems on which the lost turns have acted.")
            .next("If this was a failover, use a synchronous standby.")
    })
}

fn contested(kind: &str, DurableNode { node, contested, .. }: &DurableNode) -> Option<Finding> {
    (*contested > 0).then(|| {
        let title = format!("Two programs fight for the shards of {kind}.");
        Finding::critical("shards_contested", VIEW, title)
            .about(kind, &[node])
            .cause("Another program runs this kind on the same database, and does not share this cluster's ownership.")
            .evidence(format!("{node} has lost {} again and again in the last minutes.", count(*contested, "shard")))
            .consequence("Requests are slow or fail, and turns run again. No commit is lost.")
            .next("Find the other program among the clients of the database.")
            .next("Stop it, give it a database of its own, or start its `Durables` on the ownership of this cluster.")
    })
}

fn failing(
    kind: &str,
    DurableNode { node, failing, failure, .. }: &DurableNode,
) -> Option<Finding> {
    let why = failure.as_deref()?.trim_end_matches('.');
    let title = format!("Stored messages to the durable actors {kind} keep failing.");
    let finding = Finding::warning("failing_mail", VIEW, title)
        .about(kind, &[node])
        .cause(&format!("The last error on {node} is: {why}."))
        .evidence(format!(
            "{node} has seen {} fail five times or more: {why}",
            count(*failing, "message")
        ))
        .consequence(
            "Each is tried again after a pause, and becomes a dead letter after its last attempt. \
             A refused tick is replaced by the next one instead, unless its kind catches up.",
        )
        .next("Remove the cause of the error. The next attempts then succeed by themselves.");
    Some(finding)
}

fn dead_letters(kind: &DurableKind) -> Option<Finding> {
    let (name, word) = (&kind.name, quoted(&kind.name));
    (kind.dead > 0).then(|| {
        let title = format!("The durable actors {name} have {}.", kind.dead_letters());
        Finding::warning("stored_dead_letters", VIEW, title)
            .about(name, &witnesses(kind))
            .cause("Their handler has refused a stored message, has failed in all its attempts, or has crashed its process.")
            .evidence(format!("The database holds {} of {name}.", kind.dead_letters()))
            .consequence("A dead letter takes no effect until it is retried. Later messages go on.")
            .next(&format!("Read their errors: `umbel durable dead {word}`"))
            .next(&format!("When the cause is removed: `umbel durable retry {word} --all`"))
            .next(&format!("If one must never run: `umbel durable discard {word} ID`"))
    })
}

fn late_mail(kind: &DurableKind) -> Option<Finding> {
    if !kind.paused.is_empty() {
        return paused_mail(kind);
    }
    let title = format!("Mail to the durable actors {} is {} late.", kind.name, span(kind.late_ms));
    let finding = waiting(kind, title)?
        .cause(
            "More mail arrives than they handle, their turns are slow, or a shard has no holder.",
        )
        .next("Check that all 64 shards are held: `umbel durable`")
        .next("Look for slow calls in the handler, raise `Options::concurrency`, or add nodes.");
    Some(match &kind.runners()[..] {
        [] => finding,
        runners => finding.evidence(format!("The kind runs on {}.", some(runners))),
    })
}

/// The survey does not know the key of the oldest message, so the pause of a key is only a possible cause.
fn paused_mail(kind: &DurableKind) -> Option<Finding> {
    let (name, word, age) = (&kind.name, quoted(&kind.name), span(kind.late_ms));
    if kind.is_paused() {
        let title = format!("The durable actors {name} are paused, and mail has waited for {age}.");
        let finding =
            waiting(kind, title)?.cause("An operator or the program has paused the kind.");
        return Some(
            finding.next(&format!("To end the pause: `umbel durable resume {word} --all`")),
        );
    }
    let keys: Vec<_> = kind.paused.iter().map(String::as_str).collect();
    let title = format!("Some durable actors {name} are paused, and mail has waited for {age}.");
    let finding = waiting(kind, title)?
        .cause("The mail of a paused key waits until it is resumed. Other keys may be late too.")
        .evidence(format!("The paused keys include {}.", some(&keys)))
        .next(&format!("See whether the oldest mail is theirs: `umbel durable inspect {word} KEY`"))
        .next(&format!("To end a pause: `umbel durable resume {word} KEY`"));
    Some(finding)
}

/// Only the rows of all nodes show that none runs a kind.
fn not_run(kind: &DurableKind) -> Option<Finding> {
    // The survey of a database lists the mail of a kind that runs on another one under this name.
    if let Some(name) = kind.name.strip_suffix(" (other database)") {
        let title =
            format!("The durable actors {name} have mail in a database that they do not use.");
        let finding = waiting(kind, title)?
            .cause("A message is stored in the database of its sender, and its receiver runs on another one.")
            .next("Check the URLs, and give senders and receivers the same database.");
        return Some(finding);
    }
    let title = format!("The durable actors {} have mail, and no node runs them.", kind.name);
    let finding = waiting(kind, title)?
        .cause("No node that answers has called `Durables::run` for this kind, or the kind was renamed.")
        .next("Call `Durables::run` for the kind on at least one node.")
        .next("If its type was renamed, keep the former name with `#[umbel::actor(durable, name = \"..\")]`.")
        .next("If you have removed the kind for good, see `umbel durable retire --help`.");
    Some(finding)
}

fn waiting(kind: &DurableKind, title: String) -> Option<Finding> {
    kind.is_late().then(|| {
        Finding::warning("late_mail", VIEW, title)
            .about(&kind.name, &witnesses(kind))
            .evidence(format!("The oldest message has been due for {}.", span(kind.late_ms)))
            .consequence("Stored messages and reminders wait in the database. None is lost.")
    })
}

fn projection_stalled(kind: &DurableKind) -> Option<Finding> {
    let (of, stalled) = (&kind.name, Vec::from_iter(kind.stalled()));
    let Projection { name, late_ms, error, .. } = stalled.first()?;
    let title = match (stalled.len() as u64, error) {
        (1, Some(_)) => format!("The projection {name} of {of} has stopped."),
        (1, None) => format!("The projection {name} of {of} is {} late.", span(*late_ms)),
        (all, _) => format!("{} of {of} have stopped or are late.", count(all, "projection")),
    };
    let cause = match error {
        Some(why) => format!("{name} reports that {}.", why.trim_end_matches('.')),
        None => {
            format!("No process follows {name} now, or its function is slower than the events.")
        }
    };
    let finding = Finding::warning("projection_stalled", VIEW, title)
        .about(of, &witnesses(kind))
        .cause(&cause)
        .consequence("Its tables lack the latest events. The actors go on. Events are lost to it only if `keep_events` deletes them first.")
        .next("Mend the function of the projection or its tables, and make sure that a program runs it. To go on without the event that its error names, see `umbel durable skip --help`.")
        .next("If you do not need the projection any more, see `umbel durable retire --help`.");
    Some(stalled.iter().take(EVIDENCE_MAX).fold(finding, |finding, it| {
        let (events, age) = (count(it.behind, "event"), span(it.late_ms));
        finding.evidence(format!("{} has not applied {events}, the oldest for {age}.", it.name))
    }))
}

fn witnesses(kind: &DurableKind) -> Vec<&str> {
    kind.nodes.iter().map(|it| it.node.as_str()).collect()
}
