//! The shortening of texts, and the matching of names.

/// Returns the two ends of a text that is longer than `max` bytes.
pub(crate) fn ends(text: &str, max: usize) -> Option<(&str, &str)> {
    (text.len() > max).then(|| {
        (
            &text[..text.floor_char_boundary(max / 2)],
            &text[text.ceil_char_boundary(text.len() - max / 2)..],
        )
    })
}

/// Leaves out the middle of a text that is longer than `max` bytes.
pub(crate) fn clip(text: &str, max: usize) -> String {
    ends(text, max).map_or_else(|| text.into(), |(head, tail)| format!("{head} [left out] {tail}"))
}

/// Returns whether a name matches a pattern, in which `*` stands for any text.
pub(crate) fn matches(pattern: &str, name: &str) -> bool {
    let Some((first, others)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = others.rsplit_once('*').unwrap_or(("", others));
    let rest = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    rest.and_then(|rest| {
        middle.split('*').try_fold(rest, |rest, part| Some(rest.split_once(part)?.1))
    })
    .is_some()
}
