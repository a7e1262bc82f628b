//! Sessions in files.

use std::sync::Arc;

use umbel_actors::storage::{Journal, JournalOptions, OpenMode, Storage};

use super::marks::Marks;
use super::{OpenSession, SessionLog, SessionStore, StoreError};
use crate::BoxFuture;
use crate::trail::digest;
use crate::trail::files::{self, path};

/// The default [`SessionStore`]: a file for each agent in the folder `sessions`.
#[derive(Clone, Debug)]
pub struct FileSessions {
    storage: Arc<dyn Storage>,
    busy: Arc<Marks>,
    dates: Arc<Marks>,
}

const FOLDER: &str = "sessions";
const BUSY: &str = "sessions/busy-2";
const DATED: &str = "sessions/dated-2";
const DATE_FORMAT: &str = "umbel-date 1\n";
const OPTIONS: JournalOptions =
    JournalOptions { record_bytes_max: 1 << 30, journal_bytes_max: 4 << 30 };

struct FileLog {
    store: FileSessions,
    agent: String,
    /// The name of each of the agent's files.
    name: String,
    file: String,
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
        let busy = Arc::new(Marks::open(storage.clone(), BUSY).await?);
        let dates = Arc::new(Marks::open(storage.clone(), DATED).await?);
        Ok(Self { storage, busy, dates })
    }

    fn log(&self, agent: &str) -> FileLog {
        let name = digest::plain(agent);
        let file = format!("{FOLDER}/{name}");
        FileLog { store: self.clone(), agent: agent.into(), name, file, journal: None }
    }
}

impl SessionStore for FileSessions {
    fn open<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<OpenSession, StoreError>> {
        Box::pin(async move {
            let (log, mut records) = (self.log(agent), Vec::new());
            if files::read(&*self.storage, &log.file).await?.is_some() {
                let keep =
                    |record: &[u8]| records.push(String::from_utf8_lossy(record).into_owned());
                Journal::open(&*self.storage, &path(&log.file), OPTIONS, keep).await?;
            }
            Ok((Box::new(log) as _, records))
        })
    }

    fn busy(&self) -> BoxFuture<'_, Result<Vec<String>, StoreError>> {
        // No record follows a torn marker.
        let parse = |name: &str, agent: &str| (digest::plain(agent) == name).then(|| agent.into());
        Box::pin(async move { Ok(self.busy.read(parse).await?) })
    }

    fn dated(&self, until_ms: u64) -> BoxFuture<'_, Result<Vec<(String, u64)>, StoreError>> {
        let parse = move |name: &str, text: &str| {
            let (ms, agent) = text.strip_prefix(DATE_FORMAT)?.split_once(' ')?;
            let ms = ms.parse().ok().filter(|it| *it <= until_ms)?;
            (digest::plain(agent) == name).then(|| (agent.to_owned(), ms))
        };
        Box::pin(async move { Ok(self.dates.read(parse).await?) })
    }

    fn remove<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let FileLog { name, file, .. } = self.log(agent);
            for file in [format!("{file}.new"), file] {
                files::remove(&*self.storage, &file).await?;
            }
            self.storage.sync_directory(&path(FOLDER)).await?;
            self.busy.erase(&name).await?;
            Ok(self.dates.erase(&name).await?)
        })
    }

    fn problems(&self) -> Vec<String> {
        self.busy.problem.iter().chain(&self.dates.problem).cloned().collect()
    }
}

impl FileLog {
    async fn wake(&mut self) -> Result<&mut Journal, StoreError> {
        if let Some(journal) = self.journal.take() {
            return Ok(self.journal.insert(journal));
        }
        let FileSessions { storage, busy, .. } = &self.store;
        let marker = path(&busy.prepare(&self.name).await?);
        let file = storage.open(&marker, OpenMode::Create).await?;
        file.write_and_sync(0, self.agent.clone().into()).await?;
        storage.sync_directory(&marker.parent()).await?;
        let journal = Journal::open(&**storage, &path(&self.file), OPTIONS, |_| {}).await?;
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
            files::remove(&*self.store.storage, new.as_str()).await?;
            self.journal = Some(Journal::open(&*self.store.storage, &new, OPTIONS, |_| {}).await?);
            self.append(vec![record]).await?;
            self.store.storage.rename(&new, &path(&self.file)).await?;
            Ok(self.store.storage.sync_directory(&path(FOLDER)).await?)
        })
    }

    fn rest(&mut self, dated_ms: Option<u64>) -> BoxFuture<'_, Result<(), StoreError>> {
        self.journal = None;
        Box::pin(async move {
            let FileSessions { storage, busy, dates } = &self.store;
            if let Some(ms) = dated_ms {
                let text = format!("{DATE_FORMAT}{ms} {}", self.agent);
                files::replace(&**storage, &dates.prepare(&self.name).await?, &text).await?;
            }
            Ok(busy.remove(&self.name).await?)
        })
    }
}
