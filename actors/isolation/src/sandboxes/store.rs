//! The state directory: the hibernated sandboxes and the templates that outlive their application.
//!
//! Each thing is written and synced below `umbel-unfinished`, and then renamed to its place. A
//! removal takes the opposite way. So a crash leaves each thing whole or absent, and the next start
//! only has to empty that directory.

mod record;
mod slot;

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use umbel_actors::storage::{DirStorage, StorageError};

pub(crate) use self::record::Record;
pub(crate) use self::slot::Slot;
use crate::sandboxes::{SandboxError, Template};

const SANDBOXES: &str = "sandboxes";
const TEMPLATES: &str = "templates";
const UNFINISHED: &str = "umbel-unfinished";
const PROBLEMS_MAX: usize = 10_000;

pub(crate) struct Store {
    root: PathBuf,
    /// The lock of the directory, until the shutdown. Each change holds it for reading.
    lock: RwLock<Option<DirStorage>>,
    /// The identity of this program's binary, which is a part of each memory image.
    pub(crate) binary: String,
    /// The stored templates that were not registered again since the start.
    inherited: Mutex<BTreeSet<String>>,
    pub(crate) problems: Mutex<Vec<String>>,
}

/// The readable content of a state directory.
#[derive(Default)]
pub(crate) struct Content {
    pub(crate) templates: Vec<(String, Template)>,
    pub(crate) sandboxes: Vec<(Record, PathBuf)>,
}

impl Store {
    /// Locks a directory, removes its unfinished things, and reads the others.
    pub(crate) async fn open(root: &Path) -> Result<(Arc<Self>, Content), SandboxError> {
        let (root, lock) = (root.to_owned(), lock(root).await?);
        let opening = tokio::task::spawn_blocking(move || {
            let opened = Self::prepare(lock).and_then(|store| Ok((store.read()?, store)));
            opened.map_err(|why| unusable(&root, why))
        });
        let (content, store) = opening.await.map_err(SandboxError::failed)??;
        Ok((Arc::new(store), content))
    }

    fn prepare(lock: DirStorage) -> io::Result<Self> {
        let root = lock.path().canonicalize()?;
        let _ = fs::remove_dir_all(root.join(UNFINISHED));
        for name in [SANDBOXES, TEMPLATES, UNFINISHED] {
            DirBuilder::new().recursive(true).mode(0o700).create(root.join(name))?;
        }
        sync(&root)?;
        Ok(Self {
            root,
            lock: RwLock::new(Some(lock)),
            binary: record::binary()?,
            inherited: Mutex::default(),
            problems: Mutex::default(),
        })
    }

    fn read(&self) -> io::Result<Content> {
        let templates = self.read_all(TEMPLATES, |name, path| {
            record::read_template(name, path).map(|template| (name.to_owned(), template))
        })?;
        self.inherited.lock().extend(templates.iter().map(|(name, _)| name.clone()));
        Ok(Content { templates, sandboxes: self.read_sandboxes()? })
    }

    /// Reads the records of the hibernated sandboxes. It blocks.
    pub(crate) fn read_sandboxes(&self) -> io::Result<Vec<(Record, PathBuf)>> {
        self.read_all(SANDBOXES, |id, path| Ok((Record::read(id, path)?, path.to_owned())))
    }

    /// Reads the entries of a folder in the order of their names. Reports and skips the unreadable ones.
    fn read_all<T>(
        &self,
        folder: &str,
        read: impl Fn(&str, &Path) -> Result<T, SandboxError>,
    ) -> io::Result<Vec<T>> {
        let paths = fs::read_dir(self.root.join(folder))?.map(|entry| Ok(entry?.path()));
        let paths: BTreeSet<_> = paths.collect::<io::Result<_>>()?;
        let readable = paths.iter().filter_map(|path| {
            read(&path.file_name()?.to_string_lossy(), path)
                .map_err(|why| self.skip(path, why))
                .ok()
        });
        Ok(readable.collect())
    }

    pub(crate) fn skip(&self, path: &Path, why: SandboxError) {
        self.report(format!("cannot load {}: {why}; repair or remove it", path.display()));
    }

    pub(crate) fn report(&self, problem: String) {
        tracing::error!("{problem}");
        let mut problems = self.problems.lock();
        if problems.len() < PROBLEMS_MAX {
            problems.push(problem);
        }
    }

    /// Waits for the changes in progress, refuses later ones, and unlocks the directory.
    pub(crate) async fn close(self: Arc<Self>) {
        let _ = tokio::task::spawn_blocking(move || drop(self.lock.write().take())).await;
    }

    /// Returns the directory in which an image is written.
    pub(crate) fn unfinished(&self) -> PathBuf {
        self.root.join(UNFINISHED)
    }

    pub(crate) fn template_path(&self, name: &str) -> PathBuf {
        self.root.join(TEMPLATES).join(name)
    }

    pub(crate) fn sandbox_path(&self, id: &str) -> PathBuf {
        self.root.join(SANDBOXES).join(id)
    }

    pub(crate) fn is_inherited(&self, template: &str) -> bool {
        self.inherited.lock().contains(template)
    }

    /// Writes a template, and blocks until it is durable.
    pub(crate) fn save_template(
        &self,
        name: &str,
        template: &Template,
    ) -> Result<(), SandboxError> {
        let saved = self.change(|| {
            let file = tempfile::NamedTempFile::new_in(self.unfinished())?;
            record::write_template(file.as_file(), template)?;
            file.persist(self.template_path(name))?;
            sync(&self.root.join(TEMPLATES))
        });
        saved.map_err(|why| SandboxError::Failed(format!("cannot store the template: {why}")))?;
        self.inherited.lock().remove(name);
        Ok(())
    }

    fn change(&self, change: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let lock = self.lock.read();
        lock.as_ref().ok_or_else(|| io::Error::other("the sandboxes were shut down"))?;
        change().map_err(|why| io::Error::other(format!("{}: {why}", self.root.display())))
    }
}

/// Locks a directory. Waits a second, because a process that is just being started shares the lock of its parent.
async fn lock(root: &Path) -> Result<DirStorage, SandboxError> {
    for _ in 0..20 {
        match DirStorage::open(root).await {
            Err(StorageError::InUse { .. }) => tokio::time::sleep(Duration::from_millis(50)).await,
            opened => return opened.map_err(|why| unusable(root, why)),
        }
    }
    Err(unusable(root, "another application uses it; stop that one, or choose another directory"))
}

fn unusable(root: &Path, why: impl std::fmt::Display) -> SandboxError {
    SandboxError::Invalid(format!("cannot use the state directory {}: {why}", root.display()))
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
