//! The files of the audit log: journals whose names contain the number of their first record.

use std::collections::VecDeque;
use std::sync::Arc;

use umbel_actors::storage::{Journal, JournalOptions, Storage, StoragePath};

use super::failed;
use crate::sandboxes::{AuditQuery, AuditRecord, SandboxError};

/// The first byte of each record. JSON follows it.
const VERSION: u8 = 1;
/// The number of records in memory. They are also the buffer while the storage fails.
const RECENT_MAX: usize = 10_000;
const FILE_BYTES: u64 = 8 << 20;
const FILES_MAX: usize = 128;

pub(super) struct Log {
    storage: Option<Arc<dyn Storage>>,
    /// `None` after an error, until the file is opened again.
    journal: Option<Journal>,
    recent: VecDeque<AuditRecord>,
    last: u64,
    durable: u64,
    file_bytes: u64,
}

impl Log {
    pub(super) async fn open(storage: Option<Arc<dyn Storage>>) -> Result<Self, SandboxError> {
        let (journal, last) = match &storage {
            Some(storage) => {
                open_newest(&**storage).await.map(|(journal, last)| (Some(journal), last))?
            }
            None => (None, 0),
        };
        Ok(Self {
            storage,
            journal,
            recent: VecDeque::new(),
            last,
            durable: last,
            file_bytes: FILE_BYTES,
        })
    }

    pub(super) fn push(&mut self, record: AuditRecord) {
        if self.recent.len() >= RECENT_MAX {
            self.recent.pop_front();
        }
        self.last += 1;
        self.recent.push_back(AuditRecord { seq: self.last, ..record });
    }

    pub(super) async fn flush(&mut self) -> Result<(), SandboxError> {
        let Some(storage) = self.storage.as_deref().filter(|_| self.durable < self.last) else {
            return Ok(());
        };
        // After an error, only the file knows which records it has.
        let (mut journal, durable) = match self.journal.take() {
            Some(journal) => (journal, self.durable),
            None => open_newest(storage).await?,
        };
        if journal.length_bytes() >= self.file_bytes {
            journal = replay(storage, durable + 1, drop).await?;
            for first in files(storage).await?.into_iter().rev().skip(FILES_MAX) {
                storage.remove(&path(first)).await.map_err(failed)?;
            }
        }
        let unwritten =
            self.recent.range(self.recent.partition_point(|record| record.seq <= durable)..);
        let records = unwritten
            .map(|record| serde_json::to_vec(record).map(|json| [&[VERSION], &*json].concat()));
        let records: Vec<_> = records.collect::<Result<_, _>>().map_err(failed)?;
        journal.append_all(&records).await.map_err(failed)?;
        journal.sync().await.map_err(failed)?;
        (self.journal, self.durable) = (Some(journal), self.last);
        Ok(())
    }

    pub(super) async fn read(
        &mut self,
        query: &AuditQuery,
    ) -> Result<Vec<AuditRecord>, SandboxError> {
        let (limit, mut found) = (query.limit.unwrap_or(1_000).min(RECENT_MAX), Vec::new());
        let only_stored = self.last - self.recent.len() as u64;
        if let Some(storage) = self.storage.as_deref().filter(|_| query.after < only_stored) {
            // A file must not be open twice.
            self.journal = None;
            let files = files(storage).await?;
            let start = files.partition_point(|first| *first <= query.after).saturating_sub(1);
            for first in &files[start..] {
                let keep = |record: AuditRecord| {
                    found.extend(
                        (record.seq <= only_stored && query.matches(&record)).then_some(record),
                    )
                };
                replay(storage, *first, keep).await?;
                if found.len() >= limit {
                    break;
                }
            }
        }
        let start = self.recent.partition_point(|record| record.seq <= query.after);
        let recent = self.recent.range(start..).filter(|record| query.matches(record)).cloned();
        Ok(found.into_iter().chain(recent).take(limit).collect())
    }
}

