//! Traces that span actors and nodes.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// Maximum length of a [`tracestate`](TraceContext::state), in bytes: the length that W3C requires
/// every participant to forward.
pub const TRACE_STATE_BYTES_MAX: usize = 512;

/// Maximum number of members in a `tracestate`, as W3C defines it.
const STATE_MEMBERS_MAX: usize = 32;

/// Length in bytes above which a member is removed first if a `tracestate` is too long, as W3C
/// recommends.
const LONG_MEMBER_BYTES: usize = 128;

/// The flags that W3C defines: sampled, and random trace id.
const FLAGS: u8 = 0b11;
const SAMPLED: u8 = 0b01;

/// The trace that an operation belongs to and the span that caused it: a validated `traceparent`
/// and `tracestate` of [W3C Trace Context](https://www.w3.org/TR/trace-context-2/).
///
/// ```
/// # use umbel::actors::TraceContext;
/// let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
/// let context: TraceContext = parent.parse()?;
/// assert!(context.is_sampled());
/// assert_eq!(context.to_string(), parent);
/// # Ok::<(), umbel::actors::TraceContextError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TraceContext {
    trace: u128,
    span: u64,
    flags: u8,
    state: Option<Arc<str>>,
}

/// The reason why a trace context is invalid. According to W3C, a receiver then continues without
/// it.
#[derive(Clone, Copy, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TraceContextError {
    /// The text is not of the form `00-{32 digits}-{16 digits}-{2 digits}` with lower-case
    /// hexadecimal digits.
    #[error("not of the form 00-<trace id>-<span id>-<flags>, in lower-case hexadecimal digits")]
    Form,
    /// The version is `ff`, which W3C forbids.
    #[error("the version ff is invalid")]
    Version,
    /// The id of the trace or of the span is zero.
    #[error("the id of the trace or of the span is zero")]
    Zero,
    /// The `tracestate` is not a list of at most 32 `key=value` members as W3C defines it.
    #[error("the tracestate is not a list of at most 32 key=value members")]
    State,
}

impl TraceContext {
    /// Creates a context from its ids and flags. Only the flags that W3C defines are kept (1:
    /// sampled, 2: random trace id).
    ///
    /// # Errors
    /// Returns [`TraceContextError::Zero`] if an id is zero.
    pub fn new(trace: u128, span: u64, flags: u8) -> Result<Self, TraceContextError> {
        if trace == 0 || span == 0 {
            return Err(TraceContextError::Zero);
        }
        Ok(Self { trace, span, flags: flags & FLAGS, state: None })
    }

    /// Returns the context with a `tracestate`, which may be empty.
    ///
    /// If it is longer than [`TRACE_STATE_BYTES_MAX`], whole members are removed from the end:
    /// first those of more than 128 bytes, then others.
    ///
    /// # Errors
    /// Returns [`TraceContextError::State`] if the text is not a valid `tracestate`.
    pub fn with_state(mut self, state: &str) -> Result<Self, TraceContextError> {
        let members = members(state).ok_or(TraceContextError::State)?;
        let state = match state.len() {
            0..=TRACE_STATE_BYTES_MAX => state.into(),
            _ => shortened(members),
        };
        self.state = (!state.is_empty()).then(|| state.into());
        Ok(self)
    }

    /// Returns the id of the trace.
    #[must_use]
    pub fn trace(&self) -> u128 {
        self.trace
    }

    /// Returns the id of the span that caused this operation: the parent of its spans.
    #[must_use]
    pub fn span(&self) -> u64 {
        self.span
    }

    /// Returns the flags that W3C defines.
    #[must_use]
    pub fn flags(&self) -> u8 {
        self.flags
    }

    /// Returns whether the caller may have recorded its span.
    #[must_use]
    pub fn is_sampled(&self) -> bool {
        self.flags & SAMPLED != 0
    }

    /// Returns the `tracestate`, or an empty string if there is none.
    #[must_use]
    pub fn state(&self) -> &str {
        self.state.as_deref().unwrap_or_default()
    }

    /// Appends the binary form: at most 25 bytes and a state of [`TRACE_STATE_BYTES_MAX`]. For
    /// cluster crates.
    pub fn write(&self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.trace.to_be_bytes());
        into.extend_from_slice(&self.span.to_be_bytes());
        into.push(self.flags);
        into.extend_from_slice(self.state().as_bytes());
    }

    /// Reads the binary form that [`TraceContext::write`] writes. An invalid state is ignored, as
    /// W3C requires.
    ///
    /// # Errors
    /// Returns a [`TraceContextError`] if the ids are invalid or missing.
    pub fn read(bytes: &[u8]) -> Result<Self, TraceContextError> {
        let (trace, rest) = bytes.split_first_chunk().ok_or(TraceContextError::Form)?;
        let (span, rest) = rest.split_first_chunk().ok_or(TraceContextError::Form)?;
        let (flags, state) = rest.split_first().ok_or(TraceContextError::Form)?;
        let (trace, span) = (u128::from_be_bytes(*trace), u64::from_be_bytes(*span));
        let context = Self::new(trace, span, *flags)?;
        let state = std::str::from_utf8(state).unwrap_or_default();
        Ok(context.clone().with_state(state).unwrap_or(context))
    }
}

