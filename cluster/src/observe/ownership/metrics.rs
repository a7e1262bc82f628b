//! The metrics of an ownership. No label is a key or a node, because a recorder never forgets one.

use metrics::{counter, gauge};

use super::tracker::Sample;
use crate::observe::schema::Entities;

/// Sets the gauges, and adds to the counters what has happened between two samples.
///
/// A counter is also recorded if it has not risen. An alert on its increase would otherwise miss the
/// first event.
pub(super) fn export(me: &str, before: &Sample, after: &Sample) {
    let (old, new) = (&before.reading, &after.reading);
    gauge!("umbel_lease_held").set(u8::from(new.lease.is_some()));
    counter!("umbel_leases_lost_total").increment(after.leases_lost - before.leases_lost);

    let voters = || new.voters.iter().filter(|it| it.votes());
    gauge!("umbel_voters").set(voters().count() as f64);
    gauge!("umbel_voters_healthy").set(voters().filter(|it| it.health == "healthy").count() as f64);
    gauge!("umbel_voter_failures_tolerated")
        .set(new.failures_tolerated.map_or(-1.0, |it| it as f64));
    gauge!("umbel_voter_leads").set(u8::from(new.is_led_by(me)));
    counter!("umbel_leader_changes_total").increment(after.leader_changes - before.leader_changes);
    if let Some(journal) = new.journal {
        let earlier = old.journal.unwrap_or_default();
        let micros = journal.sync_time.as_micros().saturating_sub(earlier.sync_time.as_micros());
        gauge!("umbel_voter_log_bytes").set(journal.bytes as f64);
        counter!("umbel_voter_syncs_total").increment(journal.syncs.saturating_sub(earlier.syncs));
        counter!("umbel_voter_sync_micros_total").increment(micros.try_into().unwrap_or(u64::MAX));
    }

    gauge!("umbel_moves_in_progress").set(new.moves as f64);
    gauge!("umbel_balancing_paused").set(u8::from(new.is_balancing_paused));
    let none = Entities::default();
    for it in &new.entities {
        entities(old.entities.iter().find(|other| other.name == it.name).unwrap_or(&none), it);
    }
}

fn entities(old: &Entities, new: &Entities) {
    let longest = new.hottest.iter().map(|it| it.waiting).max().unwrap_or(0);
    for (name, value) in [
        ("umbel_entity_shards", new.shards),
        ("umbel_entities", new.running),
        ("umbel_entity_queue_waiting", new.waiting),
        ("umbel_entity_queue_longest", longest),
        ("umbel_entity_queues_full", new.full),
    ] {
        gauge!(name, "entities" => new.name.clone()).set(value as f64);
    }
    for ((name, before), (_, after)) in totals(old).into_iter().zip(totals(new)) {
        counter!(name, "entities" => new.name.clone()).increment(after.saturating_sub(before));
    }
}

fn totals(it: &Entities) -> [(&'static str, u64); 9] {
    [
        ("umbel_entities_started_total", it.started),
        ("umbel_entities_failed_total", it.failed),
        ("umbel_entities_passivated_total", it.passivated),
        ("umbel_entities_evicted_total", it.evicted),
        ("umbel_entity_messages_total", it.messages),
        ("umbel_entity_messages_refused_total", it.refused),
        ("umbel_move_states_total", it.moved),
        ("umbel_move_lost_states_total", it.lost_states),
        ("umbel_move_lost_messages_total", it.lost_messages),
    ]
}
