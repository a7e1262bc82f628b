//! The mark of an encoded value of which serde buffers a part. It is a space at the end, which readers of JSON skip.
//!
//! States are stored with it. Mail has [`Meta::is_buffered`](crate::store::Meta::is_buffered) instead.

const MARK: char = ' ';

pub(crate) fn is_marked(json: &str) -> bool {
    json.ends_with(MARK)
}

pub(crate) fn unmarked(json: &str) -> &str {
    json.trim_end_matches(MARK)
}

pub(crate) fn marked_if<T: AsRef<str> + From<String>>(json: T, condition: bool) -> T {
    if condition { format!("{}{MARK}", unmarked(json.as_ref())).into() } else { json }
}
