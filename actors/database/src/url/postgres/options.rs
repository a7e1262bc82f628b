//! Options of a PostgreSQL database: those of
//! [libpq](https://www.postgresql.org/docs/current/libpq-connect.html), and some of other clients.

use std::collections::BTreeMap;

use super::syntax::{ESCAPE, Pairs};

/// The options that are read, each with the variable that gives its default.
const READ: &[(&str, Option<&str>)] = &[
    ("application_name", Some("PGAPPNAME")),
    ("channel_binding", Some("PGCHANNELBINDING")),
    ("connect_timeout", Some("PGCONNECT_TIMEOUT")),
    ("dbname", Some("PGDATABASE")),
    ("fallback_application_name", None),
    ("gssencmode", Some("PGGSSENCMODE")),
    ("host", Some("PGHOST")),
    ("hostaddr", Some("PGHOSTADDR")),
    // The driver reads `PGOPTIONS` itself.
    ("options", None),
    ("passfile", Some("PGPASSFILE")),
    ("password", Some("PGPASSWORD")),
    ("pgbouncer", None),
    ("port", Some("PGPORT")),
    ("schema", None),
    ("ssl", None),
    ("ssl_max_protocol_version", Some("PGSSLMAXPROTOCOLVERSION")),
    ("ssl_min_protocol_version", Some("PGSSLMINPROTOCOLVERSION")),
    ("sslcert", Some("PGSSLCERT")),
    ("sslcertmode", Some("PGSSLCERTMODE")),
    ("sslcrl", Some("PGSSLCRL")),
    ("sslkey", Some("PGSSLKEY")),
    ("sslmode", Some("PGSSLMODE")),
    ("sslnegotiation", Some("PGSSLNEGOTIATION")),
    ("sslrootcert", Some("PGSSLROOTCERT")),
    ("sslsni", Some("PGSSLSNI")),
    ("statement-cache-capacity", None),
    ("target_session_attrs", Some("PGTARGETSESSIONATTRS")),
    ("user", Some("PGUSER")),
];

/// The options without which a connection is as safe, and leads to the same data.
const WITHOUT_EFFECT: &[&str] = &[
    "client_encoding",
    "gssdelegation",
    "gsslib",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "krbsrvname",
    "load_balance_hosts",
    "max_protocol_version",
    "sslcompression",
    "sslkeylogfile",
    // An encrypted key has an error of its own.
    "sslpassword",
    "supa",
    "tcp_user_timeout",
    "uselibpqcompat",
];

/// The options that cannot be honoured, each with its variable and the cause.
const REFUSED: &[(&str, Option<&str>, &str)] = &[
    ("connection_limit", None, "set `connections_max` instead"),
    ("min_protocol_version", None, "the driver speaks version 3.0"),
    ("oauth_client_id", None, "the driver has no OAuth; give the token as the password"),
    ("oauth_issuer", None, "the driver has no OAuth; give the token as the password"),
    ("pool_timeout", None, "set `acquire_within` instead"),
    ("replication", None, "a connection for replication runs no prepared statements"),
    (
        "require_auth",
        Some("PGREQUIREAUTH"),
        "the driver answers each method that a server asks for; remove it, and use \
         sslmode=verify-full, so that only your server can ask",
    ),
    (
        "requirepeer",
        Some("PGREQUIREPEER"),
        "the driver cannot check the server's user; remove it, and let only that user write to \
         the directory of the socket",
    ),
    ("service", None, "no file of services is read; write its options into the URL"),
    ("sslcrldir", Some("PGSSLCRLDIR"), "join the lists in one file, and name it by sslcrl"),
];

/// The options whose values are secret. An unescaped one can look like further options.
const SECRET: &[&str] = &["password", "sslkey", "sslpassword"];

