use proptest::prelude::*;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn config() -> HealthConfig {
    HealthConfig { passes: 2, ..HealthConfig::default() }
}

/// The checks of one instance, with a simulated clock.
struct Harness {
    checkup: Checkup,
    now: Duration,
    /// All outputs so far.
    outputs: Vec<CheckupOutput>,
}

/// The result of a check, with the time that it takes.
#[derive(Clone, Copy, Debug)]
enum Answer {
    Passed(Duration),
    Failed(Duration),
    Never,
}

impl Harness {
    fn new(config: HealthConfig) -> Self {
        let checkup = Checkup::new(Duration::ZERO, config).unwrap();
        Self { checkup, now: Duration::ZERO, outputs: Vec::new() }
    }

    fn step(&mut self, input: CheckupInput) -> Vec<CheckupOutput> {
        let outputs = self.checkup.step(self.now, input);
        self.outputs.extend(&outputs);
        outputs
    }

    /// Advances the clock to the next wake-up and ticks.
    fn tick(&mut self) -> Vec<CheckupOutput> {
        self.now = self.checkup.next_wakeup().unwrap();
        self.step(CheckupInput::Tick)
    }

    /// Waits for the next check, unless one is running. Returns its number.
    fn running_check(&mut self) -> u64 {
        loop {
            if let Phase::Asking { .. } = self.checkup.phase {
                return self.checkup.questions;
            }
            self.tick();
        }
    }

    /// Gives the next check this result.
    fn answer(&mut self, answer: Answer) {
        let question = self.running_check();
        let (after, passed) = match answer {
            Answer::Passed(after) => (after, true),
            Answer::Failed(after) => (after, false),
            Answer::Never => {
                let is_given_up =
                    |output: &CheckupOutput| *output == CheckupOutput::GiveUp { question };
                while !self.tick().iter().any(is_given_up) {}
                return;
            }
        };
        self.now += after;
        self.step(CheckupInput::Answered { question, passed });
    }

    fn health(&self) -> Health {
        self.checkup.health()
    }
}

const PASSED: Answer = Answer::Passed(Duration::ZERO);
const FAILED: Answer = Answer::Failed(Duration::ZERO);

#[test]
fn an_instance_is_starting_until_it_has_passed_enough_checks() {
    let mut harness = Harness::new(config());
    harness.answer(PASSED);
    assert_eq!(harness.health(), Health::Starting);
    harness.answer(PASSED);
    assert_eq!(harness.health(), Health::Healthy);
    assert_eq!(harness.now, 5 * SECOND, "there is one check per interval");
}

#[test]
fn an_instance_becomes_unhealthy_after_enough_consecutive_failures() {
    let mut harness = Harness::new(HealthConfig::default());
    for answer in [PASSED, FAILED, Answer::Never, PASSED, FAILED, FAILED] {
        harness.answer(answer);
    }
    assert_eq!(harness.health(), Health::Healthy);
    harness.answer(Answer::Never);
    assert_eq!(harness.health(), Health::Unhealthy);
    harness.answer(PASSED);
    assert_eq!(harness.health(), Health::Healthy);
}

#[test]
fn a_failure_that_is_reported_at_once_counts_no_faster_than_a_timeout() {
    let mut reported = Harness::new(HealthConfig::default());
    let mut timed_out = Harness::new(HealthConfig::default());
    for _ in 0..3 {
        reported.answer(FAILED);
        timed_out.answer(Answer::Never);
    }
    assert_eq!((reported.now, timed_out.now), (2 * SECOND, 3 * SECOND));
    assert_eq!((reported.health(), timed_out.health()), (Health::Unhealthy, Health::Unhealthy));
}

#[test]
fn an_unhealthy_instance_is_restarted_repeatedly_if_so_configured() {
    let mut harness = Harness::new(HealthConfig { restart_unhealthy: true, ..config() });
    let restarts = |harness: &Harness| {
        harness.outputs.iter().filter(|output| **output == CheckupOutput::Restart).count()
    };
    for (failures, expected) in [(2, 0), (1, 1), (2, 1), (1, 2)] {
        for _ in 0..failures {
            harness.answer(Answer::Never);
        }
        assert_eq!(restarts(&harness), expected);
    }
    let mut left_alone = Harness::new(config());
    for _ in 0..9 {
        left_alone.answer(Answer::Never);
    }
    assert_eq!(restarts(&left_alone), 0);
}

