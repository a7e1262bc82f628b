use std::time::Duration;

use metrics_util::debugging::{DebugValue, DebuggingRecorder};

use super::tracker::{PAUSED_MAX_MS, SHOWN_FOR_MS, UNHELD_MAX_MS, UNLEASED_MAX_MS};
use super::*;
use crate::observe::rules::{self, ownership::LONG_QUEUE};
use crate::observe::schema::HotKey;

fn voter([node, role, health, seen_by]: [&str; 4]) -> Voter {
    let [node, role, health, seen_by] = [node, role, health, seen_by].map(str::to_owned);
    Voter { node, role, health, seen_by, ..Voter::default() }
}

/// Returns the reading of `a`, which leads three healthy voters and runs carts.
fn healthy() -> OwnershipReading {
    let roles = [["a", "leader"], ["b", "voter"], ["c", "voter"], ["d", "spare"]];
    OwnershipReading {
        lease: Some(7),
        leader: Some(("a".into(), 1)),
        voters: roles.map(|[node, role]| voter([node, role, "healthy", "a"])).into(),
        failures_tolerated: Some(1),
        journal: Some(JournalReading::default()),
        entities: vec![Entities { name: "carts".into(), node: "a".into(), ..Entities::default() }],
        ..OwnershipReading::default()
    }
}

fn with(change: impl FnOnce(&mut OwnershipReading)) -> OwnershipReading {
    let mut reading = healthy();
    change(&mut reading);
    reading
}

/// Returns the findings of `node` after these samples, each with its time.
fn found(node: &str, samples: &[(u64, &OwnershipReading)]) -> Vec<Finding> {
    let mut tracker = Tracker::default();
    samples.iter().for_each(|(ms, reading)| drop(tracker.sample(*ms, (*reading).clone())));
    let findings = tracker.findings(node, samples.last().unwrap().0);
    assert!(findings.iter().all(|it| rules::NAMES.contains(&&*it.rule)));
    assert!(findings.iter().all(|it| !it.evidence.is_empty() && !it.next.is_empty()));
    findings
}

fn titles(node: &str, samples: &[(u64, &OwnershipReading)]) -> Vec<String> {
    found(node, samples).into_iter().map(|it| it.title).collect()
}

#[test]
fn a_shard_that_stays_without_a_holder_is_one_finding_and_a_series_of_hand_overs_is_none() {
    let [first, second] = [0, 1].map(|shard| with(|it| it.unheld = vec![("carts".into(), shard)]));
    let lasting = [(0, &first), (UNHELD_MAX_MS, &first)];
    assert_eq!(titles("b", &lasting), ["Shards of carts have no holder."]);
    let mut reports = [found("a", &lasting), found("b", &lasting)].concat();
    rules::ownership::merge(&mut reports);
    assert_eq!(Vec::from_iter(reports.iter().map(|it| &it.nodes)), [&["a", "b"]]);

    let outdated = OwnershipReading { lease: None, leader: None, ..first.clone() };
    for samples in [
        [(0, &first), (1, &first), (UNHELD_MAX_MS - 1, &first)],
        [(0, &first), (1, &second), (UNHELD_MAX_MS, &first)],
        [(0, &first), (1, &first), (UNHELD_MAX_MS, &outdated)],
    ] {
        assert_eq!(titles("b", &samples), [""; 0]);
    }
}

#[test]
fn only_the_leader_reports_a_missing_voter_and_the_risk_to_the_quorum() {
    let lost = with(|it| {
        (it.voters[2].health, it.voters[3].health) = ("away".into(), "away".into());
        it.failures_tolerated = Some(0);
    });
    assert_eq!(
        titles("a", &[(0, &lost)]),
        ["The voter c is missing.", "One more failure of a voter ends the quorum."]
    );
    assert_eq!(found("a", &[(0, &lost)])[1].next[0], "Do not restart a and b now.");
    assert!(titles("b", &[(0, &lost)]).is_empty() && titles("a", &[(0, &healthy())]).is_empty());
}

