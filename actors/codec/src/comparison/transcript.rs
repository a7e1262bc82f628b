//! The tokens of the named form as a text that a comparison can take apart and edit.
//!
//! It is JSON with three additions, so that it loses nothing. A signed integer has a sign, and an `f32` has a
//! suffix. Any other value that JSON lacks is `#` and its tokens in hexadecimal.

use std::fmt::Write;

use super::Node;
use crate::Limits;
use crate::hash::{mixed, place};
use crate::input::Input;
use crate::output::Output;
use crate::token::{Token, tag};

/// The suffix of an `f32`.
pub(super) const F32: char = 'f';

/// The length from which a list of bytes is one value. A tree takes 80 bytes for each value.
const LONG_LIST: usize = 1024;

/// Returns the transcript of a value that this process has encoded, so its depth is bounded.
pub(crate) fn of(mut input: Input<'_>) -> Option<String> {
    let mut text = String::new();
    read(&mut input, &mut text)?;
    Some(text)
}

/// Returns whether two values differ at most in the order of their tokens, as hash maps do. They need no transcripts.
pub(crate) fn has_same_tokens(one: &[u8], other: &[u8]) -> bool {
    one == other || (one.len() == other.len() && sum(one).is_some_and(|it| Some(it) == sum(other)))
}

/// Returns the sum of the hashes of all tokens.
fn sum(tokens: &[u8]) -> Option<u64> {
    let mut input = Input::new(tokens, Limits::default());
    let mut sum = 0_u64;
    while input.remaining() > 0 {
        let start = input.rest();
        Token::read(&mut input).ok()?;
        sum = sum.wrapping_add(mixed(place(&start[..start.len() - input.remaining()])));
    }
    Some(sum)
}

/// Appends the tokens of a transcript.
pub(crate) fn restore(text: &str, into: &mut Vec<u8>) -> Option<()> {
    let limits = Limits::default();
    let mut output = Output::new(into, usize::MAX, &limits);
    write(&Node::parse(text), &mut output)?;
    output.keep();
    Some(())
}

fn read(input: &mut Input<'_>, text: &mut String) -> Option<()> {
    let mut ahead = Input::new(input.rest(), Limits::default());
    let (len, is_map) = match Token::read(&mut ahead).ok()? {
        Token::Sequence(len) if len < LONG_LIST || !are_bytes(ahead, len) => (len, false),
        Token::Map(len) => (len, true),
        _ => return read_whole(input, text),
    };
    Token::read(input).ok()?;
    text.push(if is_map { '{' } else { '[' });
    for index in 0..len {
        if index > 0 {
            text.push(',');
        }
        if is_map {
            read_whole(input, text)?;
            text.push(':');
        }
        read(input, text)?;
    }
    text.push(if is_map { '}' } else { ']' });
    Some(())
}

fn are_bytes(mut input: Input<'_>, len: usize) -> bool {
    (0..len).all(|_| matches!(Token::read(&mut input), Ok(Token::Unsigned(0..=255))))
}

/// Reads a value as one word.
fn read_whole(input: &mut Input<'_>, text: &mut String) -> Option<()> {
    let start = input.rest();
    let written = match Token::read(input).ok()? {
        Token::Null => write!(text, "null"),
        Token::Bool(it) => write!(text, "{it}"),
        Token::Unsigned(it) => write!(text, "{it}"),
        Token::Signed(it) => write!(text, "{it:+}"),
        Token::F32(it) if it.is_finite() => write!(text, "{:?}{F32}", f64::from(it)),
        Token::F64(it) if it.is_finite() => write!(text, "{it:?}"),
        Token::Text(it) => write!(text, "\"{}\"", it.replace('\\', r"\\").replace('"', "\\\"")),
        other => {
            skip_parts(other, input)?;
            write!(text, "#{}", hex::encode(&start[..start.len() - input.remaining()]))
        }
    };
    written.ok()
}

fn skip_parts(of: Token<'_>, input: &mut Input<'_>) -> Option<()> {
    let parts = match of {
        Token::Some => 1,
        Token::Sequence(len) => len,
        Token::Map(len) => 2 * len,
        _ => 0,
    };
    (0..parts).try_for_each(|_| skip_parts(Token::read(input).ok()?, input))
}

fn write(node: &Node<'_>, output: &mut Output<'_>) -> Option<()> {
    if !node.is_object() && !node.is_list() {
        return write_word(node.text, output);
    }
    output.token(if node.is_object() { tag::MAP } else { tag::SEQUENCE }, node.parts.len()).ok()?;
    for part in &node.parts {
        if node.is_object() {
            write_word(part.name, output)?;
        }
        write(part, output)?;
    }
    Some(())
}

fn write_word(word: &str, output: &mut Output<'_>) -> Option<()> {
    let written = match word.split_at_checked(1)? {
        ("#", digits) => hex::decode(digits).ok()?.iter().try_for_each(|byte| output.write(byte)),
        ("\"", rest) => output
            .token(tag::TEXT, rest.strip_suffix('"')?.replace("\\\"", "\"").replace(r"\\", "\\")),
        ("n", _) => output.token(tag::NULL, ()),
        ("t" | "f", _) => output.token(tag::BOOL, word == "true"),
        _ if word.ends_with(F32) => {
            output.token(tag::F32, word.strip_suffix(F32)?.parse::<f32>().ok()?)
        }
        _ if word.contains(['.', 'e']) => output.token(tag::F64, word.parse::<f64>().ok()?),
        ("+" | "-", _) => output.token(tag::SIGNED, word.parse::<i128>().ok()?),
        _ => output.token(tag::UNSIGNED, word.parse::<u128>().ok()?),
    };
    written.ok()
}
