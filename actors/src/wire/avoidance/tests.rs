use super::*;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn short_timeouts_begin_the_avoidance_only_when_they_add_up() {
    let (now, mut avoidance) = (Instant::now(), Avoidance::default());
    let began = [(); 5].map(|()| avoidance.timed_out(now, SILENCE_MIN / 4));
    assert_eq!(began, [false, false, false, true, false]);
    assert_eq!(avoidance.trial_at(), Some(now + 5 * SECOND));
}

#[test]
fn each_trial_doubles_the_delay_up_to_a_minute_and_further_timeouts_do_not() {
    let (now, mut avoidance) = (Instant::now(), Avoidance::default());
    avoidance.refused(now);
    for seconds in [10, 20, 40, 60, 60] {
        avoidance.begin_trial(now);
        for _ in 0..3 {
            assert_eq!(avoidance.trial_at(), Some(now + seconds * SECOND));
            avoidance.timed_out(now, SECOND);
        }
    }
}

#[test]
fn an_answer_ends_the_avoidance_and_resets_its_delay() {
    let (now, mut avoidance) = (Instant::now(), Avoidance::default());
    avoidance.timed_out(now, SECOND);
    avoidance.begin_trial(now);
    avoidance.answered();
    assert!(!avoidance.timed_out(now, SILENCE_MIN / 2));
    assert_eq!(avoidance.trial_at(), None);
    assert!(avoidance.timed_out(now, SECOND));
    assert_eq!(avoidance.trial_at(), Some(now + 5 * SECOND));
}
