//! The trace context of a message, as white space after its JSON.
//!
//! Every reader of JSON skips it. So earlier releases and any `Store` keep and forward it, and no table or request has
//! a field for it. Between two line feeds, each bit is a space or a tab: a version byte, then the binary context.

use std::sync::Arc;

use umbel_actors::{TraceContext, Traces};

use crate::limits::VALUE_BYTES_MAX;

const VERSION: u8 = 1;
const EDGE: char = '\n';
const BITS: [char; 2] = [' ', '\t'];

/// Adds the context of the calling code to a message, unless that would exceed its maximum length.
pub(crate) fn attach(message: &mut Arc<str>, traces: Option<&Arc<dyn Traces>>) {
    let Some(context) = traces.and_then(|it| it.current()) else { return };
    let mut bytes = vec![VERSION];
    context.write(&mut bytes);
    let length = message.len() + 8 * bytes.len() + 2;
    if length > VALUE_BYTES_MAX {
        return;
    }
    let mut text = String::with_capacity(length);
    text.push_str(message);
    text.push(EDGE);
    for byte in bytes {
        text.extend((0..8).rev().map(|bit| BITS[usize::from(byte >> bit & 1)]));
    }
    text.push(EDGE);
    *message = text.into();
}

/// Returns a message without its context.
pub(crate) fn untraced(message: &str) -> &str {
    split(message).map_or(message, |(json, _)| json)
}

/// Returns the context of a message, unless it is damaged or has another version.
pub(crate) fn context_of(message: &str) -> Option<TraceContext> {
    let byte = |bits: &[u8]| bits.iter().fold(0, |byte, bit| byte << 1 | u8::from(*bit == b'\t'));
    let bytes: Vec<u8> = split(message)?.1.as_bytes().chunks(8).map(byte).collect();
    TraceContext::read(bytes.strip_prefix(&[VERSION])?).ok()
}

fn split(message: &str) -> Option<(&str, &str)> {
    let (json, bits) = message.strip_suffix(EDGE)?.rsplit_once(EDGE)?;
    bits.chars().all(|it| BITS.contains(&it)).then_some((json, bits))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMAT_1: &str = include_str!("../tests/durable/traced-1.json");
    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    struct Fixed;

    impl Traces for Fixed {
        fn current(&self) -> Option<TraceContext> {
            PARENT.parse::<TraceContext>().unwrap().with_state("a=1").ok()
        }

        fn go_on(&self, _: &tracing::Span, _: &TraceContext) {}
    }

    fn traced(json: &str) -> Arc<str> {
        let mut message = json.into();
        attach(&mut message, Some(&(Arc::new(Fixed) as _)));
        message
    }

    #[test]
    fn a_message_of_format_1_is_written_and_read() {
        let stored: String = serde_json::from_str(FORMAT_1).unwrap();
        assert_eq!(*traced("[7] "), *stored);
        assert_eq!((untraced(&stored), context_of(&stored)), ("[7] ", Fixed.current()));
        assert_eq!(serde_json::from_str::<[u8; 1]>(&stored).unwrap(), [7]);
    }

    #[test]
    fn other_white_space_is_no_context() {
        for (text, json) in [("[\n7\n]\n", "[\n7\n]\n"), ("7\n", "7\n"), ("7\n\t \n", "7")] {
            assert_eq!((untraced(text), context_of(text)), (json, None));
        }
    }

    #[test]
    fn a_message_of_the_maximum_length_gets_no_context() {
        assert_eq!(traced(&"7".repeat(VALUE_BYTES_MAX)).len(), VALUE_BYTES_MAX);
    }
}