#[test]
fn a_sole_voter_is_no_risk_to_report() {
    let sole = with(|it| (_, it.failures_tolerated) = (it.voters.truncate(1), Some(0)));
    assert!(titles("a", &[(0, &sole)]).is_empty());
}

#[test]
fn a_missing_lease_is_reported_only_if_it_lasts_beside_a_leader() {
    let unleased = with(|it| it.lease = None);
    let after = |reading, ms| titles("b", &[(0, reading), (ms, reading)]);
    assert_eq!(after(&unleased, UNLEASED_MAX_MS), ["b has no lease, although a leads."]);
    assert!(after(&unleased, UNLEASED_MAX_MS - 1).is_empty());
    let leaving = with(|it| (it.lease, it.is_leaving) = (None, true));
    let leaderless = with(|it| (it.lease, it.leader) = (None, None));
    assert!(after(&leaving, 60_000).is_empty() && after(&leaderless, 60_000).is_empty());
    assert!(titles("b", &[(0, &leaderless), (60_000, &unleased)]).is_empty());
}

#[test]
fn paused_balancing_is_reported_when_one_pause_has_lasted() {
    let (paused, resumed) = (with(|it| it.is_balancing_paused = true), healthy());
    let end = (PAUSED_MAX_MS, &paused);
    assert_eq!(titles("a", &[(0, &paused), end]), ["Balancing is still paused."]);
    assert!(titles("a", &[(0, &paused), (1, &resumed), (2, &paused), end]).is_empty());
}

#[test]
fn a_long_or_full_queue_is_reported_with_its_key() {
    let queue = |waiting, is_full| {
        let hot = HotKey { key: "42".into(), waiting, is_full, rate: 9000 };
        titles("a", &[(0, &with(|it| it.entities[0].hottest = vec![hot]))])
    };
    assert!(queue(LONG_QUEUE - 1, false).is_empty());
    assert_eq!(queue(LONG_QUEUE, false), ["The entity 42 of carts on a has a long queue."]);
    assert_eq!(queue(8, true), ["The entity 42 of carts on a has a full queue."]);
}

#[test]
fn losses_and_evictions_are_summed_while_they_are_recent() {
    let lost = |total| {
        with(|it| (it.entities[0].lost_states, it.entities[0].evicted) = (total, 10 * total))
    };
    let (one, three) = (lost(1), lost(3));
    assert_eq!(
        titles("a", &[(0, &one), (1000, &three), (SHOWN_FOR_MS, &three)]),
        [
            "Moves of carts on a have lost 3 states and 0 messages.",
            "a has evicted 30 states of carts."
        ]
    );
    assert!(titles("a", &[(0, &one), (SHOWN_FOR_MS, &one)]).is_empty());
    assert!(titles("a", &[(0, &one), (SHOWN_FOR_MS, &three)])[0].contains("lost 2 states"));
}

#[test]
fn the_reports_of_a_second_quorum_become_one_finding() {
    let report = |node: &str, rival: &str, is_older| {
        let rival = RivalReading { leader: rival.into(), is_older, advice: "Stop one." };
        let reading = with(|it| (it.leader, it.rival) = (Some((node.into(), 1)), Some(rival)));
        found(node, &[(0, &reading)])
    };
    let mut findings = [report("a", "b", true), report("b", "a", false)].concat();
    rules::ownership::merge(&mut findings);
    let [finding] = &findings[..] else { panic!("{findings:?}") };
    assert_eq!(finding.nodes, ["a", "b"]);
    assert_eq!(finding.evidence[0], "a belongs to the younger quorum, and b leads the older one.");
    assert_eq!(finding.evidence[1], "b belongs to the older quorum, and a leads the younger one.");
}

#[test]
fn a_voter_has_its_health_from_the_leader_and_its_figures_from_itself() {
    let mut voters = vec![
        Voter { log_bytes: Some(9), ..voter(["a", "voter", "healthy", "a"]) },
        voter(["a", "voter", "away", "c"]),
        voter(["b", "spare", "healthy", "b"]),
        voter(["c", "leader", "healthy", "c"]),
        voter(["c", "voter", "away", "a"]),
    ];
    merge_voters(&mut voters);
    let rows: Vec<_> = voters.iter().map(|it| (&*it.node, &*it.health, it.log_bytes)).collect();
    assert_eq!(rows, [("c", "healthy", None), ("a", "away", Some(9)), ("b", "healthy", None)]);
}

