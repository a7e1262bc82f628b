//! The bounds of all that is stored.

use std::sync::Arc;
use std::time::Duration;

/// Time for the comparison of a store with that of the holders, which may all be down.
pub(crate) const COMPARE_WITHIN: Duration = Duration::from_secs(1);

/// Maximum length of a key, an id and the name of a reminder.
pub const KEY_BYTES_MAX: usize = 256;

/// Maximum length of an id with its salts. An entry of PostgreSQL's index holds it beside the kind and the key.
const SALTED_ID_BYTES_MAX: usize = 1024;

/// The number of hexadecimal digits of the salt in a turn's id. A slash precedes them.
const SALT_DIGITS: usize = 16;

/// Maximum length of a state, a message, an answer and an event, as JSON: 1 MiB.
pub const VALUE_BYTES_MAX: usize = 1 << 20;

/// The length from which a state is reported: 128 KiB.
pub(crate) const LARGE_STATE_BYTES: usize = VALUE_BYTES_MAX / 8;

/// Maximum number of the messages, reminders and events of one turn.
pub const TURN_ITEMS_MAX: usize = 1000;

/// Maximum length of the messages, reminders and events of one turn together: 16 MiB.
pub const TURN_BYTES_MAX: usize = 16 << 20;

/// The time in which a request must be answered, unless its caller sets another. It outlasts a failover.
pub const REQUEST_DEADLINE: Duration = Duration::from_secs(30);

/// Maximum nesting of the arrays and objects of a value.
pub(crate) const DEPTH_MAX: usize = 120;

pub(crate) const KIND_BYTES_MAX: usize = 100;

/// Maximum length of the reason of a failure.
const REASON_BYTES_MAX: usize = 2000;

/// The last time that is stored: the end of the year 9999.
const TIME_MAX: i64 = 253_402_300_799_000;

/// Checks a key or a name.
pub(crate) fn name(what: &str, text: &str) -> Result<Arc<str>, String> {
    bounded(what, text, KEY_BYTES_MAX)
}

/// Checks a caller's id. Each turn that has passed its own id on may have added a salt, which does not count.
pub(crate) fn id(text: &str) -> Result<Arc<str>, String> {
    let is_salt =
        |part: &&str| part.bytes().take_while(u8::is_ascii_hexdigit).count() >= SALT_DIGITS;
    let salts = text.split('/').skip(1).filter(is_salt).count();
    bounded("id", text, SALTED_ID_BYTES_MAX.min(KEY_BYTES_MAX + salts * (1 + SALT_DIGITS)))
}

fn bounded(what: &str, text: &str, bytes_max: usize) -> Result<Arc<str>, String> {
    match text.len() {
        0 => Err(format!("the {what} is empty")),
        bytes if bytes > bytes_max => {
            Err(format!("the {what} has {bytes} bytes, and may have {bytes_max}"))
        }
        _ if text.contains('\0') => Err(format!("the {what} contains the character NUL")),
        _ => Ok(text.into()),
    }
}

/// Returns the reason of a failure in a form that any database stores.
#[must_use]
pub(crate) fn reason(why: &str) -> String {
    let kept = &why[..why.floor_char_boundary(REASON_BYTES_MAX)];
    kept.replace('\0', "\\0") + if kept.len() < why.len() { "…" } else { "" }
}

/// Returns a duration, or a time since 1970, in whole milliseconds.
pub(crate) fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).map_or(TIME_MAX, |it| it.min(TIME_MAX))
}

/// Returns a stored time as the time since 1970.
pub(crate) fn duration(millis: i64) -> Duration {
    Duration::from_millis(millis.clamp(0, TIME_MAX).unsigned_abs())
}
