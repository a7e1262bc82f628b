//! The marks of release 0.1.1 in the rows of mail, beside the column `meta`.
//!
//! **The marks win.** A node of 0.1.1 can start at any time. It inserts rows without `meta`, and changes `error` alone.
//! So a commit writes both forms, and a store decides only by the marks, as long as that release may use its tables.

use serde::ser::{Serialize, SerializeMap, Serializer};
use umbel_durable::__private::Meta;
use umbel_durable::store::Mail;

/// Expands to the condition for postponed mail. The statements of 0.1.1 need it in the index `umbel_mail_retry`.
macro_rules! is_postponed {
    (postgres) => {
        "error LIKE 'postponed for %'"
    };
    (sqlite) => {
        "instr(error, 'postponed for ') = 1"
    };
}
pub(crate) use is_postponed;

/// The value of the column `meta`: a JSON object with the facts that apply. A row without any has NULL.
pub(crate) struct MetaColumn(Meta);

impl MetaColumn {
    pub(crate) fn of(mail: &Mail) -> Option<Self> {
        let meta = Meta::of(&mail.message, mail.error.as_deref());
        (meta != Meta::default()).then_some(Self(meta))
    }
}

impl Serialize for MetaColumn {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        if let Some(trace) = &self.0.trace {
            map.serialize_entry("traceparent", &format_args!("{trace}"))?;
            if !trace.state().is_empty() {
                map.serialize_entry("tracestate", trace.state())?;
            }
        }
        if self.0.is_buffered {
            map.serialize_entry("buffered", &true)?;
        }
        if self.0.is_postponed {
            map.serialize_entry("postponed", &true)?;
        }
        if self.0.crashes > 0 {
            map.serialize_entry("crashes", &self.0.crashes)?;
        }
        map.end()
    }
}

/// Returns the number of crashes that an error has as its mark.
pub(crate) fn crashes(error: Option<&str>) -> u8 {
    Meta::of("", error).crashes
}
