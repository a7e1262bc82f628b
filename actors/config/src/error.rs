use std::io;

use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use crate::place::Place;

/// The reason why a configuration was rejected. No part of it is used.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The file could not be read.
    #[error("{file} could not be read: {why}")]
    Read {
        /// The file.
        file: String,
        /// The cause.
        why: io::Error,
    },
    /// The file has an unknown extension.
    #[error("{file}: the name of a configuration file must end in .toml, .yaml or .yml")]
    Format {
        /// The file.
        file: String,
    },
    /// The content of the file is invalid.
    #[error("{file}, line {line}: {why}")]
    Wrong {
        /// The file.
        file: String,
        /// The line number, starting from 1.
        line: usize,
        /// The problem, what was expected, and the key.
        why: String,
    },
    /// A key is missing. It is required only because environment variables set other keys.
    #[error("{file} with the environment: {key}: {why}")]
    Together {
        /// The file.
        file: String,
        /// The path to the key.
        key: String,
        /// The problem, and what was expected.
        why: String,
    },
    /// An environment variable is invalid or missing.
    #[error("variable {variable}: {why}")]
    Variable {
        /// The name of the variable, which may not be set.
        variable: String,
        /// The problem, and what was expected.
        why: String,
    },
}

/// A value of the wrong type, a missing key, or an unknown one.
///
/// [`Display`](std::fmt::Display) never repeats the value, because it may be a secret in the wrong
/// place.
#[derive(Clone, DebugAsDisplay, Error, PartialEq, Eq)]
#[error("{}{why} ({place})", if .key.is_empty() { String::new() } else { format!("{}: ", .key) })]
pub struct Problem {
    /// The path to the key, separated by dots. Empty if the error is about the whole configuration.
    pub key: String,
    /// The problem, and what was expected.
    pub why: String,
    /// The file and the line, or the variable.
    pub(crate) place: Place,
    /// True if the key is missing.
    pub(crate) is_missing: bool,
    /// The name that was probably intended for the variable.
    pub(crate) meant: Option<Box<str>>,
}

impl From<Problem> for ConfigError {
    fn from(Problem { key, why, place, meant, .. }: Problem) -> Self {
        match place {
            Place::Line(file, line) => {
                let why = if key.is_empty() { why } else { format!("{why} (key `{key}`)") };
                Self::Wrong { file: file.to_string(), line, why }
            }
            Place::Variable(variable) => {
                let why = match meant {
                    Some(meant) => format!("{why}; to set a key of a table, write {meant}"),
                    None => why,
                };
                Self::Variable { variable: variable.to_string(), why }
            }
        }
    }
}

/// An unknown key that begins with a known one and an underscore, as `http_listen` does with `http`.
#[derive(Debug)]
pub(crate) struct JoinedKey {
    table: String,
    /// The part after the table, with its underscores.
    rest: String,
}

impl JoinedKey {
    pub(crate) fn of(unknown: &str, known: &[&str]) -> Option<Self> {
        let (end, _) = unknown.match_indices('_').find(|it| known.contains(&&unknown[..it.0]))?;
        Some(Self { table: unknown[..end].to_uppercase(), rest: unknown[end..].to_uppercase() })
    }

    /// Returns the name of `variable` with two underscores after the table: `A_HTTP__LISTEN` for `A_HTTP_LISTEN`.
    pub(crate) fn with_two_underscores(&self, variable: &str) -> Option<Box<str>> {
        let Self { table, rest } = self;
        let prefix = variable.strip_suffix(rest.as_str())?.strip_suffix(table.as_str())?;
        Some(format!("{prefix}{table}__{}", rest.trim_start_matches('_')).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn for_a_variable_with_one_underscore_after_a_table_the_name_with_two_is_suggested() {
        let meant = |variable: &str, key: &str| {
            JoinedKey::of(key, &["run", "http"])?.with_two_underscores(variable)
        };
        assert_eq!(meant("A_HTTP_LISTEN", "http_listen").as_deref(), Some("A_HTTP__LISTEN"));
        assert_eq!(meant("A_HTP_LISTEN", "htp_listen"), None);
        assert_eq!(meant("A_RUN", "http_listen"), None);
    }
}
