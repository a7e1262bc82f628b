//! Log lines as JSON objects.
//!
//! The JSON format of tracing-subscriber has other keys and no place for the node. It also records
//! values directly, so they could not be [cleaned](clean).

use std::fmt;

use serde_json::{Value, json};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::{Format, Full, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;
use umbel_actors::__private::log::clean;
use umbel_actors::WallClock;
use umbel_cluster::observe::schema::Time;

use super::LineStart;

/// The format of the log. One type for both, so that the subscriber is compiled once.
pub(super) enum Lines {
    Text(Format<Full, LineStart>),
    Json { node: Option<String> },
}

/// Returns the line for a message that is logged outside of `tracing`.
pub(crate) fn error_line(message: &str) -> Value {
    let mut line = line(Level::ERROR, "umbel");
    line["message"] = message.into();
    line
}

fn line(level: Level, target: &str) -> Value {
    json!({"time": Time::of(&WallClock).to_string(), "level": level.as_str(), "target": target})
}

impl<S, N> FormatEvent<S, N> for Lines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        match self {
            Self::Text(format) => format.format_event(context, writer, event),
            Self::Json { node } => {
                let mut fields = Fields(line(*event.metadata().level(), event.metadata().target()));
                fields.0["node"] = node.as_deref().into();
                event.record(&mut fields);
                writeln!(writer, "{}", fields.0)
            }
        }
    }
}

struct Fields(Value);

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => self.0["message"] = clean(value).into(),
            name => self.0["fields"][name] = clean(value).into(),
        }
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0["fields"][field.name()] = value.into();
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}
