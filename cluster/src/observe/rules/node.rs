//! The rules that a node applies to itself.

use umbel_actors::__private::inspect::{FailingTask, Occupant, Trouble};

use crate::observe::observed::{Lateness, Mismatch, RefusalReading};
use crate::observe::schema::{Actor, Child, Finding, Letter, Link, Time};
use crate::observe::text::{clean, count, list, millis, number, quoted, short_type, span};
use crate::protocol::SeedView;

/// Time in one message from which an actor with a queue is stuck.
pub(crate) const STUCK_MS: u64 = 2000;

/// Delay of a sample from which the node counts as paused.
pub(crate) const PAUSE_MS: u64 = 1000;

const WEEK_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// Number of equal failures in a minute from which they are reported.
const REPEATS_MIN: u64 = 3;

pub(crate) fn actor(actor: &Actor) -> Option<Finding> {
    let Actor { name, node, .. } = actor;
    let message = if actor.method.is_empty() { "one message" } else { &actor.method };
    let finding = if actor.busy_ms >= STUCK_MS && actor.waiting > 0 {
        Finding::critical("stuck", "actors", format!("{name} on {node} has been in {message} for {}.", span(actor.busy_ms)))
            .cause("Its handler waits for something, or computes for long. The node cannot see which.")
            .consequence("It handles nothing else, and asks to it expire.")
            .next("Look for a call without a deadline in its handler, or for two actors that ask each other.")
            .next("See which others wait: `umbel actors --by stuck`")
    } else if actor.senders_waiting > 0 {
        Finding::warning(
            "mailbox_full",
            "actors",
            format!(
                "The mailbox of {name} on {node} is full, and blocks {}.",
                count(actor.senders_waiting, "sender")
            ),
        )
        .cause("Messages arrive faster than it handles them.")
        .consequence("Its senders slow down to its pace, and their own mailboxes can fill.")
        .next("Make its handler faster, or divide the work among more actors.")
        .next(&format!("Follow its rate: `umbel actors {}`", quoted(name)))
    } else {
        return None;
    };
    let queue = format!(
        "Its mailbox holds {} of {}, with {} waiting for room.",
        number(actor.waiting),
        count(actor.capacity, "message"),
        count(actor.senders_waiting, "sender")
    );
    Some(
        finding
            .about(name, &[node])
            .evidence(queue)
            .evidence(format!("It handles {} a second.", count(actor.rate, "message"))),
    )
}

pub(crate) fn is_near_limit(used: u64, max: u64) -> bool {
    max > 0 && used * 5 >= max * 4
}

/// Judges the supervisor at `path`. `rows` has it, its children, its parent and its siblings.
pub(crate) fn restarts(rows: &[Child], path: &str) -> Option<Finding> {
    let at = rows.iter().position(|row| row.path == path)?;
    let Child { name, node, depth, .. } = &rows[at];
    let (used, max, period) =
        (rows[at].restarts_used?, rows[at].restarts_max?, rows[at].period_ms?);
    let children = |of: usize| {
        let depth = rows[of].depth;
        (of + 1..rows.len())
            .take_while(move |it| rows[*it].depth > depth)
            .filter(move |it| rows[*it].depth == depth + 1)
    };
    let then = match rows[..at].iter().rposition(|row| row.depth < *depth) {
        None => "It is the root, so nothing restarts the tree.".to_owned(),
        Some(_) if rows[at].restart == "temporary" => {
            "It is temporary, so it is not restarted.".to_owned()
        }
        Some(above) if rows[above].restarts_used >= rows[above].restarts_max => {
            format!("{} then gives up, too.", rows[above].name)
        }
        Some(above) => {
            let is_taken = |it: &usize| {
                (rows[above].kind == "one-for-all" && *it != at)
                    || (rows[above].kind == "rest-for-one" && *it > at)
            };
            let taken: Vec<_> =
                children(above).filter(is_taken).map(|it| rows[it].name.as_str()).collect();
            let along = if taken.is_empty() {
                String::new()
            } else {
                format!(", together with {}", list(&taken))
            };
            format!("{} then restarts it{along}.", rows[above].name)
        }
    };
    let failing: Vec<_> =
        children(at).map(|it| &rows[it]).filter(|it| it.last_failure.is_some()).collect();
    let worst = failing.iter().max_by_key(|it| it.recent_failures);
    let title = format!(
        "{name} on {node} gives up after {}.",
        count(max.saturating_sub(used) + 1, "more failure")
    );
    let mut finding = Finding::warning("restarts_near_limit", "tree", title)
        .about(path, &[node])
        .cause(&worst.map_or_else(
            || "Its children fail.".to_owned(),
            |it| format!("Its child {} fails.", it.name),
        ))
        .evidence(format!("It has used {used} of {} in {}.", count(max, "restart"), span(period)))
        .consequence(&format!("If {name} gives up, it stops all its children. {then}"))
        .next(&format!(
            "Read the failures: `umbel tree {}`",
            quoted(worst.map_or(path, |it| &it.path))
        ));
    finding.evidence.extend(
        failing
            .iter()
            .take(4)
            .filter_map(|it| Some(format!("{} {}", it.name, it.last_failure.as_ref()?))),
    );
    is_near_limit(used, max).then_some(finding)
}

