//! The state that both contenders store.

use serde::{Deserialize, Serialize};

use crate::load::scatter;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Account {
    count: u64,
    pub(super) entries: Vec<Entry>,
}

/// A part of a state, which has about 80 bytes in JSON.
#[derive(Serialize, Deserialize)]
pub(super) struct Entry {
    reference: String,
    purpose: Purpose,
    day: u64,
    cents: u64,
}

/// The reason for an entry, with the number of its document.
#[derive(Serialize, Deserialize)]
enum Purpose {
    Invoice(u64),
    Refund(u64),
}

#[umbel::actor(durable)]
impl Account {
    pub fn open(&mut self, entries: u64) {
        self.entries = (1..=entries).map(Entry::new).collect();
    }

    pub fn add(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    /// Returns the number of entries.
    pub fn read(&self) -> u64 {
        self.entries.len() as u64
    }
}

impl Entry {
    /// Creates an entry that differs from the others, because PostgreSQL compresses large values.
    pub(super) fn new(number: u64) -> Self {
        let bits = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let purpose = if number.is_multiple_of(10) { Purpose::Refund } else { Purpose::Invoice };
        Self {
            reference: format!("{:012x}", bits >> 16),
            purpose: purpose(bits % 1_000_000),
            day: bits % 365,
            cents: bits % 9973,
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Operation {
    Write,
    /// A write that also stores its answer under an id.
    WriteOnce,
    Read,
}

/// The accounts of one size. All accounts together fit into the default cache of a kind.
#[derive(Clone, Copy)]
pub(super) struct Size {
    pub(super) accounts: u64,
    pub(super) entries: u64,
}

pub(super) const SMALL: Size = Size { accounts: 2000, entries: 1 };
pub(super) const LARGE: Size = Size { accounts: 64, entries: 1240 };

impl Size {
    /// Returns the key for the number of a call.
    pub(super) fn key(self, number: u64) -> String {
        format!("{}/{}", self.entries, scatter(number, self.accounts))
    }
}
