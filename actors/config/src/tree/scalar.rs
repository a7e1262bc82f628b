//! Interpretation of words without quotes.

/// Parses a boolean: `true`, `yes`, `on`, `1` and their opposites, in upper or lower case.
pub(super) fn boolean(word: &str) -> Option<bool> {
    match word.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Parses an integer, optionally with `_` between the digits and a prefix `0x`, `0o` or `0b`. A
/// leading zero is rejected, because some formats treat such a number as octal.
pub(super) fn integer(word: &str) -> Option<i128> {
    let (is_negative, digits) = match word.as_bytes().first()? {
        b'-' => (true, &word[1..]),
        b'+' => (false, &word[1..]),
        _ => (false, word),
    };
    let (radix, digits) = match digits.get(..2) {
        Some("0x") => (16, &digits[2..]),
        Some("0o") => (8, &digits[2..]),
        Some("0b") => (2, &digits[2..]),
        Some(start) if start.starts_with('0') => return None,
        _ => (10, digits),
    };
    let is_spaced = digits.split('_').all(|group| !group.is_empty());
    let all_digits = digits.chars().all(|letter| letter == '_' || letter.is_digit(radix));
    let number = (is_spaced && all_digits).then(|| digits.replace('_', ""))?;
    let number = i128::from_str_radix(&number, radix).ok()?;
    Some(if is_negative { -number } else { number })
}

/// Parses a number with or without a fraction, `inf` and `nan`, in the syntax of TOML and YAML.
pub(super) fn float(word: &str) -> Option<f64> {
    if let Some(number) = integer(word) {
        return Some(number as f64);
    }
    let unsigned = word.strip_prefix(['+', '-']).unwrap_or(word);
    let number = match unsigned {
        "inf" | ".inf" | ".Inf" | ".INF" => f64::INFINITY,
        "nan" | ".nan" | ".NaN" | ".NAN" => f64::NAN,
        // Rust accepts more words for infinity.
        _ if unsigned.bytes().all(|byte| byte.is_ascii_digit()) => return None,
        _ if unsigned.starts_with(|first: char| first == '.' || first.is_ascii_digit()) => {
            unsigned.parse().ok()?
        }
        _ => return None,
    };
    Some(if word.starts_with('-') { -number } else { number })
}

/// The type of a word if any type is accepted.
pub(super) enum Guess {
    Bool,
    Integer,
    Float,
    Text,
}

/// Guesses the type of a word like YAML 1.2. Infinity is treated as a text, because most types that
/// accept any value represent JSON, which has no infinity.
pub(super) fn guess(word: &str) -> Guess {
    if matches!(word, "true" | "True" | "TRUE" | "false" | "False" | "FALSE") {
        return Guess::Bool;
    }
    let fits = |number: &i128| u64::try_from(*number).is_ok() || i64::try_from(*number).is_ok();
    match integer(word) {
        Some(number) if fits(&number) && !word.contains('_') => Guess::Integer,
        Some(_) => Guess::Text,
        None if float(word).is_some_and(f64::is_finite) => Guess::Float,
        None => Guess::Text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_read_as_the_requested_type() {
        for (word, number) in [("0", 0), ("-7", -7), ("+5", 5), ("1_000", 1000), ("0x1F", 31)] {
            assert_eq!(integer(word), Some(number), "{word}");
        }
        for word in ["", "-", "007", "0x", "1__0", "_1", "1.0", "1e3", "é", "0é", "--1", "+-1"] {
            assert_eq!(integer(word), None, "{word}");
        }
        assert_eq!(
            (float("-.5"), float("1e3"), float("-inf")),
            (Some(-0.5), Some(1000.0), Some(f64::NEG_INFINITY))
        );
        for word in ["", "infinity", "007", "1,5", "-", "NaN"] {
            assert!(float(word).is_none(), "{word}");
        }
        assert_eq!((boolean("Yes"), boolean("off"), boolean("y")), (Some(true), Some(false), None));
    }

    #[test]
    fn if_any_type_is_accepted_a_name_stays_a_text() {
        for word in ["007", "1_000", "nan", "inf", "yes", "", "2026-01-01", "340282366920938463463"]
        {
            assert!(matches!(guess(word), Guess::Text), "{word}");
        }
        assert!(matches!(guess("1.50"), Guess::Float));
        assert!(matches!(guess("0"), Guess::Integer));
    }
}
