//! The filter of log entries that `RUST_LOG` sets.

use std::io::Write;

use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::Directive;

/// Names of levels in other logging systems that have no counterpart here. `EnvFilter` would read
/// such a word as the name of a crate, and log nothing of all others.
const FOREIGN_LEVELS: [&str; 5] = ["all", "critical", "fatal", "notice", "verbose"];

/// Returns the log filter that the environment variable `RUST_LOG` sets, or `default` if it sets
/// none.
///
/// It reads the directives of [`EnvFilter`], and accepts `warning` as `warn`. A directive that it
/// cannot read is reported on standard error, and the others apply.
///
/// ```
/// use umbel::actors::tracing::level_filters::LevelFilter;
/// use umbel::telemetry::tracing_subscriber::{self, Layer};
///
/// let log = tracing_subscriber::fmt::layer()
///     .with_writer(std::io::stderr)
///     .with_filter(umbel::telemetry::log_filter(LevelFilter::INFO));
/// # let _: Box<dyn Layer<tracing_subscriber::Registry> + Send + Sync> = log.boxed();
/// ```
#[must_use]
pub fn log_filter(default: LevelFilter) -> EnvFilter {
    let directives = std::env::var_os(EnvFilter::DEFAULT_ENV).unwrap_or_default();
    let directives = directives.to_string_lossy();
    let (filter, unreadable) = read(&directives, default);
    for directive in unreadable {
        // There is no subscriber yet that could log it. A closed standard error is no reason to
        // fail.
        let _ = writeln!(
            std::io::stderr(),
            "ignored {directive:?} in RUST_LOG: write error, warn, info, debug, trace or off, or \
             umbel=debug for one crate"
        );
    }
    filter
}

/// Reads directives. Also returns those that are not readable.
fn read(directives: &str, default: LevelFilter) -> (EnvFilter, Vec<&str>) {
    let (mut readable, mut unreadable) = (Vec::new(), Vec::new());
    for directive in directives.split(',').map(str::trim).filter(|one| !one.is_empty()) {
        let (target, level) = match directive.rsplit_once('=') {
            Some((target, level)) => (Some(target), level),
            None => (None, directive),
        };
        let read = match target {
            Some(target) if level.eq_ignore_ascii_case("warning") => format!("{target}=warn"),
            None if level.eq_ignore_ascii_case("warning") => "warn".to_owned(),
            _ => directive.to_owned(),
        };
        let is_level_elsewhere =
            target.is_none() && FOREIGN_LEVELS.iter().any(|one| level.eq_ignore_ascii_case(one));
        match !is_level_elsewhere && read.parse::<Directive>().is_ok() {
            true => readable.push(read),
            false => unreadable.push(directive),
        }
    }
    let filter = EnvFilter::builder().with_default_directive(default.into());
    (filter.parse_lossy(readable.join(",")), unreadable)
}
