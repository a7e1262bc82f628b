//! Splits a script of PostgreSQL. The server would run several statements of one request in a transaction.

/// A statement of a migration that runs outside a transaction.
#[derive(Debug)]
pub(super) struct Statement<'a> {
    pub(super) sql: &'a str,
    /// The index that it creates concurrently.
    pub(super) index: Option<Index<'a>>,
}

/// The names of an index and its table, as the script spells them.
#[derive(Debug)]
pub(super) struct Index<'a> {
    pub(super) name: &'a str,
    pub(super) table: String,
}

/// Returns the statements of a script, or the rule that one of them breaks.
pub(super) fn split(script: &str) -> Result<Vec<Statement<'_>>, &'static str> {
    let mut statements = Vec::new();
    let mut tokens: Vec<&str> = Vec::new();
    let mut start = 0;
    let mut end = 0;
    // A semicolon does not end a statement within parentheses, or within the body of a function.
    let mut depth = 0_usize;
    while end < script.len() {
        let rest = &script[end..];
        let token = &rest[..token_bytes(rest).ok_or("has a quote or a comment without an end")?];
        end += token.len();
        let follows = |word: &str| tokens.last().is_some_and(|it| it.eq_ignore_ascii_case(word));
        match &*token.to_ascii_uppercase() {
            // A keyword is a name here.
            "CASE" | "END" if follows(".") || follows("AS") => {}
            "ATOMIC" if follows("BEGIN") => depth += 1,
            "(" | "CASE" => depth += 1,
            ")" | "END" => depth = depth.saturating_sub(1),
            _ => {}
        }
        let is_last = token == ";" && depth == 0;
        let is_comment = token.starts_with("--") || token.starts_with("/*");
        if !is_last && !is_comment && !token.trim_ascii().is_empty() {
            tokens.push(token);
        }
        if is_last || end == script.len() {
            if !tokens.is_empty() {
                statements.push(statement(&script[start..end], &tokens)?);
            }
            tokens.clear();
            start = end;
        }
    }
    Ok(statements)
}

fn statement<'a>(sql: &'a str, tokens: &[&'a str]) -> Result<Statement<'a>, &'static str> {
    if after(tokens, "BEGIN").or(after(tokens, "START")).is_some() {
        return Err("must not begin a transaction; move that part into a migration of its own");
    }
    let unique = after(tokens, "CREATE UNIQUE INDEX CONCURRENTLY");
    let Some(rest) = after(tokens, "CREATE INDEX CONCURRENTLY").or(unique) else {
        return Ok(Statement { sql, index: None });
    };
    let Some([name, _on, rest @ ..]) = after(rest, "IF NOT EXISTS") else {
        return Err("may run again, so write CREATE INDEX CONCURRENTLY IF NOT EXISTS with a name");
    };
    let table = after(rest, "ONLY").unwrap_or(rest).iter().copied();
    let table = table.take_while(|it| !["(", "*", "USING"].contains(&&*it.to_ascii_uppercase()));
    Ok(Statement { sql, index: Some(Index { name, table: table.collect() }) })
}

/// Returns the remaining tokens if they begin with these words.
fn after<'a, 'b>(tokens: &'b [&'a str], words: &str) -> Option<&'b [&'a str]> {
    words.split(' ').try_fold(tokens, |tokens, word| {
        let (first, rest) = tokens.split_first()?;
        first.eq_ignore_ascii_case(word).then_some(rest)
    })
}

/// Returns the length of the first token, comment or space, or `None` if it has no end.
fn token_bytes(text: &str) -> Option<usize> {
    let in_name = |it: char| it.is_ascii_alphanumeric() || it == '_' || !it.is_ascii();
    match text.as_bytes() {
        [b'-', b'-', ..] => Some(text.find(['\n', '\r']).unwrap_or(text.len())),
        bytes @ [b'/', b'*', ..] => comment_bytes(bytes),
        bytes @ ([b'\'' | b'"', ..] | [b'e' | b'E', b'\'', ..]) => quoted_bytes(bytes),
        [b'$', ..] => match text[1..].trim_start_matches(in_name).strip_prefix('$') {
            Some(body) => {
                let tag = &text[..text.len() - body.len()];
                Some(body.find(tag)? + 2 * tag.len())
            }
            None => Some(1),
        },
        _ => Some(text.find(|it| !in_name(it) && it != '$').unwrap_or(text.len()).max(1)),
    }
}

/// Returns the length of a comment, which may contain others.
fn comment_bytes(text: &[u8]) -> Option<usize> {
    let mut depth = 1;
    let mut at = 2;
    while depth > 0 {
        (depth, at) = match text.get(at..at + 2)? {
            b"/*" => (depth + 1, at + 2),
            b"*/" => (depth - 1, at + 2),
            _ => (depth, at + 1),
        };
    }
    Some(at)
}

/// Returns the length of a string or a quoted name. A backslash escapes only in the form `E'..'`.
fn quoted_bytes(text: &[u8]) -> Option<usize> {
    let has_escapes = text[0].is_ascii_alphabetic();
    let mut at = 1 + usize::from(has_escapes);
    let quote = text[at - 1];
    loop {
        let byte = *text.get(at)?;
        if byte == quote && text.get(at + 1) != Some(&quote) {
            return Some(at + 1);
        }
        at += if byte == quote || (has_escapes && byte == b'\\') { 2 } else { 1 };
    }
}
