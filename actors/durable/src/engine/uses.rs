//! The count of the committed turns that have had one caller's id.
//!
//! A caller may use its id again after the answer has expired or was purged. The count then gives the new turn and its
//! mail other ids. It commits with the turn, so a restore takes it back, and a repeated turn gets its ids again.
//!
//! Each use is an empty receipt whose id is a hash, under a key that all actors of the kind share. A store only
//! inserts receipts, so the count is the number of the first row that is missing.

use std::sync::Arc;

use crate::requests::ids::{self, Salt};
use crate::store::{NewReceipt, Receipt};

/// The key of the receipts that count uses. No actor can have it, so no purge deletes them.
const KEY: &str = "";

/// The search for the number of the earlier uses of an id. A new id takes one read, and each doubling two more.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Uses {
    /// The hash of the actor's key and the id.
    name: i64,
    /// The number after the highest row that was found.
    least: u64,
    /// The lowest number whose row is missing.
    missing: Option<u64>,
}

impl Uses {
    pub(crate) fn unknown(key: &str, id: &str) -> Self {
        Self { name: ids::of_name(key, id), least: 0, missing: None }
    }

    /// Returns the number of the earlier uses, once the search has ended.
    pub(crate) fn count(&self) -> Option<u64> {
        self.missing.filter(|it| *it == self.least)
    }

    /// Returns the salt of the next turn in a database, once the search has ended.
    pub(crate) fn salt(&self, identity: i64) -> Salt {
        ids::salt(identity, self.name, self.count()?)
    }

    /// Returns the key and the id of the receipt that the search needs next.
    pub(crate) fn wanted(&self) -> Option<(Arc<str>, Arc<str>)> {
        self.count().is_none().then(|| self.row(self.next()))
    }

    /// Takes the result of reading the [wanted](Self::wanted) receipt.
    pub(crate) fn advance(&mut self, exists: bool) {
        if exists {
            self.least = self.next() + 1;
        } else {
            self.missing = Some(self.next());
        }
    }

    /// Begins the search anew.
    pub(crate) fn forget(&mut self) {
        (self.least, self.missing) = (0, None);
    }

    /// Returns the receipt that counts a further use. Returns `None` until the search has ended.
    pub(crate) fn receipt(&self, until: i64) -> Option<NewReceipt> {
        let (key, id) = self.row(self.count()?);
        Some(NewReceipt { key, id, receipt: Receipt { digest: 0, answer: "null".into() }, until })
    }

    fn next(&self) -> u64 {
        match self.missing {
            Some(missing) => self.least.midpoint(missing),
            None => (2 * self.least).saturating_sub(1),
        }
    }

    fn row(&self, number: u64) -> (Arc<str>, Arc<str>) {
        (KEY.into(), format!("{:016x}.{number}", self.name).into())
    }
}
