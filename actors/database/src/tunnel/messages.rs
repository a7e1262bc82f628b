//! The [messages of PostgreSQL](https://www.postgresql.org/docs/current/protocol-message-formats.html)
//! that the tunnel reads or writes.

use std::io::{self, ErrorKind};
use std::net::IpAddr;

use tokio::io::{AsyncRead, AsyncReadExt};

/// The message `SSLRequest`.
pub(super) const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// The server's own limit for the first message.
const STARTUP_BYTES_MAX: u32 = 10_000;

const TICKET_MARK: &str = "umbel-tunnel:";

pub(super) fn ticket(token: &str, address: Option<IpAddr>) -> String {
    format!("{TICKET_MARK}{token},{}", address.map(|it| it.to_string()).unwrap_or_default())
}

/// The driver's first message, and the parts of its ticket.
pub(super) struct Startup {
    /// The message for the server, without the ticket.
    pub(super) message: Vec<u8>,
    pub(super) token: String,
    pub(super) address: Option<IpAddr>,
}

impl Startup {
    pub(super) async fn read(client: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let length = client.read_u32().await?;
        if !(8..=STARTUP_BYTES_MAX).contains(&length) {
            return Err(ErrorKind::InvalidData.into());
        }
        let mut body = vec![0; length as usize - 4];
        client.read_exact(&mut body).await?;
        Self::parse(&body).ok_or_else(|| ErrorKind::InvalidData.into())
    }

    fn parse(body: &[u8]) -> Option<Self> {
        let (version, parameters) = body.split_at_checked(4)?;
        let parameters: Vec<_> = str::from_utf8(parameters).ok()?.split('\0').collect();
        let mut kept = String::new();
        let mut ticket = None;
        for &[name, value] in parameters.as_chunks().0 {
            let mut value = value.to_owned();
            if name == "options" {
                let (before, rest) = value.split_once(TICKET_MARK)?;
                let (word, after) = rest.split_once(' ').unwrap_or((rest, ""));
                ticket = Some(word.to_owned());
                value = format!("{before}{after}");
            }
            // PgBouncer refuses even empty `options`.
            if !value.is_empty() {
                kept += &format!("{name}\0{value}\0");
            }
        }
        let ticket = ticket?;
        let (token, address) = ticket.split_once(',')?;
        let message = with_length(&[version, kept.as_bytes(), b"\0"].concat());
        Some(Self { message, token: token.to_owned(), address: address.parse().ok() })
    }
}

fn with_length(body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len() + 4).unwrap_or(u32::MAX);
    [&length.to_be_bytes(), body].concat()
}

/// The reason why the tunnel has no connection. The driver gets it as an error of the server.
pub(crate) enum Failure {
    /// The server's port is closed.
    NotListening(String),
    Unreachable(String),
    Untrusted(String),
    /// A file of the URL cannot be used.
    File(String),
}

/// `cannot_connect_now`, after which a pool tries again, as it does for a closed port.
const NOT_LISTENING: &str = "57P03";
/// These codes are in the class of connection failures, and no server sends them.
const UNREACHABLE: &str = "08U01";
const UNTRUSTED: &str = "08U02";
const FILE: &str = "08U03";

impl Failure {
    /// Returns the message `ErrorResponse`.
    pub(super) fn message(&self) -> Vec<u8> {
        let (code, text) = match self {
            Self::NotListening(text) => (NOT_LISTENING, text),
            Self::Unreachable(text) => (UNREACHABLE, text),
            Self::Untrusted(text) => (UNTRUSTED, text),
            Self::File(text) => (FILE, text),
        };
        let fields = format!("SFATAL\0VFATAL\0C{code}\0M{}\0\0", text.replace('\0', " "));
        [vec![b'E'], with_length(fields.as_bytes())].concat()
    }

    /// Returns the error that the driver has for the same failure, if `why` came from a tunnel.
    pub(crate) fn restore(why: &sqlx::Error) -> Option<sqlx::Error> {
        let why = why.as_database_error()?;
        match &*why.code()? {
            UNREACHABLE => Some(io::Error::other(why.message()).into()),
            UNTRUSTED => Some(sqlx::Error::Tls(why.message().into())),
            FILE => Some(sqlx::Error::Configuration(why.message().into())),
            _ => None,
        }
    }
}

impl From<io::Error> for Failure {
    fn from(why: io::Error) -> Self {
        match why.kind() {
            ErrorKind::ConnectionRefused => Self::NotListening(why.to_string()),
            // rustls reports its errors so.
            ErrorKind::InvalidData => Self::Untrusted(why.to_string()),
            _ => Self::Unreachable(why.to_string()),
        }
    }
}
