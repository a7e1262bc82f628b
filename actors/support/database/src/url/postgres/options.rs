//! Options in the URL of a PostgreSQL database: those of
//! [libpq](https://www.postgresql.org/docs/current/libpq-connect.html), and one of the driver.

use std::borrow::Cow;
use std::net::IpAddr;
use std::num::NonZeroU16;

/// Options that the driver supports.
const DRIVERS: &[&str] = &[
    "application_name",
    "dbname",
    "host",
    "hostaddr",
    "options",
    "password",
    "port",
    "sslcert",
    "sslkey",
    "sslmode",
    "sslrootcert",
    "statement-cache-capacity",
    "user",
];

/// Options that are accepted, but have no effect on a connection.
const WITHOUT_EFFECT: &[&str] = &[
    "connect_timeout",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "target_session_attrs",
    "tcp_user_timeout",
];

const MODES: &[&str] = &["disable", "allow", "prefer", "require", "verify-ca", "verify-full"];

/// Options for the driver, in order. If an option occurs twice, the last one is used.
pub(super) struct Options {
    pairs: Vec<(String, String)>,
    /// True if the URL has `channel_binding=require`.
    has_channel_binding: bool,
}

impl Options {
    pub(super) fn read<'a>(
        pairs: impl Iterator<Item = (Cow<'a, str>, Cow<'a, str>)>,
    ) -> Result<Self, String> {
        let mut options = Self { pairs: Vec::new(), has_channel_binding: false };
        for (key, value) in pairs {
            match &*key {
                "channel_binding" => match &*value {
                    "require" => options.has_channel_binding = true,
                    "" | "disable" | "prefer" => {}
                    _ => return Err("channel_binding must be disable, prefer or require".into()),
                },
                // These two are accepted if they ask for what the driver does anyway.
                "client_encoding" if is_utf8(&value) => {}
                "gssencmode" if *value != *"require" => {}
                key if WITHOUT_EFFECT.contains(&key) => {}
                // The driver would ignore an unknown option, and log its value, which may be a
                // password.
                key if !DRIVERS.contains(&key) => {
                    return Err(format!(
                        "unsupported option {}: use one of {}, channel_binding, {}",
                        key.escape_debug(),
                        DRIVERS.join(", "),
                        WITHOUT_EFFECT.join(", ")
                    ));
                }
                // With 0 the driver prepares each statement again, and never releases one.
                "statement-cache-capacity" if *value == *"0" => options.set(&key, "1"),
                // An empty value counts as unset.
                _ if value.is_empty() => {}
                key => {
                    check(key, &value)?;
                    // sqlx 0.9.0 treats `hostaddr` as `host`; 0.9.1 dials it, but verifies `host`.
                    let key = if key == "hostaddr" { "host" } else { key };
                    options.pairs.push((key.to_owned(), value.into_owned()));
                }
            }
        }
        Ok(options)
    }

    /// Returns the value of the last option with this name.
    pub(super) fn last(&self, key: &str) -> Option<String> {
        let found = self.pairs.iter().rfind(|(it, _)| it == key);
        found.map(|(_, value)| value.clone())
    }

    pub(super) fn set(&mut self, key: &str, value: &str) {
        self.pairs.retain(|(it, _)| it != key);
        self.pairs.push((key.to_owned(), value.to_owned()));
    }

    pub(super) fn pairs(&self) -> &[(String, String)] {
        &self.pairs
    }

    /// Decides how to verify the server. `is_local` is true for a server on this machine.
    pub(super) fn resolve_tls(
        &mut self,
        is_local: bool,
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<(), String> {
        let variable = |name: &str| environment(name).filter(|value| !value.is_empty());
        let authorities = self.last("sslrootcert").or_else(|| variable("PGSSLROOTCERT"));
        let requested = match (self.last("sslmode"), variable("PGSSLMODE")) {
            (None, Some(mode)) => {
                check("sslmode", &mode).map_err(|why| format!("in PGSSLMODE, {why}"))?;
                Some(mode)
            }
            (mode, _) => mode,
        };
        let system = authorities.as_deref() == Some("system");
        let mode = match requested.as_deref() {
            None if system || !is_local => "verify-full",
            Some(mode) if system && mode != "verify-full" => {
                return Err("sslrootcert=system needs sslmode=verify-full".into());
            }
            // The driver would treat `allow` like `disable`.
            None | Some("allow") => "prefer",
            Some("require") if authorities.is_some() => "verify-ca",
            Some(mode) => mode,
        };
        // The driver does not support channel binding. Verifying the server's name protects against
        // the same attack.
        let mode = match mode {
            "disable" if self.has_channel_binding => {
                return Err("channel_binding=require needs TLS: remove sslmode=disable".into());
            }
            _ if self.has_channel_binding => "verify-full",
            mode => mode,
        };
        let mode = mode.to_owned();
        if system {
            let file = openssl_probe::probe().cert_file;
            let file = file.as_deref().and_then(|file| file.to_str()).ok_or(
                "sslrootcert=system found no file of certificate authorities: name one, \
                 for example by SSL_CERT_FILE",
            )?;
            self.set("sslrootcert", file);
        } else if let Some(file) = authorities.filter(|_| mode.starts_with("verify")) {
            // Set here even if it comes from the environment, so that the file is checked before
            // the first connection.
            self.set("sslrootcert", &file);
        }
        self.set("sslmode", &mode);
        Ok(())
    }
}

fn is_utf8(encoding: &str) -> bool {
    ["", "auto", "utf8", "utf-8"].iter().any(|it| encoding.eq_ignore_ascii_case(it))
}

fn check(key: &str, value: &str) -> Result<(), String> {
    match key {
        "sslmode" if !MODES.contains(&value) => {
            Err(format!("sslmode must be one of {}", MODES.join(", ")))
        }
        "port" if value.parse::<NonZeroU16>().is_err() => {
            Err("port must be a number from 1 to 65535".into())
        }
        "hostaddr" if value.parse::<IpAddr>().is_err() => {
            Err("hostaddr must be an IP address".into())
        }
        "statement-cache-capacity" if value.parse::<u16>().is_err() => {
            Err("statement-cache-capacity must be a number from 0 to 65535".into())
        }
        _ => Ok(()),
    }
}
