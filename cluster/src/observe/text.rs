//! The wording of numbers, lists and foreign text. All tools use it, so they agree.

pub use umbel_actors::__private::clean_within;

/// Maximum size of a name or a failure's text in an answer, without the mark for a cut.
pub const TEXT_BYTES_MAX: usize = 255;

/// Returns the beginning of a text as one line that is safe to print.
#[must_use]
pub fn clean(text: &str) -> String {
    clean_within(text, TEXT_BYTES_MAX)
}

/// Returns a name as one word of a shell's command, safe to paste.
#[must_use]
pub fn quoted(name: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._/-".contains(c);
    // Backticks delimit commands in advice. Searches are by prefix, so the beginning is enough.
    let name = name.split(['`', '\\', '…']).next().unwrap_or_default();
    match !name.is_empty() && name.chars().all(is_plain) {
        true => name.to_owned(),
        false => format!("'{}'", name.replace('\'', r"'\''")),
    }
}

/// Formats a number in groups of three digits.
#[must_use]
pub fn number(value: u64) -> String {
    match value {
        0..1000 => value.to_string(),
        _ => format!("{},{:03}", number(value / 1000), value % 1000),
    }
}

/// Formats a number with a regular noun: `1 actor`, `2 actors`.
#[must_use]
pub fn count(value: u64, noun: &str) -> String {
    format!("{} {noun}{}", number(value), if value == 1 { "" } else { "s" })
}

/// Formats a duration in one unit.
#[must_use]
pub fn span(ms: u64) -> String {
    match ms / 1000 {
        0..10 => format!("{}.{} s", ms / 1000, ms % 1000 / 100),
        seconds @ 10..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} min", seconds / 60),
        seconds @ 7200..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} d", seconds / 86_400),
    }
}

/// Formats a size in one unit.
#[must_use]
pub fn size(bytes: u64) -> String {
    match bytes {
        0 => "0".to_owned(),
        1..1000 => format!("{bytes} B"),
        1000..10_000_000 => format!("{} KB", number(bytes / 1000)),
        _ => format!("{} MB", number(bytes / 1_000_000)),
    }
}

/// Lists all names: `a, b and c`.
#[must_use]
pub fn list(names: &[&str]) -> String {
    match names {
        [] => "no node".to_owned(),
        [only] => (*only).to_owned(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

/// Lists a few names, for a title. The evidence has all of them.
pub(crate) fn some(names: &[&str]) -> String {
    match names.len() {
        0..=4 => list(names),
        all => format!("{} and {} more", names[..3].join(", "), all - 3),
    }
}

/// Removes the modules from the name of a type and of its parameters.
pub(crate) fn short_type(name: &str) -> String {
    let parts = name.split_inclusive(['<', ' ', '(']);
    clean(&parts.filter_map(|part| part.rsplit("::").next()).collect::<String>())
}

pub(crate) fn millis(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_text_becomes_one_bounded_line_without_controls() {
        assert_eq!(clean("a\n\x1b[2J\u{9b}\u{202e}ö"), r"a\n\u{1b}[2J\u{9b}\u{202e}ö");
        assert!(clean(&"\x1b".repeat(10_000_000)).len() < TEXT_BYTES_MAX + 12);
    }

    #[test]
    fn a_name_in_advice_is_one_word_for_a_shell() {
        assert_eq!(quoted("shop/orders"), "shop/orders");
        assert_eq!(quoted("a'; $(b) `c`"), r"'a'\''; $(b) '");
    }

    #[test]
    fn figures_and_types_are_short() {
        assert_eq!([number(1_002_030), span(3150), span(7_200_000)], ["1,002,030", "3.1 s", "2 h"]);
        assert_eq!(short_type("a::Pool<b::c::Job, u8>"), "Pool<Job, u8>");
    }
}
