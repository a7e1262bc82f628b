//! A connection that is lent from the pool, and whose return cannot hang.

use std::ops::{Deref, DerefMut};

use sqlx::pool::PoolConnection;
use sqlx::{Any, Database};
use tokio::time::timeout;

use crate::pool::DONE_WITHIN;
use crate::url::DatabaseKind;

/// A connection of the pool. The driver checks a returned connection without a timeout, so one that
/// goes silent then would occupy its slot for ever. Dropping a loan closes such a connection.
pub(crate) struct Loan<D: Database = Any> {
    /// `None` only during the drop.
    connection: Option<PoolConnection<D>>,
    kind: DatabaseKind,
    /// False while the server may have a transaction that the driver does not know of.
    pub(crate) is_reusable: bool,
}

impl<D: Database> Loan<D> {
    pub(crate) fn new(connection: PoolConnection<D>, kind: DatabaseKind) -> Self {
        Self { connection: Some(connection), kind, is_reusable: true }
    }

    /// Closes a connection to SQLite when the loan ends.
    pub(crate) fn close_on_drop(&mut self) {
        if let Some(connection) = &mut self.connection {
            connection.close_on_drop();
        }
    }

    pub(crate) fn kind(&self) -> DatabaseKind {
        self.kind
    }
}

impl<D: Database> Deref for Loan<D> {
    type Target = D::Connection;

    fn deref(&self) -> &D::Connection {
        self.connection.as_ref().expect("a loan has its connection until it is dropped")
    }
}

impl<D: Database> DerefMut for Loan<D> {
    fn deref_mut(&mut self) -> &mut D::Connection {
        self.connection.as_mut().expect("a loan has its connection until it is dropped")
    }
}

impl<D: Database> Drop for Loan<D> {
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