#[test]
fn a_draining_instance_is_not_checked_and_stays_draining() {
    let mut harness = Harness::new(config());
    let question = harness.running_check();
    let outputs = harness.step(CheckupInput::Drain);
    let given_up = CheckupOutput::GiveUp { question };
    assert_eq!(outputs, [given_up, CheckupOutput::Became(Health::Draining)]);
    assert_eq!(harness.checkup.next_wakeup(), None);
    for input in
        [CheckupInput::Answered { question, passed: true }, CheckupInput::Tick, CheckupInput::Drain]
    {
        assert_eq!(harness.step(input), []);
    }
    assert_eq!(harness.health(), Health::Draining);
}

#[test]
fn the_result_of_a_cancelled_check_is_ignored() {
    let mut harness = Harness::new(HealthConfig::default());
    harness.answer(Answer::Never);
    harness.running_check();
    assert_eq!(harness.step(CheckupInput::Answered { question: 1, passed: true }), []);
    assert_eq!(harness.health(), Health::Starting);
}

#[test]
fn a_pause_of_the_whole_program_does_not_count_as_a_failure() {
    let mut harness = Harness::new(HealthConfig::default());
    harness.answer(PASSED);
    for _ in 0..100 {
        harness.running_check();
        harness.now += 60 * SECOND;
        assert_eq!(harness.step(CheckupInput::Tick), []);
    }
    // The program is running again. An instance that does not answer now is unhealthy.
    for _ in 0..3 {
        harness.answer(Answer::Never);
    }
    assert_eq!(harness.health(), Health::Unhealthy);
}

