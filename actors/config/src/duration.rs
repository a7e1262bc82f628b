//! Durations in a human-readable form.

use std::fmt;
use std::time::Duration;

use serde::Deserializer;
use serde::de::{Error, Unexpected, Visitor};

/// The longest accepted duration: a hundred years. A deadline this far in the future can still be
/// computed.
const LONGEST: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// Parses a duration such as `250ms`, `1.5s` or `1m30s`. The largest unit is the hour.
///
/// Returns `None` if the text is not a duration, or is a negative one. The caller checks its own
/// bounds: this function accepts zero, and more than a hundred years.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Duration> {
    text.trim().parse::<jiff::SignedDuration>().ok()?.try_into().ok()
}

/// Deserializes a duration such as `250ms`, `1.5s` or `1m30s`, for serde's `deserialize_with`.
///
/// # Errors
/// Returns an error if the value is not a duration, is zero, or is longer than a hundred years.
pub fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    deserializer.deserialize_str(Text { least: Duration::from_nanos(1) })
}

/// Deserializes a [`duration`] that may be `0s`.
///
/// # Errors
/// Returns an error if the value is not a duration, or is longer than a hundred years.
pub fn duration_or_zero<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    deserializer.deserialize_str(Text { least: Duration::ZERO })
}

struct Text {
    least: Duration,
}

impl Visitor<'_> for Text {
    type Value = Duration;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let least = if self.least.is_zero() { "" } else { ", longer than zero" };
        f.write_str("a duration as text, such as \"30s\", with ms, s, m or h")?;
        write!(f, "{least}; also \"1.5s\" and \"1m30s\"")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Duration, E> {
        parse_duration(text)
            .filter(|duration| (self.least..=LONGEST).contains(duration))
            .ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
    }
}

/// Deserializes an optional [`duration`]. The field needs `#[serde(default)]` as well.
///
/// # Errors
/// See [`duration`].
pub fn optional_duration<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Duration>, D::Error> {
    deserializer.deserialize_option(Optional { least: Duration::from_nanos(1) })
}

/// Deserializes an optional [`duration`] that may be `0s`. The field needs `#[serde(default)]` as
/// well.
///
/// # Errors
/// See [`duration_or_zero`].
pub fn optional_duration_or_zero<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Duration>, D::Error> {
    deserializer.deserialize_option(Optional { least: Duration::ZERO })
}

struct Optional {
    least: Duration,
}

impl<'de> Visitor<'de> for Optional {
    type Value = Option<Duration>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a duration")
    }

    fn visit_none<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(Text { least: self.least }).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use serde::de::value::{Error, StrDeserializer};

    use super::*;

    fn millis(text: &str) -> Option<u128> {
        duration(StrDeserializer::<Error>::new(text)).ok().map(|duration| duration.as_millis())
    }

    #[test]
    fn a_configured_duration_may_have_a_fraction_or_several_units() {
        let read = ["250ms", "1.5s", "1m30s", " 2 h ", "876000h"].map(millis);
        assert_eq!(read, [250, 1500, 90_000, 7_200_000, LONGEST.as_millis()].map(Some));
    }

    #[test]
    fn a_configured_duration_without_a_unit_in_days_or_out_of_bounds_is_refused() {
        for text in ["", "3", "s", "3d", "-1s", "0s", "876001h"] {
            assert_eq!(millis(text), None, "{text}");
        }
        assert_eq!(duration_or_zero(StrDeserializer::<Error>::new("0s")), Ok(Duration::ZERO));
    }
}
