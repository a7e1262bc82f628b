//! The few parts of [PostgreSQL's protocol](https://www.postgresql.org/docs/current/protocol-message-formats.html)
//! that the simulator reads and writes.

/// The codes with which a client asks for TLS or GSSAPI, in the place of the protocol's version.
const ENCRYPTION_CODES: [u32; 2] = [80_877_103, 80_877_104];

/// The answer that declines both.
pub(super) const NO_ENCRYPTION: u8 = b'N';

/// The tags of an error's code of five characters, and of its text.
pub(super) const STATE: u8 = b'C';
pub(super) const TEXT: u8 = b'M';

/// The messages of one direction, after the first.
#[derive(Default)]
pub(super) struct Messages(Vec<u8>);

/// A message, with a cursor in its body. Each method returns `None` at the end of that.
pub(super) struct Message {
    pub(super) kind: u8,
    body: Vec<u8>,
    at: usize,
}

/// The reason why a query has no rows.
#[derive(Debug)]
pub(crate) enum NoRows {
    /// It would have to wait for a lock.
    Locked,
    /// Its table does not exist.
    Missing,
    /// Any other error, with its text.
    Failed(String),
}

impl Messages {
    /// Adds bytes, and returns the messages that they complete.
    pub(super) fn add(&mut self, bytes: &[u8]) -> Vec<Message> {
        self.0.extend(bytes);
        let (mut messages, mut rest) = (Vec::new(), &*self.0);
        while let [kind, a, b, c, d, tail @ ..] = rest
            && let length = u32::from_be_bytes([*a, *b, *c, *d]).saturating_sub(4)
            && let Some((body, tail)) = tail.split_at_checked(length as usize)
        {
            messages.push(Message { kind: *kind, body: body.to_vec(), at: 0 });
            rest = tail;
        }
        self.0.drain(..self.0.len() - rest.len());
        messages
    }
}

impl Message {
    pub(super) fn text(&mut self) -> Option<String> {
        let length = self.body[self.at..].iter().position(|it| *it == 0)?;
        self.bytes(length + 1).map(|it| String::from_utf8_lossy(&it[..length]).into_owned())
    }

    /// Returns a list that begins with its length.
    pub(super) fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..u16::from_be_bytes(self.array()?)).map(|_| item(self)).collect()
    }

    /// Returns a value that begins with its length. The inner `None` is SQL's null.
    pub(super) fn value(&mut self) -> Option<Option<Vec<u8>>> {
        let Ok(length) = i32::from_be_bytes(self.array()?).try_into() else { return Some(None) };
        Some(Some(self.bytes(length)?.to_vec()))
    }

    pub(super) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.bytes(N)?.try_into().ok()
    }

    /// Returns a field of an error: [`STATE`] or [`TEXT`].
    pub(super) fn field(&self, tag: u8) -> String {
        let field = self.body.split(|it| *it == 0).find_map(|it| it.strip_prefix(&[tag]));
        String::from_utf8_lossy(field.unwrap_or_default()).into_owned()
    }

    fn bytes(&mut self, count: usize) -> Option<&[u8]> {
        let bytes = self.body[self.at..].get(..count)?;
        self.at += count;
        Some(bytes)
    }
}

/// Returns whether the body of a connection's first message asks for encryption.
pub(super) fn asks_for_encryption(body: &[u8]) -> bool {
    ENCRYPTION_CODES.iter().any(|it| it.to_be_bytes() == body)
}

/// Returns the first message of a connection. If it `is_read_only`, so are its transactions.
pub(super) fn first_message(mut body: Vec<u8>, is_read_only: bool) -> Vec<u8> {
    if is_read_only && body.pop().is_some() {
        body.extend(b"default_transaction_read_only\0on\0\0");
    }
    with_length(&body)
}

/// Returns the first message of the simulator's own connection, which has no timeouts.
pub(super) fn startup() -> Vec<u8> {
    with_length(b"\0\x03\0\0user\0postgres\0statement_timeout\x000\0idle_session_timeout\x000\0\0")
}

pub(super) fn query(sql: &str) -> Vec<u8> {
    [&b"Q"[..], &with_length(&[sql.as_bytes(), b"\0"].concat())].concat()
}

/// Returns the first column of each row of an answer.
pub(super) fn rows(answer: &mut [Message]) -> Result<Vec<String>, NoRows> {
    let mut rows = Vec::new();
    for message in answer {
        match message.kind {
            b'E' => {
                return Err(match &*message.field(STATE) {
                    "55P03" => NoRows::Locked,
                    "42P01" | "3F000" => NoRows::Missing,
                    _ => NoRows::Failed(message.field(TEXT)),
                });
            }
            b'D' => {
                let first = message.list(Message::value).and_then(|it| it.into_iter().next()?);
                rows.extend(first.map(|it| String::from_utf8_lossy(&it).into_owned()));
            }
            _ => {}
        }
    }
    Ok(rows)
}

fn with_length(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32 + 4).to_be_bytes(), body].concat()
}
