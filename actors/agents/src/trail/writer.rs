//! The writer of segments.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;
use umbel_actors::storage::{OpenMode, Storage, StorageFile};

use crate::trail::checkpoint::Chain;
use crate::trail::segment::{self, Batches, HEADER, Segments};
use crate::trail::{Anchor, Checkpoint, Reader, TrailError, digest, files};

const KEY_PREFIX: &str = "umbel-trail-key 1 ";

/// Time for a former writer to end. It does so shortly after its system, or after its last handle.
const LOCK_WITHIN: Duration = Duration::from_secs(5);

/// The end of a trail.
pub(crate) struct Writer {
    storage: Arc<dyn Storage>,
    key: Ed25519KeyPair,
    segment_bytes: u64,
    segment: u64,
    /// `None` after a failure, because a handle never syncs again then.
    file: Option<Arc<dyn StorageFile>>,
    end: u64,
    chain: Chain,
    pub(crate) checkpoint: Checkpoint,
    /// `None` if the storage has no lock. Each write then looks for the records of another writer.
    lock: Option<OwnedMutexGuard<()>>,
}

impl Writer {
    /// Finds the end of the trail, and removes a batch that a crash has torn.
    pub(crate) async fn open(
        storage: Arc<dyn Storage>,
        anchors: Vec<Arc<dyn Anchor>>,
        segment_bytes: u64,
    ) -> Result<(Self, Reader), TrailError> {
        let lock = match storage.trail_lock() {
            Some(lock) => {
                Some(timeout(LOCK_WITHIN, lock.lock_owned()).await.or(Err(TrailError::InUse))?)
            }
            None => None,
        };
        files::directory(&*storage, "trail").await?;
        storage.sync_directory(&files::path("trail")).await?;
        let last = segment::list(&*storage).await?.pop();
        let key = load_key(&*storage, last).await?;
        let origin = hex::encode(key.public_key());
        if last.is_none() {
            files::replace(&*storage, "trail/key.pub", &format!("{origin}\n")).await?;
            begin_segment(&*storage, &Checkpoint::sign(&key, &Chain::default())).await?;
        }
        let segment = last.unwrap_or(0);
        let bytes = segment::read(&*storage, segment).await?;
        let mut batches = Batches::new(&bytes, segment)?;
        let mut end = bytes.len() - batches.rest.len();
        let mut last_batch = end;
        while let Ok(Some(_)) = batches.advance() {
            (last_batch, end) = (end, bytes.len() - batches.rest.len());
        }
        if !batches.is_torn() {
            return Err(batches.damaged());
        }
        let Batches { checkpoint, chain, .. } = batches;
        if checkpoint.origin != origin || !checkpoint.is_signed() {
            return Err(TrailError::Forged { record: chain.count });
        }
        let reader = Reader { segments: Segments::Folder(storage.clone()), origin, anchors };
        if let Some(ahead) = reader.anchored().await?.iter().find(|it| it.count > chain.count) {
            return Err(TrailError::Missing { from: chain.count + 1, to: ahead.count });
        }
        let file = storage.open(&files::path(&segment::name(segment)), OpenMode::Existing).await?;
        file.truncate(end as u64).await?;
        // After a failed sync, the last batch may be only in the cache of the operating system.
        file.write_and_sync(last_batch as u64, bytes[last_batch..end].to_vec()).await?;
        let (file, end, segment_bytes) = (Some(file), end as u64, segment_bytes.min(64 << 20));
        Ok((
            Self { storage, key, segment_bytes, segment, file, end, chain, checkpoint, lock },
            reader,
        ))
    }

    /// Writes, signs and syncs a batch. After an error, the next call must have the same lines.
    pub(crate) async fn write(&mut self, lines: &[String]) -> Result<(), TrailError> {
        if let (None, Some(file)) = (&self.lock, &self.file)
            && file.length().await.is_ok_and(|it| it > self.end)
        {
            return Err(TrailError::InUse);
        }
        if self.end >= self.segment_bytes && self.chain.count > self.segment {
            self.end = begin_segment(&*self.storage, &self.checkpoint).await?;
            (self.segment, self.file) = (self.chain.count, None);
        }
        let file = match self.file.take() {
            Some(file) => file,
            None => {
                self.storage
                    .open(&files::path(&segment::name(self.segment)), OpenMode::Existing)
                    .await?
            }
        };
        let mut chain = self.chain;
        lines.iter().for_each(|line| chain.add(line.as_bytes()));
        let checkpoint = Checkpoint::sign(&self.key, &chain);
        let text = lines.concat() + &checkpoint.line();
        let end = self.end + text.len() as u64;
        file.write_and_sync(self.end, text.into()).await?;
        (self.file, self.end, self.chain, self.checkpoint) = (Some(file), end, chain, checkpoint);
        Ok(())
    }
}

async fn begin_segment(storage: &dyn Storage, at: &Checkpoint) -> Result<u64, TrailError> {
    let text = HEADER.to_owned() + &at.line();
    files::replace(storage, &segment::name(at.count), &text).await?;
    Ok(text.len() as u64)
}

async fn load_key(
    storage: &dyn Storage,
    segment: Option<u64>,
) -> Result<Ed25519KeyPair, TrailError> {
    let mut text = files::read(storage, "trail/key").await?;
    if text.is_none() && segment.is_none() {
        let new = text.insert(format!("{KEY_PREFIX}{}\n", digest::random::<32>()));
        files::replace(storage, "trail/key", new).await?;
    }
    text.and_then(|text| hex::decode(text.strip_prefix(KEY_PREFIX)?.trim()).ok())
        .and_then(|seed| Ed25519KeyPair::from_seed_unchecked(&seed).ok())
        .ok_or_else(|| {
            TrailError::Unavailable("trail/key is missing or invalid; restore it".into())
        })
}