pub(crate) fn same_failure(node: &str, path: &str, (text, times): (&str, u64)) -> Option<Finding> {
    (times >= REPEATS_MIN).then(|| {
        Finding::warning("same_failure", "tree", format!("{path} on {node} keeps failing for the same reason."))
            .about(path, &[node])
            .cause("A restart does not cure it, so the cause is in its messages, its code or something that it uses.")
            .evidence(format!("At least {times} times in the last minute it {text}"))
            .consequence("Each failure loses its state and the message in progress, and uses up a restart.")
            .next(&format!("See its supervisor's limit: `umbel tree {}`", quoted(path)))
    })
}

pub(crate) fn failing_task(node: &str, task: &FailingTask) -> Finding {
    let (module, name) = (clean(&task.module), clean(&task.name));
    let times = count(task.failures, "time");
    let title = format!("The task {name} of {module} on {node} has failed {times} in a row.");
    Finding::warning("failing_task", "modules", title)
        .about(&format!("{module}/{name}"), &[node])
        .cause("Its code has a fault, or something that it uses is unavailable.")
        .evidence(format!("Its last error: {}", clean(&task.last_error)))
        .consequence("Its work is late. It is tried again without a limit, and the rest of its module keeps running.")
        .next(&format!("Remove the cause. To try again at once: `umbel reload {}`", quoted(&module)))
}

pub(crate) fn gave_up(node: &str, tree: &str, why: &str) -> Finding {
    Finding::critical("gave_up", "tree", format!("The tree {tree} on {node} has given up."))
        .about(tree, &[node])
        .cause("Its children failed more often than its limit allows.")
        .evidence(why.to_owned())
        .consequence("None of its actors run until the program starts the tree again.")
        .next("Read the failures, then restart the program: `umbel watch tree --since 1h`")
}

pub(crate) fn unhealthy(node: &str, name: &str) -> Finding {
    Finding::warning("unhealthy", "registry", format!("{name} on {node} is unhealthy."))
        .about(name, &[node])
        .cause("The actor stays too long in one message, or its own check reports a fault.")
        .evidence("It has failed as many health checks in a row as its limit allows.".to_owned())
        .consequence("The registry does not offer this instance until it passes again.")
        .next(&format!(
            "See whether other instances are healthy: `umbel registry {}`",
            quoted(name)
        ))
}

pub(crate) fn paused(node: &str, ms: u64) -> Finding {
    Finding::warning(
        "node_paused",
        "cluster",
        format!("{node} was paused for at least {}.", span(ms)),
    )
    .about(node, &[node])
    .cause("Its process was stopped or got no processor.")
    .evidence(format!("A timer of {node} fired {} late.", span(ms)))
    .consequence("After a pause of a few seconds, the other nodes declare it down.")
    .next("Check its machine for swapping and CPU limits.")
}

pub(crate) fn late(node: &str, lateness: &Lateness) -> Finding {
    let name = |it: &Occupant| {
        let actor = if it.actor == it.kind { short_type(&it.kind) } else { clean(&it.actor) };
        format!("{actor} holds a thread in `{}`", it.method)
    };
    let mut names = lateness.occupants.iter().map(name);
    let first =
        names.next().unwrap_or_else(|| "other tasks than actors hold its threads".to_owned());
    let mut finding = if lateness.is_hung {
        Finding::critical(
            "runtime_hung",
            "cluster",
            format!("The application on {node} is hung: {first}."),
        )
        .cause("All threads of its runtime are in an endless loop, a deadlock or a blocking call.")
        .evidence(format!("No task has made progress for {}.", span(millis(lateness.stalled))))
        .consequence("Other nodes take over its owned actors, if they can. It fails `/healthz`.")
        .next("Save the stacks of its threads with a debugger, then restart the process.")
    } else {
        Finding::warning("runtime_late", "cluster", format!("The runtime of {node} is late: {first}."))
            .cause("Code computes or blocks for long without an `await`, or the node has more work than processor time.")
            .evidence(format!("A new task has waited for at least {}.", span(millis(lateness.lag))))
            .consequence("Calls and timers on this node are late. It keeps its lease, but new shards go to other nodes.")
            .next("Move long computations and blocking calls to `spawn_blocking`, or add processors.")
    };
    if let Some(blocked) = lateness.blocked {
        finding.evidence = vec![format!("The call has held it for {}.", span(millis(blocked)))];
        finding =
            finding.cause("One call computes or blocks without an `await`, or is in a deadlock.");
        if !lateness.is_hung {
            finding = finding
                .consequence("Its actor handles nothing else. Other entities or durable actors of its type can wait, too.")
                .next("Set `NodeBuilder::blocking_max`, so that other nodes take over in such a case.");
        }
    }
    finding.evidence.extend(names.map(|other| format!("{other}, too.")));
    finding.about(node, &[node])
}

