//! The two forms of [libpq's connection strings](https://www.postgresql.org/docs/current/libpq-connect.html).
//! Each is read into a list of options.
//!
//! In a damaged text, any part may belong to the password. So no error here repeats one.

use percent_encoding::percent_decode_str;

/// The names and values of options, in order.
pub(super) type Pairs = Vec<(String, String)>;

pub(super) const ESCAPE: &str =
    "in a password, escape characters other than letters and digits, as in %2F for / and %3F for ?";

/// Reads the part of a URL after `://`.
pub(super) fn read_url(text: &str) -> Result<Pairs, String> {
    let (text, query) = text.split_once('?').unwrap_or((text, ""));
    let (authority, database) = text.split_once('/').unwrap_or((text, ""));
    let (login, addresses) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    if database.contains('@') {
        return Err(format!("it has an @ after the host; {ESCAPE}"));
    }
    // A password would be shown as a part of these names.
    let is_separator = |it: char| it.is_whitespace() || ";,@=&#".contains(it);
    if (password.is_empty() && user.contains(is_separator)) || database.contains('=') {
        return Err(
            "write it as USER:PASSWORD@HOST/DATABASE?NAME=VALUE, and escape the signs in a name, \
                    as in %40 for @"
                .into(),
        );
    }
    let user = decode(user)?;
    if user.contains(':') && password.is_empty() {
        return Err("the : between the user and the password must not be escaped".into());
    }
    let mut hosts = Vec::new();
    let mut ports = Vec::new();
    for address in addresses.split(',') {
        let separator = if address.starts_with('[') { "]:" } else { ":" };
        let (host, port) = address.split_once(separator).unzip();
        // Without a login, the "port" may be the beginning of a password.
        let is_port = |it: &str| it.parse::<u16>().is_ok() || (it.is_empty() && !login.is_empty());
        if !port.is_none_or(is_port) {
            return Err(format!(
                "a port is no number; write HOST:PORT, or HOST:PORT,HOST:PORT; {ESCAPE}"
            ));
        }
        hosts.push(decode(host.unwrap_or(address))?);
        ports.push(port.unwrap_or_default());
    }
    let mut pairs = vec![
        ("user".into(), user),
        ("password".into(), decode(password)?),
        ("host".into(), hosts.join(",")),
        ("dbname".into(), decode(database.trim_start_matches('/'))?),
    ];
    if ports.iter().any(|it| !it.is_empty()) {
        pairs.push(("port".into(), ports.join(",")));
    }
    for option in query.split('&').filter(|it| !it.is_empty()) {
        let (name, value) = option
            .split_once('=')
            .ok_or_else(|| format!("write each option after the ? as NAME=VALUE; {ESCAPE}"))?;
        // Libraries for URLs write a space as `+`. In a password it stands for itself, as in libpq.
        let value = if name == "password" { value.into() } else { value.replace('+', " ") };
        pairs.push((decode(name)?, decode(&value)?));
    }
    Ok(pairs)
}

fn decode(text: &str) -> Result<String, String> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded.map_err(|_| format!("an escape with % is not UTF-8; {ESCAPE}"))?.into_owned())
}

/// Reads options of the form `host=db password='a b'`. A backslash escapes the next character.
pub(super) fn read_keywords(mut text: &str) -> Result<Pairs, String> {
    const FORM: &str = "write each option as NAME=VALUE, and a value with spaces in single quotes";
    let mut pairs = Vec::new();
    while !text.trim_start().is_empty() {
        let (name, rest) = text.split_once('=').ok_or(FORM)?;
        let rest = rest.trim_start();
        let is_quoted = rest.starts_with('\'');
        let mut letters = rest[usize::from(is_quoted)..].chars();
        let mut value = String::new();
        loop {
            match letters.next() {
                Some('\\') => value.extend(letters.next()),
                Some('\'') if is_quoted => break,
                None if is_quoted => return Err("a single quote is not closed".into()),
                Some(letter) if is_quoted || !letter.is_whitespace() => value.push(letter),
                _ => break,
            }
        }
        if name.trim().contains(char::is_whitespace) {
            return Err(FORM.into());
        }
        pairs.push((name.trim().to_owned(), value));
        text = letters.as_str();
    }
    Ok(pairs)
}
