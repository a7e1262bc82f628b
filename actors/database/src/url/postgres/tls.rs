//! The decision how a connection to a host is protected.

use std::path::Path;

use super::hosts::Host;
use super::options::Options;

/// The values of `sslmode`, from the weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    Disable,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

impl Mode {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Disable => "disable",
            Self::Prefer => "prefer",
            Self::Require => "require",
            Self::VerifyCa => "verify-ca",
            Self::VerifyFull => "verify-full",
        }
    }
}

/// The TLS of a connection. Each file is a path, or PEM itself.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Tls {
    pub(crate) mode: Mode,
    /// The file of the trusted authorities. Without it, Mozilla's are trusted.
    pub(crate) authorities: Option<String>,
    /// The file of the revoked certificates.
    pub(crate) revocations: Option<String>,
    pub(crate) client: Option<Client>,
    /// True if the handshake may name the host.
    pub(crate) has_sni: bool,
    pub(crate) allows_version_1_2: bool,
    pub(crate) allows_version_1_3: bool,
    /// True if the driver cannot do this by itself.
    pub(crate) needs_tunnel: bool,
}

/// The files by which a client proves its identity.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Client {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

const MODES: &[&str] =
    &["disable", "allow", "prefer", "require", "no-verify", "verify-ca", "verify-full"];

const VERSIONS: &[&str] = &["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"];

impl Tls {
    /// Decides as libpq does, but with a safe default. `folder` has libpq's default files.
    pub(super) fn of(
        options: &Options,
        host: &Host,
        folder: Option<&Path>,
    ) -> Result<Self, String> {
        let file = |option: &str, default: &str| {
            let default = || folder?.join(default).to_str().map(str::to_owned);
            let default = || default().filter(|it| Path::new(it).exists());
            options.get(option).map(str::to_owned).or_else(default)
        };
        let requested = requested_mode(options)?;
        // The default file does not replace Mozilla's authorities in Umbel's own default mode.
        let authorities = match requested {
            Some(_) => file("sslrootcert", "root.crt"),
            None => options.get("sslrootcert").map(str::to_owned),
        };
        let mode = mode(options, host, requested, authorities.as_deref())?;
        let mut authorities = authorities.filter(|_| mode >= Mode::VerifyCa);
        if authorities.as_deref() == Some("system") {
            authorities = Some(system_authorities()?);
        }
        let revocations = match authorities {
            Some(_) => file("sslcrl", "root.crl"),
            None => options.get("sslcrl").map(str::to_owned),
        };

        let client_mode = options.one_of("sslcertmode", &["disable", "allow"])?;
        let certificate = file("sslcert", "postgresql.crt");
        let client = match (certificate, file("sslkey", "postgresql.key")) {
            _ if mode == Mode::Disable || client_mode == Some("disable") => None,
            (Some(certificate), Some(key)) => Some(Client { certificate, key }),
            (Some(_), None) => return Err("sslcert needs the file of its key in sslkey".into()),
            (None, _) => None,
        };

        let has_sni = options.one_of("sslsni", &["0", "1"])? != Some("0");
        let oldest = options.one_of("ssl_min_protocol_version", VERSIONS)?;
        let newest = options.one_of("ssl_max_protocol_version", VERSIONS)?.unwrap_or("TLSv1.3");
        let allows_version_1_2 = oldest != Some("TLSv1.3") && newest >= "TLSv1.2";
        let allows_version_1_3 = newest == "TLSv1.3";
        if !allows_version_1_2 && !allows_version_1_3 {
            let expected = "at least TLSv1.2, and at least ssl_min_protocol_version";
            return Err(options.invalid("ssl_max_protocol_version", expected));
        }

        // The driver would read the last two options from the environment, even if they are not wanted.
        let has_files = authorities.is_some()
            || revocations.is_some()
            || client.is_some()
            || options.get("sslcert").or(options.get("sslkey")).is_some();
        let has_defaults = has_sni && allows_version_1_2 && allows_version_1_3;
        Ok(Self {
            mode,
            authorities,
            revocations,
            client,
            has_sni,
            allows_version_1_2,
            allows_version_1_3,
            needs_tunnel: mode != Mode::Disable && (has_files || !has_defaults),
        })
    }
}

/// Returns `sslmode`, or the mode that the option `ssl` of other clients names.
fn requested_mode(options: &Options) -> Result<Option<&str>, String> {
    let short = match options.one_of("ssl", &[&["true", "1", "false", "0"], MODES].concat())? {
        Some("true" | "1") => None,
        Some("false" | "0") => Some("disable"),
        mode => mode,
    };
    Ok(options.one_of("sslmode", MODES)?.or(short))
}

fn mode(
    options: &Options,
    host: &Host,
    requested: Option<&str>,
    authorities: Option<&str>,
) -> Result<Mode, String> {
    let is_of_system = authorities == Some("system");
    let mut mode = match requested {
        None if is_of_system || !host.is_local() => Mode::VerifyFull,
        Some("verify-full") => Mode::VerifyFull,
        Some(_) if is_of_system => {
            return Err("sslrootcert=system needs sslmode=verify-full".into());
        }
        Some("disable") => Mode::Disable,
        Some("verify-ca") if authorities.is_some() => Mode::VerifyCa,
        Some("require" | "no-verify") => Mode::Require,
        Some("verify-ca") if !host.is_socket() => {
            return Err("sslmode=verify-ca needs sslrootcert=FILE, because anybody can get a \
                        certificate from a public authority; with one of those, use verify-full"
                .into());
        }
        _ => Mode::Prefer,
    };
    let mut least = Vec::new();
    if matches!(options.get("ssl"), Some("true" | "1")) {
        least.push(("ssl=true", Mode::Require));
    }
    // Each server that accepts a direct handshake also accepts the usual request for one.
    if options.one_of("sslnegotiation", &["postgres", "direct"])? == Some("direct") {
        least.push(("sslnegotiation=direct", Mode::Require));
    }
    // The driver has no channel binding. Verifying the server's name protects against the same attack.
    if options.one_of("channel_binding", &["disable", "prefer", "require"])? == Some("require") {
        least.push(("channel_binding=require", Mode::VerifyFull));
    }
    for (option, least) in least {
        if mode == Mode::Disable {
            return Err(format!("{option} needs TLS: remove sslmode=disable"));
        }
        mode = mode.max(least);
    }
    if mode == Mode::Require && authorities.is_some() && requested != Some("no-verify") {
        mode = Mode::VerifyCa;
    }
    if options.one_of("gssencmode", &["disable", "prefer", "require"])? == Some("require") {
        return Err("gssencmode=require is not supported: the driver has no GSSAPI; use TLS".into());
    }
    // A server offers no TLS on its socket, so libpq ignores the mode there.
    Ok(if host.is_socket() { Mode::Disable } else { mode })
}

fn system_authorities() -> Result<String, String> {
    let file = openssl_probe::probe().cert_file.and_then(|it| it.to_str().map(str::to_owned));
    file.ok_or_else(|| {
        "sslrootcert=system found no file of certificate authorities: name one, for example by \
         SSL_CERT_FILE"
            .into()
    })
}
