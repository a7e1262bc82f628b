/// Removes the value from an error text of serde. The value may be a secret in the wrong place,
/// such as a password where a table is expected. The result still names the type of the value, and
/// what was expected.
///
/// ```
/// use umbel_config::secret::without_value;
///
/// let why = serde_json::from_str::<u8>("\"open sesame\"").unwrap_err().to_string();
/// assert_eq!(why, "invalid type: string \"open sesame\", expected u8 at line 1 column 13");
/// assert_eq!(without_value(&why), "invalid type: string, expected u8 at line 1 column 13");
/// ```
#[must_use]
pub fn without_value(why: &str) -> String {
    let begin = ["invalid type: ", "invalid value: "];
    let Some(begin) = begin.iter().filter_map(|begin| Some(why.find(begin)? + begin.len())).min()
    else {
        return why.to_owned();
    };
    let (before, rest) = why.split_at(begin);
    // Search from the end, because the value may contain these words, too.
    let expected = rest.rfind(", expected ").unwrap_or(rest.len());
    let (complaint, expected) = rest.split_at(expected);
    let kind = complaint.find(['`', '"', '\'']).map_or(complaint, |value| &complaint[..value]);
    format!("{before}{}{expected}", kind.trim_end())
}

/// Returns an unknown key for an error, or `…` unless it looks like a name. A lost quote or line break
/// can turn a secret into a key.
///
/// ```
/// use umbel_config::secret::if_name;
///
/// assert_eq!(if_name("http2_listn"), "http2_listn");
/// assert_eq!(if_name("9f86d081884c7d65"), "…");
/// assert_eq!(if_name("token:sesame"), "…");
/// ```
#[must_use]
pub fn if_name(key: &str) -> &str {
    let digits = key.chars().filter(char::is_ascii_digit).count();
    let is_syntax = |it: char| it.is_ascii_punctuation() && !"_-.".contains(it);
    if key.len() <= 31 && digits <= 1 && !key.contains(is_syntax) { key } else { "…" }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::without_value;

    #[test]
    fn an_error_without_a_value_is_unchanged() {
        for why in [
            "unknown field `a`, expected `b`",
            "invalid type: map, expected a duration as text, such as \"30s\"",
            "a.b: invalid type: sequence, expected a table",
            "",
        ] {
            assert_eq!(without_value(why), why);
        }
    }

    #[test]
    fn only_the_type_of_the_value_remains() {
        for (why, left) in [
            (
                "invalid type: integer `10`, expected a text",
                "invalid type: integer, expected a text",
            ),
            ("a: invalid type: string \"x\", expected y", "a: invalid type: string, expected y"),
            ("invalid value: string \"x\"", "invalid value: string"),
        ] {
            assert_eq!(without_value(why), left);
        }
    }

    proptest! {
        #[test]
        fn no_part_of_the_value_remains(value in ".*", kind in "invalid (type|value): ") {
            // A marker that does not occur in the error texts, to search for.
            let value = format!("{value}\u{2603}{kind}, expected {value}\u{2603}");
            let why = format!("a.b: {kind}string {value:?}, expected a table");
            prop_assert_eq!(without_value(&why), format!("a.b: {kind}string, expected a table"));
        }
    }
}
