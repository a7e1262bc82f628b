//! libpq's [password file](https://www.postgresql.org/docs/current/libpq-pgpass.html).

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use crate::url::Host;

/// Maximum size of a file with passwords or certificates.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The facts that select a line.
pub(crate) struct Login<'a> {
    pub(crate) host: &'a Host,
    pub(crate) database: &'a str,
    pub(crate) user: &'a str,
}

/// Returns the password of the first line that matches, or else the reason why there is none.
pub(crate) fn find(path: &Path, login: &Login<'_>) -> Result<String, String> {
    let bytes =
        read_bounded(path).map_err(|why| format!("the password file cannot be read: {why}"))?;
    let file = path.display();
    #[cfg(unix)]
    if path.metadata().is_ok_and(|it| std::os::unix::fs::MetadataExt::mode(&it) & 0o077 != 0) {
        return Err(format!("{file} is ignored, because other users have access; use `chmod 600`"));
    }
    let text = umbel_config::secret::decode_text(&bytes).map_err(|why| format!("{file}: {why}"))?;
    let mut lines = text.lines().filter(|it| !it.starts_with('#'));
    lines.find_map(|line| password_in(line, login)).ok_or_else(|| {
        format!("{file} has no line for it of the form HOST:PORT:DATABASE:USER:PASSWORD")
    })
}

fn password_in(line: &str, login: &Login<'_>) -> Option<String> {
    let mut fields = vec![String::new()];
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match letter {
            ':' => fields.push(String::new()),
            '\\' => fields.last_mut()?.push(letters.next().unwrap_or(letter)),
            _ => fields.last_mut()?.push(letter),
        }
    }
    let [host, port, database, user, password, ..] = &fields[..] else { return None };
    let is = |field: &str, wanted: &str| field == "*" || field == wanted;
    let matches = (is(host, &login.host.name) || (login.host.is_socket() && host == "localhost"))
        && is(port, &login.host.port().to_string())
        && is(database, login.database)
        && is(user, login.user);
    matches.then(|| password.clone())
}

/// Reads a file with passwords or certificates.
pub(crate) fn read_bounded(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it is larger than {FILE_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}
