//! The log that Umbel installs for a process. Errors and panics carry the text of users, so no value
//! can begin a line, control a terminal, or fill the disk.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::error::Error;
use std::io::{IsTerminal, Write, stderr};
use std::{fmt, iter, panic, ptr, thread};

use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::{Metadata, Subscriber};
use tracing_subscriber::field::{MakeVisitor, VisitFmt, VisitOutput};
use tracing_subscriber::filter::{FilterExt, filter_fn};
use tracing_subscriber::fmt::format::{DefaultFields, DefaultVisitor, Writer};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{EnvFilter, Layer};

use super::foreign_text::clean_within;

const VALUE_BYTES_MAX: usize = 4096;

/// Returns the layer that writes entries to standard error.
pub fn layer<S>(levels: EnvFilter) -> impl Layer<S>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    // ractor's span of an actor is entered at each poll, and shows only an id that Umbel does not use.
    let is_wanted = |it: &Metadata<'_>| !(it.is_span() && it.target().starts_with("ractor::"));
    tracing_subscriber::fmt::layer()
        .fmt_fields(CleanFields)
        .with_ansi(stderr().is_terminal())
        .with_writer(stderr)
        // It would report a log that has lost its reader by `eprintln!`, which panics then.
        .log_internal_errors(false)
        .with_filter(filter_fn(is_wanted).with_max_level_hint(LevelFilter::TRACE).and(levels))
}

/// Returns a value as the log shows it: on one line, and cut.
#[must_use]
pub fn clean(value: &str) -> String {
    clean_within(value, VALUE_BYTES_MAX)
}

/// Makes each panic write its text to standard error as the log shows a value. `entry` gives the
/// report the format of the log. A panic hook of the program stays in force.
pub fn clean_panics(entry: fn(String) -> String) {
    // Taking a hook leaves the standard one, so the second call returns that.
    let (current, standard) = (panic::take_hook(), panic::take_hook());
    if !ptr::eq(&raw const *current, &raw const *standard) {
        return panic::set_hook(current);
    }
    panic::set_hook(Box::new(move |panic| {
        let mut report = format!(
            "thread '{}' panicked at {}: {}",
            clean(thread::current().name().unwrap_or("<unnamed>")),
            panic.location().map(ToString::to_string).unwrap_or_default(),
            clean(panic.payload_as_str().unwrap_or("a value that is not text")),
        );
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            report = format!("{report}\nstack backtrace:\n{backtrace}");
        }
        // Not through the subscriber: a filter could hide the panic, and this thread may hold its locks.
        // A closed standard error leaves no place to report to.
        let _ = stderr().write_all((entry(report) + "\n").as_bytes());
    }));
}

/// The usual format of the fields of entries and spans, with each value [cleaned](clean).
#[derive(Debug)]
pub struct CleanFields;

impl<'a> MakeVisitor<Writer<'a>> for CleanFields {
    type Visitor = CleanVisitor<'a>;

    fn make_visitor(&self, writer: Writer<'a>) -> CleanVisitor<'a> {
        CleanVisitor(DefaultFields::new().make_visitor(writer))
    }
}

/// The visitor of [`CleanFields`].
#[derive(Debug)]
pub struct CleanVisitor<'a>(DefaultVisitor<'a>);

impl Visit for CleanVisitor<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => self.record_debug(field, &format_args!("{value}")),
            _ => self.record_debug(field, &value),
        }
    }

    fn record_error(&mut self, field: &Field, value: &(dyn Error + 'static)) {
        let causes = iter::successors(Some(value), |&it| it.source());
        let causes: Vec<_> = causes.map(ToString::to_string).collect();
        self.record_debug(field, &format_args!("{}", causes.join(": ")));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.record_debug(field, &format_args!("{}", clean(&format!("{value:?}"))));
    }
}

impl VisitOutput<fmt::Result> for CleanVisitor<'_> {
    fn finish(self) -> fmt::Result {
        self.0.finish()
    }
}

impl VisitFmt for CleanVisitor<'_> {
    fn writer(&mut self) -> &mut dyn fmt::Write {
        self.0.writer()
    }
}
