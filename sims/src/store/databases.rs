//! The real databases of a world: files of SQLite, and PostgreSQL.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use umbel_actors::__private::simulation::Tables;
use umbel_durable::store::{NEVER, State};

use super::committed::{Rows, StoredMail};
use crate::postgres::{Backends, NoRows};
use crate::sqlite;

/// The rows of the states and of the mail, each as an array in JSON. `None` while a table is locked.
type Texts = Result<Option<[Vec<String>; 2]>, Box<dyn Error>>;

/// The real databases of a world.
#[derive(Default)]
pub(crate) struct Databases {
    pub(crate) postgres: Option<Backends>,
    /// True if the faults of the store strike the files.
    #[cfg_attr(not(feature = "app"), expect(dead_code, reason = "SQLite is not linked"))]
    pub(crate) files_have_faults: bool,
    /// True once a program has used one of them.
    pub(crate) are_used: bool,
    pub(crate) commits_to_files: u64,
    /// The stores of durable actors. Each has the last rows that were read of each kind, with the commits at that time.
    stores: BTreeMap<Tables, BTreeMap<&'static str, (u64, Rows)>>,
}

impl Databases {
    pub(crate) fn new(files_have_faults: bool, postgres: Option<Backends>) -> Self {
        Self { postgres, files_have_faults, ..Self::default() }
    }

    /// Notes a store, if the world can read it.
    pub(super) fn add_store(&mut self, tables: &Tables) {
        let is_readable = match tables {
            Tables::Memory => false,
            Tables::File(_) => sqlite::IS_LINKED,
            Tables::Schema(_) => self.postgres.is_some(),
        };
        if is_readable {
            self.stores.entry(tables.clone()).or_default();
        }
    }

    /// Returns a number that grows with each commit to any of them.
    pub(crate) fn commits(&self) -> u64 {
        self.commits_to_files + self.postgres.as_ref().map_or(0, Backends::commits)
    }

    pub(crate) fn have_store(&self) -> bool {
        !self.stores.is_empty()
    }

    /// Returns the committed rows of a kind, if a store has any.
    ///
    /// # Panics
    /// Panics if several stores have some, or if one cannot be read.
    pub(super) fn rows(&mut self, kind: &'static str) -> Option<Rows> {
        let (now, mut found) = (self.commits(), Vec::new());
        for (tables, kinds) in &mut self.stores {
            let (commits, rows) = kinds.entry(kind).or_default();
            let texts = match (tables, &mut self.postgres) {
                _ if *commits == now => Ok(None),
                (Tables::File(file), _) => read_file(file, kind),
                (Tables::Schema(schema), Some(postgres)) => read_schema(postgres, schema, kind),
                _ => Ok(None),
            };
            // While a table is locked, nothing is committed to it.
            match texts.and_then(|it| Ok(it.map(decode).transpose()?)) {
                Ok(Some(new)) => (*commits, *rows) = (now, new),
                Ok(None) => {}
                Err(why) => panic!("cannot read the rows of {kind}: {why}"),
            }
            if !(rows.states.is_empty() && rows.mail.is_empty()) {
                found.push(&*rows);
            }
        }
        assert!(
            found.len() < 2,
            "several stores have the kind {kind}, so a snapshot cannot choose one"
        );
        found.pop().cloned()
    }
}

fn read_file(file: &Path, kind: &str) -> Texts {
    const STATES: &str = "SELECT json_array(key, format, state) FROM umbel_state WHERE kind = ?1";
    const MAIL: &str =
        "SELECT json_array(key, message, name, attempts, due) FROM umbel_mail WHERE kind = ?1
        ORDER BY shard, due, n";
    // A machine with a new disk has no file.
    if !file.exists() {
        return Ok(Some(Default::default()));
    }
    let states = sqlite::query(file, c"umbel_state", STATES, kind)?;
    Ok(states.zip(sqlite::query(file, c"umbel_mail", MAIL, kind)?).map(Into::into))
}

fn read_schema(postgres: &mut Backends, schema: &str, kind: &str) -> Texts {
    let kind = kind.replace('\'', "''");
    let mut read = |table, columns, order| -> Result<_, Box<dyn Error>> {
        let sql = format!(
            "LOCK {schema}.{table} IN ACCESS SHARE MODE NOWAIT;
            SELECT json_build_array({columns}) FROM {schema}.{table} WHERE kind = '{kind}' ORDER BY {order}"
        );
        match postgres.query(&sql)? {
            Ok(rows) => Ok(Some(rows)),
            Err(NoRows::Locked) => Ok(None),
            Err(NoRows::Missing) => Ok(Some(Vec::new())),
            Err(NoRows::Failed(why)) => Err(why.into()),
        }
    };
    let states = read("umbel_state", "key, format, state::text", "key")?;
    Ok(states
        .zip(read("umbel_mail", "key, message::text, name, attempts, due", "shard, due, n")?)
        .map(Into::into))
}

fn decode([states, mail]: [Vec<String>; 2]) -> serde_json::Result<Rows> {
    let mut rows = Rows::default();
    for row in states {
        let (key, format, json): (String, u32, String) = serde_json::from_str(&row)?;
        rows.states.push((Arc::from(key), State { format, json: json.into() }));
    }
    for row in mail {
        let (key, message, reminder, attempts, due): (_, String, _, _, i64) =
            serde_json::from_str(&row)?;
        let message = serde_json::from_str(&message).unwrap_or_default();
        rows.mail.push(StoredMail { key, message, reminder, attempts, is_dead: due == NEVER });
    }
    Ok(rows)
}
