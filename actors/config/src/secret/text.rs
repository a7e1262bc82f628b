//! Decoding of text files from any operating system.

/// Decodes UTF-8, and UTF-16 that begins with a byte-order mark. The lines of the result end in
/// `\n` or `\r\n`.
///
/// # Errors
/// Returns a text that names another encoding. It repeats nothing of the file.
pub fn decode_text(bytes: &[u8]) -> Result<String, String> {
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
    use super::decode_text;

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
            let why = decode_text(bytes).unwrap_err();
            assert!(why.contains(expected) && why.ends_with("save it as UTF-8"), "{why}");
        }
        assert_eq!(decode_text(b"").as_deref(), Ok(""));
    }
}
