//! The files of SQLite that the programs of a world use.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use umbel_durable::store::{NEVER, State};

use super::committed::{Rows, StoredMail};
use crate::sqlite;

const STATES: &str = "SELECT json_array(key, format, state) FROM umbel_state WHERE kind = ?1";
const MAIL: &str =
    "SELECT json_array(key, message, name, attempts, due) FROM umbel_mail WHERE kind = ?1
    ORDER BY shard, due, n";

/// The files of SQLite that the programs of a world use.
#[derive(Default)]
pub(crate) struct Files {
    /// True if the faults of the store strike them.
    pub(crate) have_faults: bool,
    /// True once a program has run a statement on a file.
    pub(crate) are_used: bool,
    /// The number of commits to any file.
    pub(crate) commits: u64,
    /// The files with durable actors. Each has the last rows that were read of each kind, with `commits` at that time.
    stores: BTreeMap<PathBuf, BTreeMap<&'static str, (u64, Rows)>>,
}

impl Files {
    pub(super) fn add_store(&mut self, file: &Path) {
        if sqlite::IS_LINKED {
            self.stores.entry(file.to_owned()).or_default();
        }
    }

    pub(crate) fn have_store(&self) -> bool {
        !self.stores.is_empty()
    }

    /// Returns the committed rows of a kind, if a file has any.
    ///
    /// # Panics
    /// Panics if several files have some, or if one cannot be read.
    pub(super) fn rows(&mut self, kind: &'static str) -> Option<Rows> {
        let mut found = Vec::new();
        for (file, kinds) in &mut self.stores {
            let known = kinds.entry(kind).or_default();
            // A process that has locked the whole file commits nothing meanwhile.
            if known.0 != self.commits
                && let Some(rows) = read(file, kind)
            {
                *known = (self.commits, rows);
            }
            if !(known.1.states.is_empty() && known.1.mail.is_empty()) {
                found.push(&known.1);
            }
        }
        assert!(
            found.len() < 2,
            "several databases have the kind {kind}, so a snapshot cannot choose one"
        );
        found.pop().cloned()
    }
}

/// Reads the rows of a kind. Returns `None` while the file is locked.
fn read(file: &Path, kind: &str) -> Option<Rows> {
    // A machine with a new disk has no file.
    if !file.exists() {
        return Some(Rows::default());
    }
    let state = |row: &String| {
        let (key, format, json): (String, u32, String) = serde_json::from_str(row)?;
        Ok((Arc::from(key), State { format, json: json.into() }))
    };
    let mail = |row: &String| {
        let (key, message, reminder, attempts, due): (_, String, _, _, i64) =
            serde_json::from_str(row)?;
        let message = serde_json::from_str(&message).unwrap_or_default();
        Ok(StoredMail { key, message, reminder, attempts, is_dead: due == NEVER })
    };
    let unreadable =
        |why: &dyn std::fmt::Display| -> ! { panic!("cannot read the rows of {kind}: {why}") };
    let query =
        |table, sql| sqlite::query(file, table, sql, kind).unwrap_or_else(|why| unreadable(&why));
    let states: serde_json::Result<_> = query(c"umbel_state", STATES)?.iter().map(state).collect();
    let mail: serde_json::Result<_> = query(c"umbel_mail", MAIL)?.iter().map(mail).collect();
    match (states, mail) {
        (Ok(states), Ok(mail)) => Some(Rows { states, mail }),
        (Err(why), _) | (_, Err(why)) => unreadable(&why),
    }
}
