use serde_json::json;

use super::*;
use crate::post::inbox::Tick;

/// Returns the inboxes after a correct upgrade.
fn inboxes() -> BTreeMap<String, Contents> {
    let mut inboxes = BTreeMap::new();
    for group in Group::ALL {
        for key in group.keys() {
            let builds = [Build::Old, Build::New, Build::New].into_iter().zip(1_u64..);
            let ticks = builds.map(|(build, period)| Tick {
                due_ms: period * TICK_MS,
                release: build.release().to_owned(),
            });
            inboxes
                .insert(key, Contents { deliveries: group.deliveries(), ticks: ticks.collect() });
        }
    }
    inboxes
}

#[test]
fn a_letter_that_is_lost_doubled_reordered_changed_untraced_retried_or_early_fails_the_trial() {
    let faults: [fn(&mut Vec<Delivery>); 7] = [
        |ran| ran.truncate(2),
        |ran| ran.push(ran[2].clone()),
        |ran| ran.swap(0, 1),
        |ran| ran[0].letter.text.push(' '),
        |ran| ran[0].trace = None,
        |ran| ran[0].attempt = 2,
        |ran| ran[0].release = Build::Old.release().to_owned(),
    ];
    for fault in faults {
        let mut inboxes = inboxes();
        check_delivered(&inboxes).unwrap();
        fault(&mut inboxes.get_mut("Crashed-0").unwrap().deliveries);
        check_delivered(&inboxes).unwrap_err();
    }
}

#[test]
fn a_letter_that_runs_during_its_postponement_fails_the_trial() {
    let mut inboxes = inboxes();
    inboxes.get_mut("Parked-0").unwrap().deliveries = Group::Repeated.deliveries();
    check_delivered(&inboxes).unwrap_err();
}

#[test]
fn a_clock_that_stops_or_misses_or_repeats_a_tick_fails_the_trial() {
    let faults: [fn(&mut Vec<Tick>); 3] = [
        |ticks| ticks.truncate(1),
        |ticks| ticks[2].due_ms += TICK_MS,
        |ticks| ticks[2].due_ms -= TICK_MS,
    ];
    for fault in faults {
        let mut inboxes = inboxes();
        check_clocks(&inboxes, Build::New).unwrap();
        fault(&mut inboxes.get_mut("Clock-3").unwrap().ticks);
        check_clocks(&inboxes, Build::New).unwrap_err();
    }
}

#[test]
fn a_row_that_keeps_a_mark_or_loses_a_fact_or_its_time_fails_the_trial() {
    let new = Stored {
        key: "Crashed-0".to_owned(),
        id: 1,
        due: 5,
        attempts: 0,
        message: "7".to_owned(),
        error: "no".to_owned(),
        meta: json!({ "crashes": 1 }),
    };
    let error = "no\nturns that have begun and not ended: 1".to_owned();
    let old = Stored { message: "7 \n \t\n".to_owned(), error, ..new.clone() };
    let check = |row| check_migrated(std::slice::from_ref(&old), &[row], &[Group::Crashed]);
    check(new.clone()).unwrap();
    check(Stored { message: old.message.clone(), ..new.clone() }).unwrap_err();
    check(Stored { error: old.error.clone(), ..new.clone() }).unwrap_err();
    check(Stored { meta: json!({}), ..new.clone() }).unwrap_err();
    check(Stored { due: 0, ..new }).unwrap_err();
}

#[test]
fn a_letter_that_is_left_or_a_clock_without_its_next_tick_fails_the_trial() {
    let row = |key| Stored {
        key,
        id: 1,
        due: 5,
        attempts: 0,
        message: "7".to_owned(),
        error: String::new(),
        meta: json!({}),
    };
    let mut mail: Vec<_> = Group::Clock.keys().chain(Group::Parked.keys()).map(row).collect();
    check_left(&mail).unwrap();
    check_left(&mail[1..]).unwrap_err();
    mail.extend(Group::Dead.keys().map(row));
    check_left(&mail).unwrap_err();
}