/// Returns each series after these samples, as Prometheus writes it.
fn exported(readings: Vec<OwnershipReading>) -> Vec<String> {
    let (recorder, mut tracker) = (DebuggingRecorder::new(), Tracker::default());
    ::metrics::with_local_recorder(&recorder, || {
        for reading in readings {
            let before = tracker.sample(0, reading);
            metrics::export("a", &before, tracker.last());
        }
    });
    let series =
        recorder.snapshotter().snapshot().into_vec().into_iter().map(|(key, .., value)| {
            let labels: String =
                key.key().labels().map(|it| format!("{{{}={}}}", it.key(), it.value())).collect();
            let value = match value {
                DebugValue::Counter(total) => total as f64,
                DebugValue::Gauge(value) => value.0,
                DebugValue::Histogram(_) => f64::NAN,
            };
            format!("{}{labels} {value}", key.key().name())
        });
    series.collect()
}

#[test]
fn metrics_count_lost_leases_and_new_leaders_but_no_leave() {
    let series = exported(vec![
        with(|it| (it.lease, it.leader) = (None, None)),
        healthy(),
        with(|it| (it.lease, it.leader) = (None, None)),
        with(|it| it.lease = Some(8)),
        with(|it| (it.lease, it.leader) = (Some(9), Some(("b".into(), 2)))),
        with(|it| (it.lease, it.is_leaving, it.leader) = (None, true, None)),
    ]);
    for line in ["umbel_leases_lost_total 2", "umbel_leader_changes_total 1", "umbel_lease_held 0"]
    {
        assert!(series.iter().any(|it| it == line), "{line} in {series:#?}");
    }
}

#[test]
fn metrics_have_no_key_as_a_label_and_outlast_a_restart_of_the_voter() {
    let reading = |syncs, started| {
        with(|it| {
            let sync_time = Duration::from_millis(2 * syncs);
            it.journal = Some(JournalReading { bytes: 64, syncs, sync_time });
            it.entities[0].started = started;
            it.entities[0].hottest =
                vec![HotKey { key: "ada".into(), waiting: 5, ..HotKey::default() }];
        })
    };
    let series = exported(vec![reading(10, 1), reading(0, 4), reading(3, 4)]);
    for line in [
        "umbel_voter_syncs_total 13",
        "umbel_voter_sync_micros_total 26000",
        "umbel_voters 3",
        "umbel_entities_started_total{entities=carts} 4",
        "umbel_entity_queue_longest{entities=carts} 5",
        "umbel_move_lost_states_total{entities=carts} 0",
    ] {
        assert!(series.iter().any(|it| it == line), "{line} in {series:#?}");
    }
    assert!(series.iter().all(|it| !it.contains("ada")));
}

#[test]
fn each_metric_and_rule_is_in_the_manual_and_each_alert_reads_one_that_exists() {
    let read =
        |path| std::fs::read_to_string(format!("{}/{path}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let [metrics, commands] =
        ["../docs/reference/metrics.md", "../docs/reference/commands.md"].map(read);
    for series in exported(vec![healthy()]) {
        let name = series.split(['{', ' ']).next().unwrap();
        assert!(metrics.contains(&format!("| `{name}` |")), "{name}");
    }
    assert_eq!(rules::NAMES.iter().find(|it| !commands.contains(&format!("| `{it}` |"))), None);
    let (alerts, exported) =
        (read("console/deploy/alerts.yaml"), exported(vec![healthy()]).join("\n"));
    let (_, alerts) = alerts.split_once("name: umbel-ownership").unwrap();
    for word in alerts.split(|it: char| !it.is_alphanumeric() && it != '_') {
        let is_other = !word.starts_with("umbel_") || word == "umbel_attention";
        assert!(is_other || exported.contains(word), "{word}");
    }
}
