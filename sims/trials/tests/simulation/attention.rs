//! Each rule of `umbel why` names its fault within two samples, and is silent without it.

mod network;
mod program;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use umbel_cluster::observe::schema::{Answer, Finding, Request};
use umbel_cluster::{Node, Observe};
use umbel_ownership::Ownership;
use umbel_sims::{Fault, Faults, Host, Planned, World};

/// Time at which the faults of a world begin, in milliseconds.
const FAULT_AT: u64 = 4000;

/// Two samples, and the second for which an answer is reused.
const TWO_SAMPLES: u64 = 3000;

const SECOND: Duration = Duration::from_secs(1);

async fn ask(node: &Node, request: Request) -> Answer {
    Answer::parse(&node.observer().unwrap().ask(&request.to_line()).await).unwrap()
}

/// Returns the findings of each second, with the time.
async fn watch(node: &Node, seconds: u32) -> Vec<(u64, Finding)> {
    let (began, mut seen) = (Instant::now(), Vec::new());
    for second in 1..=seconds {
        tokio::time::sleep_until(began + SECOND * second).await;
        let findings = ask(node, Request::get("status")).await.data.attention;
        seen.extend(findings.into_iter().map(|it| (u64::from(second) * 1000, it)));
    }
    seen
}

/// Checks that a rule names `subject` within two samples after `due_ms`, in short sentences.
#[track_caller]
fn named<'a>(seen: &'a [(u64, Finding)], [rule, subject]: [&str; 2], due_ms: u64) -> &'a Finding {
    let found = seen.iter().find(|(_, it)| it.rule == rule && it.subject == subject);
    let (at, finding) = found.unwrap_or_else(|| panic!("no {rule} on {subject} in {seen:?}"));
    assert!(*at <= due_ms + TWO_SAMPLES, "{rule} only after {at} ms");
    assert!(!finding.evidence.is_empty() && !finding.next.is_empty());
    for text in
        [&finding.title, &finding.cause, &finding.consequence].into_iter().chain(&finding.next)
    {
        assert!(
            !text.is_empty() && text.split(". ").all(|it| it.split(' ').count() <= 25),
            "{text}"
        );
    }
    finding
}

#[track_caller]
fn only(seen: &[(u64, Finding)], rules: &[&str]) {
    assert!(seen.iter().all(|(_, it)| rules.contains(&&*it.rule)), "{seen:?}");
}

/// Returns what `n0` reports in a world of four nodes.
fn under(faults: &[Fault], voters: &'static [&str]) -> Vec<(u64, Finding)> {
    let seen = Arc::new(Mutex::new(None));
    let shared = seen.clone();
    let program = move |host: Host| {
        let seen = shared.clone();
        async move {
            let node = host.node().observe(Observe::new().without_socket()).start().await?;
            let own = node.clone();
            if host.number() == 0 {
                tokio::spawn(async move { *seen.lock() = Some(watch(&own, 12).await) });
            }
            if !voters.is_empty() {
                let owned =
                    Ownership::builder(&node).voters(voters.to_vec()).storage(host.storage());
                tokio::spawn(async move {
                    let decides = sleep(Duration::from_millis(FAULT_AT + 100));
                    let owned = owned.start().await.ok()?;
                    decides.await;
                    owned.set_voter_count(3).await.ok()
                });
            }
            Ok::<_, Box<dyn Error + Send + Sync>>(node)
        }
    };
    let faults =
        faults.iter().map(|fault| Planned { at_ms: FAULT_AT, fault: fault.clone() }).collect();
    let outcome = World::new(1)
        .strict()
        .nodes(4, program)
        .lasts(SECOND * 14)
        .faults(Faults::Planned(faults))
        .run_once();
    assert!(outcome.ok, "{outcome}");
    seen.lock().take().unwrap()
}

const VOTERS: &[&str] = &["n0", "n1", "n2"];

#[test]
fn without_faults_and_after_an_orderly_leave_no_rule_speaks() {
    only(&under(&[], VOTERS), &[]);
    only(&under(&[Fault::Leave { node: 3, down_ms: 4000 }], &[]), &[]);
}

#[test]
fn a_killed_node_is_down_because_its_connections_were_closed() {
    let seen = under(&[Fault::Kill { node: 2, down_ms: 10_000 }], &[]);
    let finding = named(&seen, ["node_down", "n2"], FAULT_AT);
    assert!(finding.cause.contains("killed"));
    assert!(["n0", "n1", "n3"].iter().all(|node| finding.evidence.concat().contains(node)));
    only(&seen, &["node_down", "suspect_by_all"]);
}

#[test]
fn a_paused_node_is_suspect_for_all_and_then_reports_its_pause() {
    let seen = under(&[Fault::Pause { node: 2, ms: 3500 }], &[]);
    named(&seen, ["no_answer", "n2"], FAULT_AT);
    assert!(named(&seen, ["suspect_by_all", "n2"], FAULT_AT).cause.contains("paused"));
    named(&seen, ["node_paused", "n2"], FAULT_AT + 3500);
    only(&seen, &["no_answer", "suspect_by_all", "node_paused"]);
}

#[test]
fn a_cut_between_two_nodes_is_blamed_on_the_network_once() {
    let seen = under(&[(2, 3), (3, 2)].map(|(from, to)| Fault::Cut { from, to, ms: 10_000 }), &[]);
    assert_eq!(named(&seen, ["suspect_by_some", "n2"], FAULT_AT).nodes, ["n2", "n3"]);
    assert!(seen.is_sorted_by(|one, next| one.0 < next.0));
    assert_eq!(seen.len() as u64, 13 - seen[0].0 / 1000, "it holds while the cut does");
    only(&seen, &["suspect_by_some"]);
}

#[test]
fn a_partition_names_the_far_side_and_the_lost_quorum() {
    let seen = under(&[Fault::Partition { side: vec![1, 2], ms: 10_000 }], VOTERS);
    assert_eq!(named(&seen, ["partition", "n1"], FAULT_AT).nodes, ["n1", "n2"]);
    named(&seen, ["no_quorum", "n0"], FAULT_AT + 5300);
    only(
        &seen,
        &[
            "partition",
            "no_quorum",
            "no_answer",
            "suspect_by_all",
            "voter_missing",
            "quorum_at_risk",
        ],
    );
}

#[test]
fn a_voter_with_a_full_disk_is_named() {
    let seen = under(&[Fault::DiskFull { node: 1, ms: 10_000 }], VOTERS);
    named(&seen, ["voter_disk", "n1"], FAULT_AT);
    named(&seen, ["quorum_at_risk", "voters"], FAULT_AT + 4000);
    only(&seen, &["voter_disk", "quorum_at_risk"]);
}
