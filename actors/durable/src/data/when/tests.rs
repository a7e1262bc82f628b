use super::*;

fn at(time: &str) -> i64 {
    time.parse::<Timestamp>().unwrap().as_millisecond()
}

/// Returns the first ticks of a cron expression in Berlin after a time.
fn ticks<const N: usize>(expression: &str, after: &str) -> [i64; N] {
    let when = When::cron(expression, "Europe/Berlin");
    let (mut due, repeat) = when.plan(limits::duration(at(after))).unwrap();
    std::array::from_fn(|_| {
        let next = next_tick(repeat.as_ref().unwrap(), due, due).unwrap().unwrap();
        std::mem::replace(&mut due, next)
    })
}

#[test]
fn a_daily_time_fires_once_on_the_days_on_which_the_clocks_change() {
    let spring = ["2026-03-28T01:30Z", "2026-03-29T01:00Z", "2026-03-30T00:30Z"];
    assert_eq!(ticks("30 2 * * *", "2026-03-28T00:00Z"), spring.map(at));
    let autumn = ["2026-10-24T00:30Z", "2026-10-25T00:30Z", "2026-10-26T01:30Z"];
    assert_eq!(ticks("30 2 * * *", "2026-10-24T00:00Z"), autumn.map(at));
}

#[test]
fn a_sixth_field_is_the_second() {
    let expected = ["2026-01-01T00:00:20Z", "2026-01-01T00:00:40Z"];
    assert_eq!(ticks("*/20 * * * * *", "2026-01-01T00:00:00.5Z"), expected.map(at));
}

#[test]
fn a_schedule_without_a_time_is_an_error() {
    for (when, words) in [
        (When::cron("0 0 30 2 *", "UTC"), "no future time"),
        (When::cron("daily", "UTC"), "no cron expression"),
        (When::cron("* * * * *", "Berlin"), "no time zone"),
        (When::Every(Duration::from_micros(999)), "below 1 ms"),
    ] {
        let why = when.plan(Duration::from_secs(1_767_571_200)).unwrap_err();
        assert!(why.contains(words), "{why}");
    }
    assert!(next_tick("lunar full", 1, 1).is_err() && next_tick("every 0", 1, 1).is_err());
}

#[test]
fn a_time_is_never_rounded_down_and_never_means_plain_or_dead_mail() {
    let due = |when: When| when.plan(Duration::from_micros(1500)).unwrap().0;
    assert_eq!((due(When::After(Duration::ZERO)), due(When::At(UNIX_EPOCH))), (2, 1));
    assert!(due(When::After(Duration::MAX)) < crate::store::NEVER);
}

#[test]
fn a_list_or_a_range_of_times_fires_each_once_when_the_clocks_change() {
    let spring = ["2026-03-29T01:00Z", "2026-03-29T12:30Z", "2026-03-30T00:30Z"];
    assert_eq!(ticks("30 2,14 * * *", "2026-03-29T00:00Z"), spring.map(at));
    let autumn = ["2026-10-25T00:30Z", "2026-10-25T13:30Z", "2026-10-26T01:30Z"];
    assert_eq!(ticks("30 2,14 * * *", "2026-10-25T00:00Z"), autumn.map(at));
    let range = ["2026-10-25T00:30Z", "2026-10-25T02:30Z"];
    assert_eq!(ticks("30 2-3 * * *", "2026-10-25T00:00Z"), range.map(at));
    let late =
        next_tick("cron Europe/Berlin 30 2,14 * * *", at(autumn[0]), at("2026-10-25T01:10Z"));
    assert_eq!(late, Ok(Some(at(autumn[1]))));
}

#[test]
fn an_interval_keeps_its_period_when_the_clocks_change() {
    for day in ["2026-03-29", "2026-10-25"] {
        let expected = [0, 1, 2].map(|hour| at(&format!("{day}T0{hour}:30Z")));
        assert_eq!(ticks("30 * * * *", &format!("{day}T00:00Z")), expected);
    }
}
