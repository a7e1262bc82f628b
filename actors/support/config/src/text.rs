//! Decoding of text files from any operating system.

use std::io::{self, Read};
use std::path::Path;

/// The maximum size of a configuration file in bytes.
pub const CONFIG_BYTES_MAX: u64 = 1 << 20;

/// Reads a text file with at most [`CONFIG_BYTES_MAX`] bytes, in UTF-8 or, with a byte-order mark,
/// in UTF-16.
///
/// # Errors
/// Returns an error if the file cannot be read, is too large, or has another encoding, which the
/// error names.
pub fn read(file: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    std::fs::File::open(file)?.take(CONFIG_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > CONFIG_BYTES_MAX {
        let why = format!("it has more than {CONFIG_BYTES_MAX} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    decode(&bytes).map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))
}

/// Decodes UTF-8, and UTF-16 that begins with a byte-order mark. The lines of the result end in
/// `\n` or `\r\n`.
fn decode(bytes: &[u8]) -> Result<String, String> {
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            return Err("it is UTF-32; save it as UTF-8".into());
        }
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        [0xef, 0xbb, 0xbf, rest @ ..] => utf8(rest)?,
        [0, _, ..] | [_, 0, ..] => {
            return Err("it looks like UTF-16 without a byte-order mark; save it as UTF-8".into());
        }
        _ => utf8(bytes)?,
    };
    // Old Macs used a single `\r` as the line ending.
    Ok(if text.contains('\n') { text } else { text.replace('\r', "\n") })
}

/// Returns a hint if a syntax error at `line` was probably caused by invisible characters, or by
/// the fence of a Markdown code block.
pub(crate) fn cause(text: &str, line: usize) -> &'static str {
    // Parsers detect some errors only on the next line.
    let near = text.lines().skip(line.saturating_sub(2)).take(2).collect::<Vec<_>>();
    let is_hidden = |letter: char| matches!(letter, '\u{a0}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202f}' | '\u{3000}' | '\u{feff}');
    if near.iter().any(|line| line.trim_start().starts_with("```")) {
        return " (remove the lines with ``` from Markdown)";
    }
    if near.iter().any(|line| line.contains(is_hidden)) {
        return " (the line has a no-break space or another invisible character: type it again)";
    }
    ""
}

fn utf8(bytes: &[u8]) -> Result<String, String> {
    std::str::from_utf8(bytes).map(str::to_owned).map_err(|why| {
        let line = 1 + bytes[..why.valid_up_to()].iter().filter(|byte| **byte == b'\n').count();
        format!(
            "line {line} is not UTF-8 but some other encoding, such as Windows-1252; save it as UTF-8"
        )
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
    match text {
        Ok(text) if rest.is_empty() && !text.is_empty() => Ok(text),
        _ => Err("it is truncated or damaged UTF-16; save it as UTF-8".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::{cause, decode};

    #[test]
    fn the_error_for_an_unsupported_encoding_names_it() {
        for (bytes, expected) in [
            (&b"a = 'x'\nb = '\xe9'"[..], "line 2 is not UTF-8"),
            (b"a\0=\0", "UTF-16 without"),
            (b"\0a\0=", "UTF-16 without"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
            (b"\xff\xfea\0b", "truncated"),
            (b"\xff\xfe", "truncated"),
            (b"\xfe\xff\xd8\0", "damaged"),
        ] {
            let why = decode(bytes).unwrap_err();
            assert!(why.contains(expected) && why.ends_with("save it as UTF-8"), "{why}");
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn a_syntax_error_with_an_invisible_cause_names_the_cause() {
        assert!(cause("a = 1\nb\u{a0}= 2\n", 2).contains("no-break space"));
        assert!(cause("a:\u{a0}1\nb: 2\n", 2).contains("no-break space"));
        assert!(cause("```toml\na = 1\n```\n", 1).contains("Markdown"));
        assert_eq!(cause("a = \nb = 2", 1), "");
    }
}
