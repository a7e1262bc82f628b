//! The rows of results. Each has a head, which is JSON, and may have a stored value, which is not escaped.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use umbel_database::sqlx::any::AnyRow;
use umbel_database::sqlx::{AssertSqlSafe, Executor, Row as _};
use umbel_database::{Database, DatabaseKind, OperationError};

use crate::store::{
    EventRow, EventRows, LIST_BYTES, Mail, Mailbox, Meta, Read, Receipt, SHARDS, Snapshot, State,
    StoreError, Waiting,
};

/// Begins a request of a start on PostgreSQL. At a higher default level, the commit of another node could fail it.
pub(crate) const READ_COMMITTED: &str = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED;";

/// A row of a result.
pub(crate) struct Row(pub(crate) AnyRow);

/// The rows of a read: the states, the receipts, the mail, and one row about the shards.
pub(crate) type Lists = [Vec<Row>; 4];

type MailHead = (u8, i64, i64, i64, i64, i64, String, Text, Text, Text, Text);
type Text = Option<String>;

impl Row {
    pub(crate) fn head<T: DeserializeOwned>(&self) -> Result<T, StoreError> {
        serde_json::from_str(self.text(0)).map_err(malformed)
    }

    pub(crate) fn value(&self) -> &str {
        self.text(1)
    }

    /// Returns whether this row stands between two lists.
    pub(crate) fn is_separator(&self) -> bool {
        self.text(0).is_empty()
    }

    pub(crate) fn text(&self, column: usize) -> &str {
        if column < self.0.len() { self.0.try_get_unchecked(column).unwrap_or("") } else { "" }
    }

    /// Returns a state, with its key or its position in the request.
    pub(crate) fn state<K: DeserializeOwned>(&self) -> Result<(K, State), StoreError> {
        let (key, format): (K, i64) = self.head()?;
        // A wrong number from an edit by hand makes one actor unreadable, and not the whole list.
        Ok((
            key,
            State { format: format.try_into().unwrap_or(u32::MAX), json: self.value().into() },
        ))
    }

    /// Returns mail with its shard.
    pub(crate) fn mail(&self) -> Result<(u8, Waiting), StoreError> {
        let (shard, due, n, id, sent, attempts, key, name, repeat, error, meta): MailHead =
            self.head()?;
        let [name, repeat, error] = [name, repeat, error].map(|it| it.map(Arc::from));
        let (key, message, attempts) =
            (key.into(), self.value().into(), attempts.try_into().unwrap_or(0));
        // A wrong edit by hand costs these facts, and not the whole list.
        let meta = meta.and_then(|it| serde_json::from_str::<Meta>(&it).ok()).unwrap_or_default();
        let mail = Mail { id, key, message, name, repeat, sent, due, attempts, error, meta };
        Ok((shard, Waiting { n, mail }))
    }
}

/// Returns the first column of a query. It is not prepared, so it passes any pooler.
pub(crate) async fn texts(
    database: &Database,
    query: String,
) -> Result<Vec<String>, OperationError> {
    let query = match database.kind() {
        DatabaseKind::Postgres => format!("{READ_COMMITTED} {query}"),
        _ => query,
    };
    let texts = database.run(async move |connection| {
        let rows = connection.fetch_all(AssertSqlSafe(query)).await?;
        rows.iter().map(|row| row.try_get(0)).collect()
    });
    texts.await
}

/// Returns the head of the first row.
pub(crate) fn first<T: DeserializeOwned>(rows: &[Row]) -> Result<T, StoreError> {
    rows.first().ok_or_else(|| malformed("a row is missing"))?.head()
}

/// Returns the result of a read.
pub(crate) fn snapshot(read: &Read, lists: Lists) -> Result<Snapshot, StoreError> {
    let [states, receipts, mail, shards] = lists;
    let (stamps, next_dues): (_, Vec<_>) = first(&shards)?;
    let receipt = |row: &Row| {
        row.head().map(|(at, digest)| (at, Receipt { digest, answer: row.value().into() }))
    };
    Ok(Snapshot {
        stamps,
        states: spread(read.states.len(), &states, Row::state)?,
        receipts: spread(read.receipts.len(), &receipts, receipt)?,
        mail: mailboxes(&read.mail, next_dues, &mail)?,
    })
}

/// Puts each value at its position in the request.
fn spread<T>(
    wanted: usize,
    rows: &[Row],
    decode: impl Fn(&Row) -> Result<(usize, T), StoreError>,
) -> Result<Vec<Option<T>>, StoreError> {
    let mut list = Vec::with_capacity(wanted);
    for row in rows {
        let (at, value) = decode(row)?;
        if !(list.len()..wanted).contains(&at) {
            return Err(malformed("the rows are out of order"));
        }
        list.resize_with(at, || None);
        list.push(Some(value));
    }
    if !is_cut(rows) {
        list.resize_with(wanted, || None);
    }
    Ok(list)
}

fn mailboxes(
    shards: &[u8],
    next_dues: Vec<Option<i64>>,
    rows: &[Row],
) -> Result<Vec<Mailbox>, StoreError> {
    let empty = |next_due| Mailbox { next_due, ..Mailbox::default() };
    let (mut mailboxes, mut at) = (Vec::from_iter(next_dues.into_iter().map(empty)), 0);
    for row in rows {
        let (shard, waiting) = row.mail()?;
        at += shards[at..].iter().take_while(|it| **it != shard).count();
        let mailbox =
            mailboxes.get_mut(at).ok_or_else(|| malformed("the rows are out of order"))?;
        let list = if waiting.mail.due == 0 { &mut mailbox.plain } else { &mut mailbox.timed };
        list.push(waiting);
    }
    if is_cut(rows) {
        mailboxes.truncate(at + 1);
    }
    Ok(mailboxes)
}

/// Returns the events. The first row has the last number of each shard.
pub(crate) fn events(rows: &[Row]) -> Result<EventRows, StoreError> {
    let mut heads = [0; SHARDS];
    for (shard, head) in first::<Vec<(usize, u64)>>(rows)? {
        *heads.get_mut(shard).ok_or_else(|| malformed("there is no such shard"))? = head;
    }
    let event = |row: &Row| {
        let (shard, number, at, key): (_, _, _, String) = row.head()?;
        Ok(EventRow { shard, number, key: key.into(), at, json: row.value().into() })
    };
    Ok(EventRows { heads, events: rows[1..].iter().map(event).collect::<Result<_, _>>()? })
}

/// Returns whether a list has ended because of the length of its values.
pub(crate) fn is_cut(rows: &[Row]) -> bool {
    rows.iter().map(|row| row.value().len()).sum::<usize>() >= LIST_BYTES
}

/// Returns the error for a result that the store's statements cannot give. The call has succeeded.
pub(crate) fn malformed(why: impl ToString) -> StoreError {
    StoreError::Malformed(why.to_string())
}
