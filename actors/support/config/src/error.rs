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
}

impl From<Problem> for ConfigError {
    fn from(Problem { key, why, place, .. }: Problem) -> Self {
        match place {
            Place::Line(file, line) => {
                let why = if key.is_empty() { why } else { format!("{why} (key `{key}`)") };
                Self::Wrong { file: file.to_string(), line, why }
            }
            Place::Variable(variable) => {
                let why = match with_two_underscores(&variable, &why) {
                    Some(meant) => format!("{why}; to set a key of a table, write {meant}"),
                    None => why,
                };
                Self::Variable { variable: variable.to_string(), why }
            }
        }
    }
}

/// Returns the name that was probably intended if `variable` has only one underscore between a
/// table and its key. For `A_HTTP_LISTEN` this is `A_HTTP__LISTEN`, if `http` is among the keys
/// that `why` lists.
fn with_two_underscores(variable: &str, why: &str) -> Option<String> {
    let (field, expected) = why.strip_prefix("unknown field `")?.split_once('`')?;
    let prefix = variable.strip_suffix(&*field.to_uppercase())?;
    let is_key = |name: &str| expected.split('`').skip(1).step_by(2).any(|key| key == name);
    let (end, _) = field.match_indices('_').find(|&(end, _)| is_key(&field[..end]))?;
    let (table, key) = (&field[..end], field[end..].trim_start_matches('_'));
    Some(format!("{prefix}{}__{}", table.to_uppercase(), key.to_uppercase()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn for_a_variable_with_one_underscore_after_a_table_the_name_with_two_is_suggested() {
        let why = "unknown field `http_listen`, expected one of `run`, `http`";
        let meant = with_two_underscores("A_HTTP_LISTEN", why);
        assert_eq!(meant.as_deref(), Some("A_HTTP__LISTEN"));
        let other = "unknown field `htp_listen`, expected one of `run`, `http`";
        assert_eq!(with_two_underscores("A_HTP_LISTEN", other), None);
        assert_eq!(with_two_underscores("A_RUN", "invalid type: string"), None);
    }
}
