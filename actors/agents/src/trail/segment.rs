//! The segments of a trail, in a folder or in a shared store, and their parser.

use std::io::BufRead;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use umbel_actors::storage::{OpenMode, Storage};

use crate::trail::checkpoint::Chain;
use crate::trail::{Checkpoint, Record, TrailError, files};

pub(crate) const HEADER: &str = "umbel-trail 1\n";

/// Maximum length of a segment: 64 MiB, and one batch beyond.
const BYTES_MAX: usize = 96 << 20;

const CHECKPOINT: &[u8] = b"{\"origin\"";

type Stored<'a, T> = BoxFuture<'a, Result<T, TrailError>>;

/// The segments and the sealed key of a trail that several nodes write. A segment is known by the number of records
/// before it.
pub trait SharedSegments: Send + Sync + 'static {
    /// Stores a segment durably. Returns `false` if one with this count exists.
    fn insert(&self, count: u64, text: String) -> Stored<'_, bool>;

    /// Returns the next segments from a count on, in order. They are a few megabytes, or a single one.
    fn page(&self, from: u64) -> Stored<'_, Vec<(u64, String)>>;

    /// Returns the last segment that begins at or before a count.
    fn at(&self, count: u64) -> Stored<'_, Option<(u64, String)>>;

    /// Removes the segments that begin before a count.
    fn remove_before(&self, count: u64) -> Stored<'_, ()>;

    /// Returns the sealed key.
    fn key(&self) -> Stored<'_, Option<String>>;

    /// Stores or replaces the sealed key.
    fn set_key(&self, sealed: String) -> Stored<'_, ()>;
}

/// The place of a trail's segments.
#[derive(Clone)]
pub(crate) enum Segments {
    Folder(Arc<dyn Storage>),
    Shared(Arc<dyn SharedSegments>),
}

impl Segments {
    /// Returns at least one segment from a count on, if there is any.
    pub(crate) async fn page(&self, from: u64) -> Result<Vec<(u64, Vec<u8>)>, TrailError> {
        match self {
            Self::Folder(storage) => match list(&**storage).await?.iter().find(|it| **it >= from) {
                Some(&count) => Ok(vec![(count, read(&**storage, count).await?)]),
                None => Ok(Vec::new()),
            },
            Self::Shared(shared) => {
                Ok(shared.page(from).await?.into_iter().map(|it| (it.0, it.1.into())).collect())
            }
        }
    }

    /// Returns the last segment that begins at or before a count.
    pub(crate) async fn at(&self, count: u64) -> Result<Option<(u64, Vec<u8>)>, TrailError> {
        match self {
            Self::Folder(storage) => match list(&**storage).await?.iter().rfind(|it| **it <= count)
            {
                Some(&count) => Ok(Some((count, read(&**storage, count).await?))),
                None => Ok(None),
            },
            Self::Shared(shared) => Ok(shared.at(count).await?.map(|it| (it.0, it.1.into()))),
        }
    }

    /// Returns the count of the last segment.
    pub(crate) async fn last(&self) -> Result<Option<u64>, TrailError> {
        match self {
            Self::Folder(storage) => Ok(list(&**storage).await?.pop()),
            Self::Shared(shared) => Ok(shared.at(u64::MAX).await?.map(|it| it.0)),
        }
    }

    /// Removes the segments that begin before a count.
    pub(crate) async fn remove_before(&self, count: u64) -> Result<(), TrailError> {
        let storage = match self {
            Self::Folder(storage) => &**storage,
            Self::Shared(shared) => return shared.remove_before(count).await,
        };
        for old in list(storage).await?.into_iter().take_while(|it| *it < count) {
            files::remove(storage, &name(old)).await?;
            storage.sync_directory(&files::path("trail")).await?;
        }
        Ok(())
    }
}

/// Returns the last record of a segment.
pub(crate) fn last_record(bytes: &[u8], count: u64) -> Result<Record, TrailError> {
    let mut lines = bytes.rsplit(|byte| *byte == b'\n');
    let last = lines.find_map(|line| serde_json::from_slice::<Record>(line).ok());
    last.ok_or(TrailError::Damaged { record: count.saturating_add(1) })
}

/// Returns the file of the segment that begins after `count` records.
pub(crate) fn name(count: u64) -> String {
    format!("trail/{count:020}.log")
}

/// Returns the counts at which the segments begin, in order.
pub(crate) async fn list(storage: &dyn Storage) -> Result<Vec<u64>, TrailError> {
    let entries = storage.list(&files::path("trail")).await?;
    Ok(entries.iter().filter_map(|it| it.name.strip_suffix(".log")?.parse().ok()).collect())
}

pub(crate) async fn read(storage: &dyn Storage, count: u64) -> Result<Vec<u8>, TrailError> {
    let file = storage.open(&files::path(&name(count)), OpenMode::Existing).await?;
    Ok(file.read(0, BYTES_MAX).await?)
}

/// A cursor over the batches of a segment. It checks the chain, but no signatures.
pub(crate) struct Batches<'a> {
    /// The bytes behind the last whole batch.
    pub(crate) rest: &'a [u8],
    pub(crate) checkpoint: Checkpoint,
    pub(crate) chain: Chain,
}

impl<'a> Batches<'a> {
    pub(crate) fn new(bytes: &'a [u8], count: u64) -> Result<Self, TrailError> {
        let start = || {
            let mut rest = bytes.strip_prefix(HEADER.as_bytes())?;
            let checkpoint = exact(take_line(&mut rest)?)?;
            let chain = checkpoint.position().filter(|it| it.count == count)?;
            Some(Self { rest, checkpoint, chain })
        };
        start().ok_or(TrailError::Damaged { record: count.saturating_add(1) })
    }

    /// Returns the lines of the next batch, or `None` if no checkpoint follows.
    pub(crate) fn advance(&mut self) -> Result<Option<Vec<&'a [u8]>>, TrailError> {
        let (mut rest, mut chain, mut lines) = (self.rest, self.chain, Vec::new());
        while let Some(line) = take_line(&mut rest) {
            if line.starts_with(CHECKPOINT) {
                let checkpoint = exact(line).filter(|it| it.position() == Some(chain));
                *self = Self { rest, chain, checkpoint: checkpoint.ok_or(self.damaged())? };
                return Ok(Some(lines));
            }
            chain.add(line);
            lines.push(line);
        }
        Ok(None)
    }

    /// Returns whether a crash can explain the rest: it is at most one batch.
    pub(crate) fn is_torn(&self) -> bool {
        let mut rest = self.rest;
        while let Some(line) = take_line(&mut rest) {
            if line.starts_with(CHECKPOINT) && serde_json::from_slice::<Checkpoint>(line).is_ok() {
                return rest.is_empty();
            }
        }
        true
    }

    pub(crate) fn damaged(&self) -> TrailError {
        TrailError::Damaged { record: self.chain.count.saturating_add(1) }
    }
}

/// Reads a checkpoint. Its signature covers only the known fields, so the line may have no other bytes.
fn exact(line: &[u8]) -> Option<Checkpoint> {
    serde_json::from_slice::<Checkpoint>(line).ok().filter(|it| it.line().as_bytes() == line)
}

fn take_line<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let all = *rest;
    Some(&all[..rest.skip_until(b'\n').ok()?]).filter(|line| line.ends_with(b"\n"))
}