/// The options of a URL, with the defaults from the environment. No value is empty.
pub(super) struct Options(BTreeMap<&'static str, Value>);

struct Value {
    text: String,
    /// The variable that gave the value.
    variable: Option<&'static str>,
}

impl Options {
    /// Checks the names of options. If one occurs twice, the last one is used.
    pub(super) fn read(
        pairs: &Pairs,
        variable: &impl Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        let mut options = Self(BTreeMap::new());
        for (index, (name, text)) in pairs.iter().enumerate() {
            if !is_known(name) {
                return Err(unknown(pairs, index));
            }
            if text.contains('\0') {
                return Err(format!("{name} has the character NUL"));
            }
            if !SECRET.contains(&&**name) && has_password(text) {
                return Err(format!(
                    "{name} seems to contain the password; check the separators before it"
                ));
            }
            if text.is_empty() {
                continue;
            }
            if let Some((_, _, cause)) = REFUSED.iter().find(|it| it.0 == name) {
                return Err(format!("{name} is not supported: {cause}"));
            }
            let Some(&(name, _)) = READ.iter().find(|it| it.0 == name) else { continue };
            let text = match options.get(name) {
                Some(earlier) if name == "options" => format!("{earlier} {text}"),
                _ => text.clone(),
            };
            options.0.insert(name, Value { text, variable: None });
        }
        for &(_, name, cause) in REFUSED {
            if let Some(name) = name.filter(|it| variable(it).is_some()) {
                return Err(format!("the variable {name} is not supported: {cause}"));
            }
        }
        for &(name, default) in READ {
            if let Some(text) = default.and_then(variable) {
                options.0.entry(name).or_insert(Value { text, variable: default });
            }
        }
        Ok(options)
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|it| &*it.text)
    }

    /// Returns the value of an option that has a choice of values.
    pub(super) fn one_of(&self, name: &str, values: &[&str]) -> Result<Option<&str>, String> {
        match self.get(name) {
            Some(value) if !values.contains(&value) => {
                Err(self.invalid(name, &format!("one of {}", values.join(", "))))
            }
            value => Ok(value),
        }
    }

    /// Returns the value of an option that is a number.
    pub(super) fn number(&self, name: &str) -> Result<Option<u16>, String> {
        let number = self.get(name).map(str::parse).transpose();
        number.map_err(|_| self.invalid(name, "a number from 0 to 65535"))
    }

    /// Returns the error for an option whose value does not have the form `expected`.
    pub(super) fn invalid(&self, name: &str, expected: &str) -> String {
        let variable = self.0.get(name).and_then(|it| it.variable);
        format!("{} must be {expected}", variable.unwrap_or(name))
    }
}

pub(super) fn is_known(name: &str) -> bool {
    READ.iter().any(|it| it.0 == name)
        || WITHOUT_EFFECT.contains(&name)
        || REFUSED.iter().any(|it| it.0 == name)
}

/// Returns the error for an unknown option. It has the name only if that cannot be a part of a secret.
fn unknown(pairs: &Pairs, index: usize) -> String {
    let (before, from_here) = pairs.split_at(index);
    let name = &from_here[0].0;
    let follows_secret = before.last().is_some_and(|(name, _)| SECRET.contains(&&**name));
    let precedes_host = from_here.iter().any(|it| it.0.contains('@') || it.1.contains('@'));
    let is_word = name.bytes().all(|it| it.is_ascii_alphabetic() || b"_-".contains(&it));
    if follows_secret || precedes_host || !is_word || SECRET.iter().any(|it| name.contains(it)) {
        return format!("an option is unknown; {ESCAPE}");
    }
    format!("unsupported option {name}: use those of libpq, such as sslmode or options")
}

/// Returns whether a value has taken in a password, because a separator is lost or wrong.
fn has_password(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    // `-c shop.password=` and `-c shop.mail_password=` are settings of the session.
    let is_option = |(at, _): (usize, &str)| !text[..at].ends_with(['.', '_']);
    text.match_indices("password=").any(is_option) || text.contains("://") && text.contains('@')
}
