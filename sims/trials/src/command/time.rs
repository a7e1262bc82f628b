//! Parsing and measurement of times.

use std::time::{Duration, Instant};

const LONGEST: Duration = Duration::from_secs(366 * 24 * 3600);

/// Parses a duration such as `500ms`, `90s` or `1m30s`, above zero and up to a year.
pub(crate) fn parse(text: &str) -> Result<Duration, &'static str> {
    match umbel_config::parse_duration(text) {
        None => Err("a time is a number and its unit: 500ms, 90s, 3m, 1h"),
        Some(Duration::ZERO) => Err("no time is no time to run anything"),
        Some(time) if time > LONGEST => Err("that is more than a year"),
        Some(time) => Ok(time),
    }
}

/// Returns the real time of the process.
#[allow(
    clippy::disallowed_methods,
    reason = "how long it took is told to a person; no run sees it"
)]
pub(crate) fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed() {
        let read = |text| parse(text).map(|time| time.as_millis());
        assert_eq!(
            ["500ms", "90s", "3m", "1h"].map(read),
            [Ok(500), Ok(90_000), Ok(180_000), Ok(3_600_000)]
        );
    }

    #[test]
    fn a_time_may_be_written_as_in_a_configuration() {
        let read = |text| parse(text).map(|time| time.as_millis());
        assert_eq!(["1m30s", "1.5s", "3 m"].map(read), [Ok(90_000), Ok(1_500), Ok(180_000)]);
    }

    #[test]
    fn the_longest_time_is_a_year_in_every_unit() {
        assert_eq!(["31622400000ms", "31622400s", "527040m", "8784h"].map(parse), [Ok(LONGEST); 4]);
        assert_eq!(parse("31622400001ms"), Err("that is more than a year"));
    }

    #[test]
    fn invalid_durations_are_refused() {
        for text in ["", "3", "s", "-1s", "3d", "0s", "99999999999999999h", "9999999h"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