/// Explains refusals that repeat.
pub(crate) fn refused(node: &str, reading: &RefusalReading, times: u64) -> Finding {
    let RefusalReading { cause, mismatch, text, .. } = reading;
    let (why, next) = match mismatch {
        Mismatch::Certificate => (
            "One side does not accept the other's certificate.",
            "Compare the cluster, authority and dates of both certificates: `umbel certs show FILE`",
        ),
        Mismatch::Name { .. } | Mismatch::Clock => (
            "Two processes have the same name, or a clock is wrong.",
            "Stop one of the two processes, or give it another name. Synchronise the clocks.",
        ),
        Mismatch::Release => (
            "The nodes have releases of Umbel that cannot form one cluster.",
            "Stop all old nodes, then start the new ones.",
        ),
        Mismatch::TooManyPeers => ("The node knows as many peers as it may.", "Raise `peers_max`."),
        Mismatch::ByPeer => {
            ("The node that it dials refuses it.", "Follow the advice in the refusal.")
        }
    };
    let title = match mismatch {
        Mismatch::Name { peer } => {
            format!("{node} refuses {}: another process has that name.", clean(peer))
        }
        Mismatch::Release => {
            format!(
                "{node} cannot link with another release of Umbel: stop all old nodes, then start the new ones."
            )
        }
        _ => format!("Links of {node} are refused ({cause})."),
    };
    Finding::warning("links_refused", "cluster", title)
        .about(node, &[node])
        .cause(why)
        .evidence(format!("{} in a row, such as: {}", count(times, "refusal"), clean(text)))
        .consequence("The two sides of a refusal exchange no messages. Other links still work.")
        .next(next)
}

pub(crate) fn alone(node: &str, seeds: &[SeedView], links: &[Link]) -> Option<Finding> {
    let errors = seeds.iter().filter_map(|seed| {
        Some(clean(&format!("{}: {}", seed.endpoint, seed.last_error.as_ref()?)))
    });
    let evidence: Vec<_> = errors.take(if links.is_empty() { 4 } else { 0 }).collect();
    (!evidence.is_empty()).then(|| {
        Finding {
            evidence,
            ..Finding::warning("alone", "cluster", format!("{node} reaches none of its seeds."))
        }
        .about(node, &[node])
        .cause("The seeds do not run, have other addresses, or refuse this node.")
        .consequence("It is a cluster of its own, and keeps dialling.")
        .next("Compare `join` with the addresses of the other nodes, and check the firewall.")
    })
}

pub(crate) fn topic_loses(node: &str, topic: &str, lost: u64) -> Finding {
    Finding::warning("topic_loses", "topics", format!("The topic {topic} loses messages on {node}."))
        .about(topic, &[node])
        .cause("A subscriber reads too slowly, links break, or two nodes define the message differently.")
        .evidence(format!("It has lost {} since this began.", count(lost, "message")))
        .consequence("Lost publications are not sent again.")
        .next("Read the node's log. If it names no other cause, give the subscriber more capacity or `Overflow::Wait`.")
}

pub(crate) fn dead_letters(row: &Letter, added: u64) -> Finding {
    let Letter { to, node, message, reason, .. } = row;
    Finding::warning(
        "dead_letters",
        "letters",
        format!("{node} keeps getting dead letters for {to}."),
    )
    .about(to, &[node])
    .cause("The receiver has ended, keeps restarting, or refuses the messages.")
    .evidence(format!("{} of type {message}: {reason}", count(added, "message")))
    .consequence("These messages were accepted, but are never handled.")
    .next("See all receivers and reasons: `umbel letters`")
}

/// Reports a certificate in the last quarter of its lifetime, but not before its last week. Issuers
/// renew earlier: cert-manager with a third left, and SPIRE with half.
pub(crate) fn certificate(node: &str, dates: std::ops::Range<Time>, now: Time) -> Option<Finding> {
    let end = dates.end;
    let finding = match end.since(now) {
        0 => Finding::critical(
            "certificate",
            "cluster",
            format!("The certificate of {node} has expired."),
        ),
        left if left < WEEK_MS.min(end.since(dates.start) / 4) => Finding::warning(
            "certificate",
            "cluster",
            format!("The certificate of {node} expires in {}.", span(left)),
        ),
        _ => return None,
    };
    let finding = finding
        .about(node, &[node])
        .cause("It was not renewed, or the node has not read the new one.")
        .evidence(format!("It is valid until {end}."))
        .consequence("Without a valid certificate, the node has no links.");
    Some(finding.next(&format!("Issue a new one, and replace the node's files: `umbel certs issue --dir CA --node {node} --out NEW`")))
}

pub(crate) fn trouble(node: &str, view: &str, trouble: Trouble) -> Finding {
    let Trouble { rule, title, cause, evidence, consequence, next, is_database_suspected } =
        trouble;
    Finding { is_database_suspected, ..Finding::critical(rule, view, title) }
        .about(node, &[node])
        .cause(cause)
        .evidence(evidence)
        .consequence(consequence)
        .next(next)
}
