//! Text from users and other programs, made safe to print.

/// Replaces control characters, and those that reorder text, by their escapes. Ends the text with
/// `…` after about `bytes_max` bytes.
#[must_use]
pub fn clean_within(text: &str, bytes_max: usize) -> String {
    let mut line = String::with_capacity(text.len().min(bytes_max));
    for character in text.chars() {
        if line.len() >= bytes_max {
            line.push('…');
            break;
        }
        match character {
            '\0'..='\x1f'
            | '\x7f'..='\u{9f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}' => line.extend(character.escape_default()),
            _ => line.push(character),
        }
    }
    line
}