impl FromStr for TraceContext {
    type Err = TraceContextError;

    /// Parses a `traceparent`. If its version is higher, text after the known part is ignored.
    fn from_str(text: &str) -> Result<Self, TraceContextError> {
        let bytes = text.as_bytes();
        let later = match bytes.first_chunk() {
            Some(b"00") => false,
            Some(b"ff") => return Err(TraceContextError::Version),
            Some(_) => true,
            None => return Err(TraceContextError::Form),
        };
        let is_whole = bytes.len() == 55 || later && bytes.get(55) == Some(&b'-');
        let dashes = [2, 35, 52].iter().all(|at| bytes.get(*at) == Some(&b'-'));
        if !is_whole || !dashes {
            return Err(TraceContextError::Form);
        }
        let number = |from, to| hexadecimal(&bytes[from..to]);
        number(0, 2)?;
        let (trace, span, flags) = (number(3, 35)?, number(36, 52)?, number(53, 55)?);
        Self::new(trace, span as u64, flags as u8)
    }
}

impl fmt::Display for TraceContext {
    /// Formats the context as a `traceparent`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{:032x}-{:016x}-{:02x}", self.trace, self.span, self.flags)
    }
}

fn hexadecimal(digits: &[u8]) -> Result<u128, TraceContextError> {
    digits.iter().try_fold(0, |number, digit| {
        let value = match digit {
            b'0'..=b'9' => digit - b'0',
            b'a'..=b'f' => digit - b'a' + 10,
            _ => return Err(TraceContextError::Form),
        };
        Ok(number << 4 | u128::from(value))
    })
}

/// Returns the members of a `tracestate`, or `None` if it is invalid.
fn members(state: &str) -> Option<Vec<&str>> {
    let members = state.split(',').map(|member| member.trim_matches([' ', '\t']));
    let members = members.filter(|member| !member.is_empty()).take(STATE_MEMBERS_MAX + 1);
    let members: Vec<_> = members.collect();
    let mut keys = Vec::new();
    let are_good = members.iter().all(|member| {
        let Some((key, value)) = member.split_once('=') else { return false };
        let is_new = !keys.contains(&key);
        keys.push(key);
        is_new && is_key(key) && is_value(value)
    });
    (are_good && members.len() <= STATE_MEMBERS_MAX).then_some(members)
}

/// Removes members until the rest has at most [`TRACE_STATE_BYTES_MAX`] bytes.
fn shortened(mut members: Vec<&str>) -> String {
    let bytes = |members: &[&str]| members.iter().map(|member| member.len() + 1).sum::<usize>();
    while bytes(&members) > TRACE_STATE_BYTES_MAX + 1 {
        let last_long = members.iter().rposition(|member| member.len() > LONG_MEMBER_BYTES);
        members.remove(last_long.unwrap_or(members.len() - 1));
    }
    members.join(",")
}

fn is_key(key: &str) -> bool {
    let is_first = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    key.bytes().next().is_some_and(is_first)
        && key.len() <= 256
        && key.bytes().all(|byte| is_first(byte) || b"_-*/@".contains(&byte))
}

fn is_value(value: &str) -> bool {
    (1..=256).contains(&value.len())
        && value.bytes().all(|byte| matches!(byte, 0x20..=0x7e) && byte != b'=')
}

