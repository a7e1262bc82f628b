//! Passes the log of simulated code to the history of its run.

use std::fmt::{Debug, Write};

use umbel_actors::tracing::field::Field;
use umbel_actors::tracing::level_filters::LevelFilter;
use umbel_actors::tracing::span::{Attributes, Id, Record};
use umbel_actors::tracing::subscriber::{NoSubscriber, with_default};
use umbel_actors::tracing::{Dispatch, Event, Level, Metadata, Subscriber};

use crate::turns::Observer;

/// Runs `work`, and records the events of this thread from the level `INFO` on.
pub(crate) fn record<R>(observer: Observer, work: impl FnOnce() -> R) -> R {
    // While only one subscriber exists, tracing lets a thread without it switch an event off for all.
    let _second = Dispatch::new(NoSubscriber::new());
    with_default(observer, work)
}

impl Subscriber for Observer {
    fn enabled(&self, about: &Metadata<'_>) -> bool {
        let is_internal = ["umbel", "openraft"].iter().any(|it| about.target().starts_with(it))
            && about.target() != "umbel::module";
        about.is_event() && *about.level() <= if is_internal { Level::WARN } else { Level::INFO }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::INFO)
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = event.metadata().level().to_string();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            // A value that fails leaves its part of the text.
            let _ = match field.name() {
                "message" => write!(text, " {value:?}"),
                name => write!(text, " {name}={value:?}"),
            };
        });
        self.log(&text);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
