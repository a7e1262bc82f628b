//! Hashes of values in the named form. The order of parts does not count, because equal hash sets differ in it.

use crate::hash::{mixed, place};
use crate::input::Input;
use crate::token::Token;

/// Returns a hash of the whole value.
pub(super) fn of(mut input: Input<'_>) -> Option<u64> {
    read(&mut input, &mut |_, _| ())
}

/// Returns a hash of the values of all fields with this name.
pub(super) fn of_field(mut input: Input<'_>, name: &str) -> Option<u64> {
    let mut sum = 0_u64;
    read(&mut input, &mut |field, value| {
        if field == name {
            sum = sum.wrapping_add(value);
        }
    })?;
    Some(sum)
}

/// Reads a value and returns its hash. `on_field` gets the name and the hash of each field in it.
///
/// This process has encoded the value, so its depth is bounded.
pub(super) fn read(input: &mut Input<'_>, on_field: &mut dyn FnMut(&str, u64)) -> Option<u64> {
    let start = input.rest();
    let token = Token::read(input).ok()?;
    let mut hash = place(&start[..start.len() - input.remaining()]);
    let parts = match token {
        Token::Some => 1,
        Token::Sequence(len) | Token::Map(len) => len,
        _ => 0,
    };
    for _ in 0..parts {
        let mut ahead = Input::new(input.rest(), *input.limits());
        let mut part = read(input, on_field)?;
        if let Token::Map(_) = token {
            let value = read(input, on_field)?;
            if let Ok(Token::Text(name)) = Token::read(&mut ahead) {
                on_field(name, value);
            }
            part ^= mixed(value);
        }
        hash = hash.wrapping_add(mixed(part));
    }
    Some(mixed(hash))
}