#[test]
fn an_invalid_configuration_is_refused() {
    let default = HealthConfig::default;
    assert_eq!(default().check(), Ok(()));
    let day = Duration::from_secs(86_400);
    for (wrong, why) in [
        (HealthConfig { timeout: Duration::ZERO, ..default() }, "1 ms"),
        (HealthConfig { interval: day + SECOND, ..default() }, "a day"),
        (HealthConfig { passes: 0, ..default() }, "at least 1"),
        (HealthConfig { failures: 0, ..default() }, "at least 1"),
        (HealthConfig { failures: 6, ..default() }, "raise the interval"),
        (HealthConfig { failures: u32::MAX, timeout: Duration::MAX, ..default() }, "raise"),
    ] {
        let error = Checkup::new(Duration::ZERO, wrong).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

fn any_config() -> impl Strategy<Value = HealthConfig> {
    (1..5_u32, 1..5_u32, 1..3_000_u64, 0..3_000_u64, any::<bool>()).prop_map(
        |(passes, failures, timeout, more, restart_unhealthy)| {
            let timeout = Duration::from_millis(timeout);
            let interval = timeout * failures + Duration::from_millis(more);
            HealthConfig { interval, timeout, passes, failures, restart_unhealthy }
        },
    )
}

fn answers() -> impl Strategy<Value = Vec<Answer>> {
    let after = || (0..1_000_u64).prop_map(Duration::from_micros);
    let answer = prop_oneof![
        after().prop_map(Answer::Passed),
        after().prop_map(Answer::Failed),
        Just(Answer::Never),
    ];
    prop::collection::vec(answer, 0..60)
}

/// Computes the health from the history of all checks: the last sequence of equal results that is
/// long enough decides.
fn expected_health(history: &[bool], config: &HealthConfig) -> Health {
    let decides = |end: usize| {
        let run = |passed: bool, length: u32| {
            let start = end.checked_sub(length as usize)?;
            history[start..end].iter().all(|one| *one == passed).then_some(())
        };
        let healthy = run(true, config.passes).map(|()| Health::Healthy);
        healthy.or_else(|| run(false, config.failures).map(|()| Health::Unhealthy))
    };
    (1..=history.len()).rev().find_map(decides).unwrap_or(Health::Starting)
}

proptest! {
    #[test]
    fn health_follows_from_the_history_of_checks(
        config in any_config(), answers in answers()
    ) {
        let mut harness = Harness::new(config.clone());
        let mut history = Vec::new();
        for answer in answers {
            let before = harness.health();
            let earlier = harness.outputs.len();
            harness.answer(answer);
            history.push(matches!(answer, Answer::Passed(_)));
            prop_assert_eq!(harness.health(), expected_health(&history, &config));
            let became = CheckupOutput::Became(harness.health());
            let is_reported = harness.outputs[earlier..].contains(&became);
            prop_assert_eq!(is_reported, harness.health() != before, "reported when it changes");
        }
    }

    #[test]
    fn an_instance_that_stops_responding_is_unhealthy_within_two_intervals(
        config in any_config(), answers in answers(), stuck_after in 0.0..1.0_f64
    ) {
        let mut harness = Harness::new(config.clone());
        for answer in answers {
            harness.answer(answer);
        }
        for _ in 0..config.passes {
            harness.answer(PASSED);
        }
        prop_assert_eq!(harness.health(), Health::Healthy);
        let stuck = harness.now + config.interval.mul_f64(stuck_after);
        while harness.health() == Health::Healthy {
            harness.tick();
        }
        prop_assert!(harness.now <= stuck + 2 * config.interval);
    }

    #[test]
    fn no_input_causes_a_panic_or_stops_the_checks(
        config in any_config(),
        inputs in prop::collection::vec((any::<u64>(), 0..9_u8, 0..6_u64), 0..60)
    ) {
        let mut checkup = Checkup::new(Duration::MAX, config).unwrap();
        let mut drained = false;
        for (millis, kind, question) in inputs {
            // The clock may even go backwards.
            let now = Duration::from_millis(millis);
            let input = match kind {
                0 => CheckupInput::Drain,
                1..4 => CheckupInput::Answered { question, passed: kind == 1 },
                _ => CheckupInput::Tick,
            };
            drained |= kind == 0;
            checkup.step(now, input);
            prop_assert_eq!(checkup.health() == Health::Draining, drained);
            prop_assert_eq!(checkup.next_wakeup().is_none(), drained);
        }
    }

    #[test]
    fn a_passing_instance_is_checked_once_per_interval(config in any_config(), count in 1..20_u32) {
        let mut harness = Harness::new(config.clone());
        for _ in 0..count {
            harness.answer(PASSED);
        }
        prop_assert_eq!(harness.now, config.interval * (count - 1));
    }
}

#[test]
fn a_restarted_instance_is_starting_at_once_and_is_checked_like_a_new_one() {
    let mut harness = Harness::new(HealthConfig::default());
    harness.answer(PASSED);
    // The running check is cancelled, and its late result is ignored.
    let question = harness.running_check();
    let outputs = harness.checkup.pause();
    let given_up = CheckupOutput::GiveUp { question };
    assert_eq!(outputs, [given_up, CheckupOutput::Became(Health::Starting)]);
    assert_eq!(harness.checkup.pause(), []);
    assert_eq!(harness.step(CheckupInput::Answered { question, passed: true }), []);
    assert_eq!((harness.health(), harness.checkup.next_wakeup()), (Health::Starting, None));
    harness.now += 60 * SECOND;
    harness.checkup.resume(harness.now);
    assert_eq!(
        harness.checkup.next_wakeup(),
        Some(harness.now),
        "the next check is due immediately"
    );
    harness.answer(PASSED);
    assert_eq!(harness.health(), Health::Healthy);
}

#[test]
fn a_draining_instance_stays_draining_across_a_restart() {
    for pauses_first in [false, true] {
        let mut harness = Harness::new(HealthConfig::default());
        harness.answer(PASSED);
        if pauses_first {
            harness.checkup.pause();
        }
        harness.step(CheckupInput::Drain);
        assert_eq!(harness.checkup.pause(), []);
        harness.checkup.resume(harness.now);
        assert_eq!((harness.health(), harness.checkup.next_wakeup()), (Health::Draining, None));
    }
}
