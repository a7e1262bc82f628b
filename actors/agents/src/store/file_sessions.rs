//! Sessions in files.

use std::sync::Arc;

use umbel_actors::storage::{Journal, JournalOptions, OpenMode, Storage};
use umbel_trail::__private::digest;
use umbel_trail::__private::files::{self, path};

use super::{OpenSession, SessionLog, SessionStore, StoreError};
use crate::BoxFuture;

/// The default [`SessionStore`]: a file for each agent in the folder `sessions`.
#[derive(Clone, Debug)]
pub struct FileSessions(Arc<dyn Storage>);

const FOLDER: &str = "sessions";
const BUSY: &str = "sessions/busy";
const DATED: &str = "sessions/dated";
const DATE_FORMAT: &str = "umbel-date 1\n";
const OPTIONS: JournalOptions =
    JournalOptions { record_bytes_max: 1 << 30, journal_bytes_max: 4 << 30 };

struct FileLog {
    storage: Arc<dyn Storage>,
    agent: String,
    file: String,
    marker: String,
    date: String,
    /// `None` at rest, so that an idle agent holds no file.
    journal: Option<Journal>,
}

impl FileSessions {
    /// Opens the folder, or creates it.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the folder cannot be created or synced.
    pub async fn new(storage: Arc<dyn Storage>) -> Result<Self, StoreError> {
        files::directory(&*storage, FOLDER).await?;
        files::directory(&*storage, BUSY).await?;
        files::directory(&*storage, DATED).await?;
        Ok(Self(storage))
    }

    fn log(&self, agent: &str) -> FileLog {
        let name = digest::plain(agent);
        let (file, marker) = (format!("{FOLDER}/{name}"), format!("{BUSY}/{name}"));
        FileLog {
            storage: self.0.clone(),
            agent: agent.into(),
            file,
            marker,
            date: format!("{DATED}/{name}"),
            journal: None,
        }
    }
}

impl SessionStore for FileSessions {
    fn open<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<OpenSession, StoreError>> {
        Box::pin(async move {
            let (log, mut records) = (self.log(agent), Vec::new());
            if files::read(&*self.0, &log.file).await?.is_some() {
                let keep =
                    |record: &[u8]| records.push(String::from_utf8_lossy(record).into_owned());
                Journal::open(&*self.0, &path(&log.file), OPTIONS, keep).await?;
            }
            Ok((Box::new(log) as _, records))
        })
    }

    fn busy(&self) -> BoxFuture<'_, Result<Vec<String>, StoreError>> {
        Box::pin(async move {
            let mut agents = Vec::new();
            for entry in self.0.list(&path(BUSY)).await? {
                let agent = files::read(&*self.0, &format!("{BUSY}/{}", entry.name)).await?;
                // No record follows a torn marker.
                agents.extend(agent.filter(|it| digest::plain(it) == entry.name));
            }
            Ok(agents)
        })
    }

    fn dated(&self, until_ms: u64) -> BoxFuture<'_, Result<Vec<(String, u64)>, StoreError>> {
        let parse = |text: String| {
            let (ms, agent) = text.strip_prefix(DATE_FORMAT)?.split_once(' ')?;
            Some((agent.to_owned(), ms.parse().ok()?))
        };
        Box::pin(async move {
            let mut agents = Vec::new();
            for entry in self.0.list(&path(DATED)).await? {
                let date = files::read(&*self.0, &format!("{DATED}/{}", entry.name)).await?;
                let date = date.and_then(parse).filter(|it| digest::plain(&it.0) == entry.name);
                agents.extend(date.filter(|it| it.1 <= until_ms));
            }
            Ok(agents)
        })
    }

    fn remove<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let FileLog { file, marker, date, .. } = self.log(agent);
            for name in [format!("{file}.new"), file, marker, format!("{date}.new"), date] {
                files::remove(&*self.0, &name).await?;
            }
            self.0.sync_directory(&path(FOLDER)).await?;
            self.0.sync_directory(&path(DATED)).await?;
            Ok(self.0.sync_directory(&path(BUSY)).await?)
        })
    }
}

impl FileLog {
    async fn wake(&mut self) -> Result<&mut Journal, StoreError> {
        if let Some(journal) = self.journal.take() {
            return Ok(self.journal.insert(journal));
        }
        let marker = self.storage.open(&path(&self.marker), OpenMode::Create).await?;
        marker.write_and_sync(0, self.agent.clone().into()).await?;
        self.storage.sync_directory(&path(BUSY)).await?;
        let journal = Journal::open(&*self.storage, &path(&self.file), OPTIONS, |_| {}).await?;
        Ok(self.journal.insert(journal))
    }
}

impl SessionLog for FileLog {
    fn append(&mut self, records: Vec<String>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move { Ok(self.wake().await?.append_and_sync(&records).await?) })
    }

    fn replace(&mut self, record: String) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.wake().await?;
            let new = path(&format!("{}.new", self.file));
            files::remove(&*self.storage, new.as_str()).await?;
            self.journal = Some(Journal::open(&*self.storage, &new, OPTIONS, |_| {}).await?);
            self.append(vec![record]).await?;
            self.storage.rename(&new, &path(&self.file)).await?;
            Ok(self.storage.sync_directory(&path(FOLDER)).await?)
        })
    }

    fn rest(&mut self, dated_ms: Option<u64>) -> BoxFuture<'_, Result<(), StoreError>> {
        self.journal = None;
        Box::pin(async move {
            if let Some(ms) = dated_ms {
                let text = format!("{DATE_FORMAT}{ms} {}", self.agent);
                files::replace(&*self.storage, &self.date, &text).await?;
            }
            Ok(files::remove(&*self.storage, &self.marker).await?)
        })
    }
}