fn path(first: u64) -> StoragePath {
    format!("audit-{first:020}.log").parse().expect("the name is a valid path")
}

/// Returns the number of each file's first record, in ascending order.
async fn files(storage: &dyn Storage) -> Result<Vec<u64>, SandboxError> {
    let entries = storage.list(&StoragePath::root()).await.map_err(failed)?;
    let first = |name: &str| {
        let first = name.strip_prefix("audit-")?.strip_suffix(".log")?.parse().ok()?;
        ((1..1 << 63).contains(&first) && path(first).as_str() == name).then_some(first)
    };
    let mut files: Vec<_> = entries.iter().filter_map(|entry| first(&entry.name)).collect();
    files.sort_unstable();
    Ok(files)
}

/// Opens the newest file, and returns the number of the last record.
async fn open_newest(storage: &dyn Storage) -> Result<(Journal, u64), SandboxError> {
    let first = files(storage).await?.pop().unwrap_or(1);
    let mut last = first - 1;
    Ok((replay(storage, first, |record| last = record.seq).await?, last))
}

async fn replay(
    storage: &dyn Storage,
    first: u64,
    mut each: impl FnMut(AuditRecord) + Send,
) -> Result<Journal, SandboxError> {
    let (path, mut is_known) = (path(first), true);
    let decode = |bytes: &[u8]| match bytes.strip_prefix(&[VERSION]).map(serde_json::from_slice) {
        Some(Ok(record)) => each(record),
        _ => is_known = false,
    };
    let journal =
        Journal::open(storage, &path, JournalOptions::default(), decode).await.map_err(failed)?;
    is_known.then_some(journal).ok_or_else(|| {
        failed(format!("{path} has records of an unknown version: use a newer Umbel"))
    })
}

#[cfg(test)]
mod tests {
    use umbel_actors::storage::DirStorage;

    use super::*;

    #[tokio::test]
    async fn old_files_are_removed_and_a_query_spans_the_others_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let storage: Arc<dyn Storage> = Arc::new(DirStorage::open(directory.path()).await.unwrap());
        let mut log = Log { file_bytes: 1, ..Log::open(Some(storage.clone())).await.unwrap() };
        for _ in 0..FILES_MAX + 2 {
            log.push(AuditRecord::default());
            log.flush().await.unwrap();
        }
        let mut log = Log::open(Some(storage)).await.unwrap();
        log.push(AuditRecord::default());
        for (after, limit, wanted) in [(0, 2, vec![3, 4]), (128, 9, vec![129, 130, 131])] {
            let found = log
                .read(&AuditQuery { after, limit: Some(limit), ..AuditQuery::default() })
                .await
                .unwrap();
            assert_eq!(found.iter().map(|record| record.seq).collect::<Vec<_>>(), wanted);
        }
    }

    #[tokio::test]
    async fn a_record_of_version_one_is_read_and_a_later_version_is_refused() {
        const FIXTURE: &str = concat!(
            "\x01",
            r#"{"seq":1,"at":"2026-01-02T03:04:05.006Z","by":"http","operation":"pause","#,
            r#""agent_id":"ada","sandbox":"0a","from":"running","to":"paused","outcome":"ok","#,
            r#""reason":null,"duration_ms":2,"command_sha256":null,"command_bytes":null}"#
        );
        let directory = tempfile::tempdir().unwrap();
        let storage = DirStorage::open(directory.path()).await.unwrap();
        replay(&storage, 1, drop).await.unwrap().append(FIXTURE.as_bytes()).await.unwrap();
        let mut read = String::new();
        let mut journal =
            replay(&storage, 1, |record| read = serde_json::to_string(&record).unwrap())
                .await
                .unwrap();
        assert_eq!(read, FIXTURE[1..]);
        journal.append(b"\x02{}").await.unwrap();
        assert!(open_newest(&storage).await.unwrap_err().to_string().contains("unknown version"));
    }
}