/// The connection between messages and a tracer. Set it with
/// [`SystemBuilder::traces`](crate::SystemBuilder::traces).
///
/// With it, one trace covers everything that a message causes. Each message carries the context
/// that is current where it is sent, on this node and to other nodes. At the receiver, the message
/// is handled in a span that continues this context. The span has the [`tracing`] target
/// `umbel::message` and the level info, or debug if the message has no trace.
///
/// Events that are published and forwarded to an actor carry the context, too. A task that reads a
/// [`Subscription`](crate::Subscription) is not part of the trace.
///
/// Default: none; no context is read, sent or stored. `umbel-telemetry` has an implementation for
/// OpenTelemetry.
pub trait Traces: Send + Sync + 'static {
    /// Returns the context of the code that runs on this thread now, usually that of
    /// [`tracing::Span::current`]. Returns `None` if it is not traced.
    fn current(&self) -> Option<TraceContext>;

    /// Makes `span` continue the trace `with`. `span` is new, and a message is about to be handled
    /// in it.
    fn go_on(&self, span: &tracing::Span, with: &TraceContext);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    #[test]
    fn a_traceparent_is_read_strictly() {
        let bad = [
            "",
            "00",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-0",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01-",
            "00-0AF7651916CD43DD8448EB211C80319C-b7ad6b7169203331-01",
            "00-0af7651916cd43dd8448eb211c80319c+b7ad6b7169203331-01",
            "00-0af7651916cd43dd8448eb211c80319 -b7ad6b7169203331-01",
            "0g-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "01-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01x",
            "00-0af7651916cd43dd8448eb211c8031é-b7ad6b7169203331-01",
        ];
        for text in bad {
            assert_eq!(text.parse::<TraceContext>(), Err(TraceContextError::Form), "{text}");
        }
        let version = PARENT.replacen("00", "ff", 1).parse::<TraceContext>();
        assert_eq!(version, Err(TraceContextError::Version));
        for zero in ["0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"] {
            let text = PARENT.replace(zero, &"0".repeat(zero.len()));
            assert_eq!(text.parse::<TraceContext>(), Err(TraceContextError::Zero));
        }
    }

    #[test]
    fn a_traceparent_of_a_later_version_is_read_up_to_the_unknown_part() {
        let later = PARENT.replacen("00", "cc", 1) + "-what-will-be";
        assert_eq!(later.parse::<TraceContext>(), PARENT.parse());
        let flags = PARENT[..53].to_owned() + "fd";
        assert_eq!(flags.parse::<TraceContext>().unwrap().flags(), 1);
    }

    #[test]
    fn a_tracestate_is_a_short_list_of_distinct_keys_with_values() {
        let context: TraceContext = PARENT.parse().unwrap();
        let long = |length| format!("a={}", "x".repeat(length));
        let many = |count| (0..count).map(|key| format!("k{key}=v,")).collect::<String>();
        let good = ["", "a=1", "rojo=00f,congo=t61 x", " a=1 ,, b@c=2\t", &long(256), &many(32)];
        let tenants = ["a@b@c=1", "a@=1", "a@long-vendor-name-x=1", "1a=1"];
        for good in good.into_iter().chain(tenants) {
            let with_state = context.clone().with_state(good);
            assert_eq!(with_state.as_ref().map(TraceContext::state), Ok(good));
        }
        let bad =
            ["a", "=1", "a=", "A=1", "a=1,a=2", "a=1=2", "a=\n1", "a=é", "_a=1", "@a=1", "a b=1"];
        for bad in bad.into_iter().chain([&*long(257), &*many(33)]) {
            let refused = context.clone().with_state(bad);
            assert_eq!(refused, Err(TraceContextError::State), "{bad}");
        }
        let two = |length| format!("{},b{}", long(length), long(256 - 3));
        assert_eq!(two(253).len(), TRACE_STATE_BYTES_MAX);
        assert_eq!(context.with_state(&two(253)).unwrap().state(), two(253));
    }

    #[test]
    fn a_tracestate_that_is_too_long_loses_whole_members_long_ones_first() {
        let context: TraceContext = PARENT.parse().unwrap();
        let state = |members: &[(char, usize)]| {
            let members =
                members.iter().map(|(key, length)| format!("{key}={}", "x".repeat(*length)));
            members.collect::<Vec<_>>().join(",")
        };
        let kept = |members: &[(char, usize)]| {
            context.clone().with_state(&state(members)).unwrap().state().to_owned()
        };
        let long = [('a', 200), ('b', 100), ('c', 200), ('d', 100)];
        assert_eq!(kept(&long), state(&[('a', 200), ('b', 100), ('d', 100)]));
        let short = [('a', 126), ('b', 126), ('c', 126), ('d', 126), ('e', 1)];
        assert_eq!(kept(&short), state(&short[..3]));
    }

    proptest! {
        #[test]
        fn a_written_context_reads_back_the_same(trace: u128, span: u64, flags: u8, state in "([a-z]=[!-+]{1,9})?") {
            let Ok(context) = TraceContext::new(trace, span, flags) else { return Ok(()) };
            let context = context.with_state(&state).unwrap();
            let mut bytes = Vec::new();
            context.write(&mut bytes);
            prop_assert_eq!(TraceContext::read(&bytes), Ok(context.clone()));
            let parsed: TraceContext = context.to_string().parse().unwrap();
            prop_assert_eq!(parsed.with_state(&state), Ok(context));
        }

        #[test]
        fn arbitrary_bytes_and_texts_give_a_context_or_an_error(bytes: Vec<u8>, text: String) {
            if let Ok(context) = TraceContext::read(&bytes) {
                prop_assert!(context.state().len() <= TRACE_STATE_BYTES_MAX);
            }
            let _ = text.parse::<TraceContext>();
        }
    }
}
