//! `fences-true`: the calls of one holder do not fence each other.

use std::collections::BTreeMap;

use super::{Actor, Ledger};

#[derive(Default)]
pub(crate) struct Fences {
    /// False by default, because a program that edits the store also fences its holders.
    pub(crate) are_checked: bool,
    /// The stamp of the last claim of each kind and shard, unless a restore has followed it.
    claims: BTreeMap<(String, u8), i64>,
}

impl Fences {
    pub(crate) fn claimed(&mut self, kind: &str, shards: &[u8], stamp: i64) {
        self.claims.extend(shards.iter().map(|shard| ((kind.to_owned(), *shard), stamp)));
    }

    pub(super) fn restore(&mut self) {
        self.claims.clear();
    }
}

impl Ledger {
    pub(super) fn check_fence(&mut self, kind: &'static str, shard: u8, claim: i64) {
        let Fences { are_checked, claims } = &self.fences;
        if *are_checked && claims.get(&(kind.to_owned(), shard)) == Some(&claim) {
            let what = format_args!("has lost shard {shard} without a later claim or a restore");
            self.verdicts.report("fences-true", &Actor::new(kind, &"*".into()), what);
        }
    }
}
