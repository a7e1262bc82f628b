//! Logging to standard error.

use std::convert::identity;
use std::env;
use std::fmt;
use std::io;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use umbel_actors::__private::log::{CleanFields, clean_panics};

use self::json::Lines;
pub(crate) use self::json::error_line;
use crate::failure::Failure;

mod json;

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LogFormat {
    #[default]
    Text,
    Json,
}

/// Advice for an invalid log filter.
pub(crate) const LEVELS: &str = "write error, warn, info, debug or trace, or umbel=debug, say";

/// Prefixes of the names of all crates in this program that log.
const PARTS: [&str; 3] = ["umbel", "ractor", "rustls"];

/// Reads directives such as `warn,umbel=debug`.
///
/// # Errors
/// A directive is invalid, or is a single word that is neither a level nor a crate of this program.
/// `EnvFilter` would accept `warning` as the name of a crate, and then log nothing else.
pub(crate) fn filter(directives: &str) -> Result<EnvFilter, String> {
    let words: Vec<_> = directives.split(',').map(str::trim).collect();
    let is_unknown = |word: &str| {
        let is_word = !word.is_empty() && !word.contains(['=', '[', ']', '{', '}']);
        is_word
            && word.parse::<LevelFilter>().is_err()
            && !PARTS.iter().any(|part| word.starts_with(part))
    };
    match words.iter().find(|word| is_unknown(word)) {
        Some(word) => Err(format!("{word:?} is not a level")),
        // `EnvFilter` refuses spaces, so they are removed.
        None => EnvFilter::try_new(words.join(",")).map_err(|why| why.to_string()),
    }
}

/// Starts logging to standard error, filtered by `RUST_LOG`, or by `default` if that is not set.
/// Uses colours if the terminal supports them and `NO_COLOR` is not set. Each line names `node`.
///
/// # Errors
/// `RUST_LOG` or `default` is invalid.
pub(crate) fn start(default: &str, node: Option<String>) -> Result<(), Failure> {
    start_as(LogFormat::Text, default, node)
}

/// Starts logging as [`start`] does, in a given format.
pub(crate) fn start_as(
    format: LogFormat,
    default: &str,
    node: Option<String>,
) -> Result<(), Failure> {
    let filter = match env::var(EnvFilter::DEFAULT_ENV) {
        Ok(value) if !value.trim().is_empty() => filter(&value)
            .map_err(|why| Failure::new(format!("RUST_LOG is {value:?}: {why}"), LEVELS))?,
        _ => filter(default).map_err(|why| Failure::new(why, LEVELS))?,
    };
    // This fails if there already is a subscriber. That one stays in use.
    let _ = tracing_subscriber::fmt()
        .fmt_fields(CleanFields)
        .with_env_filter(filter)
        .with_writer(io::stderr)
        .with_ansi(console::colors_enabled_stderr())
        // It would report a log that has lost its reader by `eprintln!`, which panics then.
        .log_internal_errors(false)
        .event_format(match format {
            LogFormat::Text => {
                Lines::Text(tracing_subscriber::fmt::format().with_timer(LineStart { node }))
            }
            LogFormat::Json => Lines::Json { node },
        })
        .try_init();
    clean_panics(match format {
        LogFormat::Text => identity,
        LogFormat::Json => |report| error_line(&report).to_string(),
    });
    Ok(())
}

/// The start of each line: the time and the node's name. A span would not reach all tasks.
struct LineStart {
    node: Option<String>,
}

impl FormatTime for LineStart {
    fn format_time(&self, line: &mut Writer<'_>) -> fmt::Result {
        SystemTime.format_time(line)?;
        self.node.as_ref().map_or(Ok(()), |node| write!(line, " [{node}]"))
    }
}

#[cfg(test)]
mod tests {
    use super::filter;

    #[test]
    fn a_word_that_is_not_a_level_is_refused() {
        for right in
            ["warn", "WARN", "off", "", "umbel", "warn,umbel_cluster=debug", "info, rustls=warn"]
        {
            assert!(filter(right).is_ok(), "{right}");
        }
        for wrong in ["warning", "verbose", "info,loud", "umbel=debg", "!"] {
            assert!(filter(wrong).is_err(), "{wrong}");
        }
    }
}
