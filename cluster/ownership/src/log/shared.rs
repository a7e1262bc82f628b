//! The interface of a database that takes the place of voters.

use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;

/// A database that keeps the table of a cluster, for
/// [`OwnershipBuilder::shared_log`](crate::OwnershipBuilder::shared_log).
///
/// `umbel::durable::StoreLog` implements this trait. Its methods can change in any release.
pub trait SharedLog: fmt::Debug + Send + Sync + 'static {
    /// Checks that the database can serve a cluster for development, or one for production.
    #[doc(hidden)]
    fn attach(&self, is_dev: bool) -> Result<(), String>;

    /// Returns the same log with connections of its own, for the control thread. Without one, the calls run on the
    /// application's runtime.
    #[doc(hidden)]
    fn dedicated(&self) -> Option<Box<dyn SharedLog>> {
        None
    }

    /// Replaces the stamp. A later read sees all writes under earlier stamps.
    #[doc(hidden)]
    fn claim(&self, stamp: i64) -> BoxFuture<'_, Result<(), LogError>>;

    /// Returns the first records that have these keys, and at least one.
    #[doc(hidden)]
    fn read<'a>(&'a self, keys: &'a [Arc<str>]) -> BoxFuture<'a, Result<Found, LogError>>;

    /// Writes all records and the new stamp, if the log has the old one. A repetition also succeeds.
    #[doc(hidden)]
    fn write<'a>(&'a self, write: &'a Write) -> BoxFuture<'a, Result<(), LogError>>;
}

/// The result of a read.
#[derive(Debug)]
pub struct Found {
    /// The stamp, which is not older than any record. `None` before the first claim.
    pub stamp: Option<i64>,
    /// The records as JSON, in the order of their keys.
    pub records: Vec<Option<Arc<str>>>,
}

/// The argument of a write.
#[derive(Clone, Debug)]
pub struct Write {
    /// The stamp that the log must have.
    pub old: i64,
    /// Its next stamp.
    pub new: i64,
    /// The keys, and their records as JSON.
    pub records: Vec<(Arc<str>, Arc<str>)>,
}

/// The reason why a call of a log has failed.
#[derive(Debug)]
pub enum LogError {
    /// The log has another stamp.
    Fenced,
    /// The call may have taken effect, or may still do so.
    Failed(String),
    /// The call may have taken effect, and its result cannot be read.
    Malformed(String),
}
