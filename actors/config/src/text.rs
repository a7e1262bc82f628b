//! Decoding of text files from any operating system.

use std::io::{self, Read};
use std::path::Path;

use crate::secret::decode_text;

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
    decode_text(&bytes).map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))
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

#[cfg(test)]
mod tests {
    use super::cause;

    #[test]
    fn a_syntax_error_with_an_invisible_cause_names_the_cause() {
        assert!(cause("a = 1\nb\u{a0}= 2\n", 2).contains("no-break space"));
        assert!(cause("a:\u{a0}1\nb: 2\n", 2).contains("no-break space"));
        assert!(cause("```toml\na = 1\n```\n", 1).contains("Markdown"));
        assert_eq!(cause("a = \nb = 2", 1), "");
    }
}
