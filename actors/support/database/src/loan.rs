//! A connection that is lent from the pool, and whose return cannot hang.

use std::ops::{Deref, DerefMut};

use sqlx::pool::PoolConnection;
use sqlx::{Any, AnyConnection};
use tokio::time::timeout;

use crate::pool::DONE_WITHIN;
use crate::url::DatabaseKind;

/// A connection of the pool. The driver checks a returned connection without a timeout, so one that
/// goes silent then would occupy its slot for ever. Dropping a loan closes such a connection.
pub(crate) struct Loan {
    /// `None` only during the drop.
    connection: Option<PoolConnection<Any>>,
    kind: DatabaseKind,
    /// False while the server may have a transaction that the driver does not know of.
    pub(crate) is_reusable: bool,
}

impl Loan {
    pub(crate) fn new(connection: PoolConnection<Any>, kind: DatabaseKind) -> Self {
        Self { connection: Some(connection), kind, is_reusable: true }
    }

    pub(crate) fn kind(&self) -> DatabaseKind {
        self.kind
    }
}

impl Deref for Loan {
    type Target = AnyConnection;

    fn deref(&self) -> &AnyConnection {
        self.connection.as_ref().expect("a loan has its connection until it is dropped")
    }
}

impl DerefMut for Loan {
    fn deref_mut(&mut self) -> &mut AnyConnection {
        self.connection.as_mut().expect("a loan has its connection until it is dropped")
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        // SQLite has no network, so its connection cannot go silent.
        let is_remote = self.kind == DatabaseKind::Postgres;
        match self.connection.take() {
            Some(mut connection) if is_remote && self.is_reusable => {
                // The future owns the connection, so the timeout closes its socket.
                tokio::spawn(timeout(2 * DONE_WITHIN, connection.return_to_pool()));
            }
            Some(connection) if is_remote => drop(connection.detach()),
            _ => {}
        }
    }
}
