use super::*;

const HUNG_AFTER: Duration = Duration::from_secs(30);

/// Takes equal samples in which the canary waits, and returns the last verdict.
fn wait(
    lag: &mut Lag,
    samples: u32,
    has_progress: bool,
    methods: &[&'static str],
) -> Option<Lateness> {
    for _ in 0..samples {
        let occupant = |&method| Occupant { kind: "K".into(), actor: "a".into(), method };
        lag.step(
            INTERVAL,
            Sample::Waits { has_progress, occupants: methods.iter().map(occupant).collect() },
        );
    }
    lag.verdict.clone()
}

#[test]
fn a_runtime_without_progress_is_late_then_hung_and_recovers_in_the_opposite_order() {
    let mut lag = Lag::new(HUNG_AFTER);
    let verdicts =
        [3, 1, 115, 1].map(|samples| wait(&mut lag, samples, false, &[]).map(|it| it.is_hung));
    assert_eq!(verdicts, [None, Some(false), Some(false), Some(true)]);
    for _ in 0..19 {
        assert!(!lag.step(INTERVAL, Sample::Ran).unwrap().is_hung);
    }
    assert_eq!(lag.step(INTERVAL, Sample::Ran), None);
}

#[test]
fn a_runtime_with_rare_progress_is_never_hung() {
    let mut lag = Lag::new(HUNG_AFTER);
    for _ in 0..10 {
        assert!(!wait(&mut lag, 119, false, &[]).unwrap().is_hung);
        wait(&mut lag, 1, true, &[]);
    }
    assert_eq!(lag.waited(), 10 * HUNG_AFTER);
}

#[test]
fn a_pause_of_the_process_is_no_lag() {
    let sample = Sample::Waits { has_progress: false, occupants: Vec::new() };
    assert_eq!(Lag::new(HUNG_AFTER).step(10 * HUNG_AFTER, sample), None);
}

#[test]
fn the_most_frequent_method_is_named_first_and_none_if_other_tasks_prevail() {
    let mut lag = Lag::new(HUNG_AFTER);
    wait(&mut lag, 1, true, &["add"]);
    let named = wait(&mut lag, 3, true, &["hash"]).unwrap().occupants;
    assert_eq!(Vec::from_iter(named.iter().map(|it| it.method)), ["hash", "add"]);
    assert_eq!(wait(&mut lag, 5, true, &[]).unwrap().occupants, []);
}
