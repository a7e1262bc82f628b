//! The times of reminders.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use croner::parser::{CronParser, FixedTimeRule};
use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::data::limits::{self, millis};

/// The time at which a reminder fires, by the clock of its holder. It is never early, and is late if no
/// node has held the actor. The missed ticks of a periodic reminder become one, unless its kind
/// [catches up](crate::Options::catch_up).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum When {
    /// Once, after this time.
    After(Duration),
    /// Once, at this time.
    At(SystemTime),
    /// In each period of at least 1 ms, for the first time after one period.
    Every(Duration),
    /// At each time that a cron expression matches: see [`When::cron`].
    #[non_exhaustive]
    Cron {
        /// The expression.
        expression: String,
        /// The name of the time zone.
        zone: String,
    },
}

impl When {
    /// Returns the times of a cron expression in a time zone, such as `("30 2 * * MON", "Europe/Berlin")`.
    /// Six fields begin with the second. A wrong expression or zone fails the turn that sets the reminder.
    ///
    /// A time that daylight saving skips fires at the end of the gap, and one that it repeats fires once. An
    /// expression with `*` or `/` in its time of day is an interval instead, and fires whenever the clock matches.
    pub fn cron(expression: impl Into<String>, zone: impl Into<String>) -> Self {
        Self::Cron { expression: expression.into(), zone: zone.into() }
    }

    /// Returns the first time, and the schedule of the later ones as it is stored.
    pub(crate) fn plan(&self, now: Duration) -> Result<(i64, Option<Arc<str>>), String> {
        let rounded_up =
            |time: Duration| millis(time.saturating_add(Duration::from_nanos(999_999)));
        let (due, repeat) = match self {
            Self::After(delay) => (rounded_up(now.saturating_add(*delay)), None),
            Self::At(time) => {
                (rounded_up(time.duration_since(UNIX_EPOCH).unwrap_or_default()), None)
            }
            Self::Every(period) if millis(*period) == 0 => {
                return Err("the period of a reminder is below 1 ms".into());
            }
            Self::Every(period) => (
                rounded_up(now.saturating_add(*period)),
                Some(format!("every {}", rounded_up(*period))),
            ),
            Self::Cron { expression, zone } => {
                let first = occurrence(expression, zone, millis(now))?;
                let first =
                    first.ok_or_else(|| format!("`{expression}` matches no future time"))?;
                (first, Some(format!("cron {zone} {expression}")))
            }
        };
        // A `due` of 0 would make it plain mail.
        Ok((due.max(1), repeat.map(|it| limits::name("schedule", &it)).transpose()?))
    }
}

/// Returns the first tick of a schedule after `now`, if it has one. `due` is an earlier tick.
pub(crate) fn next_tick(repeat: &str, due: i64, now: i64) -> Result<Option<i64>, String> {
    let unknown = || format!("this program does not know the schedule `{repeat}`");
    let now = now.max(due);
    match repeat.split_once(' ').ok_or_else(unknown)? {
        ("every", period) => {
            let period: i64 = period.parse().ok().filter(|it| *it > 0).ok_or_else(unknown)?;
            Ok((now - (now - due) % period).checked_add(period))
        }
        ("cron", rest) => {
            let (zone, expression) = rest.split_once(' ').ok_or_else(unknown)?;
            occurrence(expression, zone, now)
        }
        _ => Err(unknown()),
    }
}

fn occurrence(expression: &str, zone: &str, after: i64) -> Result<Option<i64>, String> {
    // By default, croner takes a list of times for an interval, which skips or repeats with the clock.
    let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard).build();
    let cron = parser
        .parse(expression)
        .map_err(|why| format!("`{expression}` is no cron expression: {why}"))?;
    let zone = TimeZone::get(zone).map_err(|_| {
        format!("`{zone}` is no time zone: write a name such as `Europe/Berlin` or `UTC`")
    })?;
    let Ok(after) = Timestamp::from_second(after.div_euclid(1000)) else { return Ok(None) };
    let next = cron.find_next_occurrence(&after.to_zoned_datetime(zone), false);
    Ok(next.ok().map(|time| time.timestamp().as_millisecond()))
}

#[cfg(test)]
mod tests;
