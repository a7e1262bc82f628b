//! The handle of a trail.

mod losses;
pub(crate) mod task;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::{Notify, broadcast, watch};
use tokio::time::timeout;
use umbel_actors::System;
use umbel_actors::storage::Storage;

use self::task::{AnyWriter, Task};
use crate::trail::reader::PRUNE;
use crate::trail::segment::Segments;
use crate::trail::shared::{self, Loss, SharedTrail, SharedWriter};
use crate::trail::writer::Writer;
use crate::trail::{Anchor, Checkpoint, Entry, Reader, Record, TrailError, Verified, segment};

const BATCH_MAX: usize = 512;
const QUEUE_BYTES_MAX: usize = 16 << 20;
/// Number of times that another writer of a shared trail may move an anchor first.
const RACES_MAX: u8 = 3;
const COMPARED_MAX: usize = 256;
const ANCHOR_WITHIN: Duration = Duration::from_secs(10);

/// The one writer of the folder `trail` of a storage.
///
/// It runs until its system has stopped. Without [`TrailOptions::keep`], it also ends when its last handle is
/// dropped, and all records are written and anchored.
///
/// ```
/// use std::sync::Arc;
/// use std::time::Duration;
///
/// use umbel::actors::storage::DirStorage;
/// use umbel::agents::trail::{Entry, Query, Trail, TrailOptions};
/// use umbel::{System, tokio};
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let folder = std::env::temp_dir().join(format!("audit-{}", std::process::id()));
///     let (system, storage) = (System::new("shop"), Arc::new(DirStorage::open(&folder).await?));
///     let trail = Trail::open(&system, storage, TrailOptions::default()).await?;
///
///     trail.append(Entry::new("call", "refund", "allowed"))?;
///     trail.append(Entry::new("call", "export", "denied"))?;
///     assert_eq!(trail.verify().await?.records, 2);
///
///     let denied = Query { decision: Some("denied".into()), ..Query::default() };
///     assert_eq!(trail.reader().find(&denied).await?[0].entry.resource, "export");
///
///     system.shutdown(Duration::from_secs(10)).await;
///     Ok(std::fs::remove_dir_all(folder)?)
/// }
/// ```
#[derive(Clone)]
pub struct Trail(
    Arc<Shared>,
    /// `None` in the handles of the writer itself.
    #[expect(dead_code, reason = "only its drop matters")]
    Option<watch::Receiver<()>>,
);

/// The options of a [`Trail`].
#[derive(Clone)]
pub struct TrailOptions {
    /// The anchors. A trail that is shorter than one of them does not open.
    pub anchors: Vec<Arc<dyn Anchor>>,
    /// Length after which a new segment begins. Default and maximum: 64 MiB.
    pub segment_bytes: u64,
    /// Age at which a full segment is removed. Default: never.
    pub keep: Option<Duration>,
}

impl Default for TrailOptions {
    fn default() -> Self {
        Self { anchors: Vec::new(), segment_bytes: 64 << 20, keep: None }
    }
}

/// The progress of a [`Trail`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TrailStatus {
    /// The state on disk.
    pub durable: Checkpoint,
    /// The last record that all anchors have confirmed since the trail was opened.
    pub anchored: u64,
    /// The error of the last write.
    pub write_error: Option<TrailError>,
    /// The error of the last attempt to anchor. A loss in a trail that replicas share stays here until the writer ends.
    pub anchor_error: Option<TrailError>,
}

struct Shared {
    system: System,
    reader: Mutex<Reader>,
    queue: Mutex<Queue>,
    filled: Notify,
    urgent: Notify,
    status: watch::Sender<TrailStatus>,
    followers: broadcast::Sender<Arc<Record>>,
    anchoring: tokio::sync::Mutex<()>,
    /// Recent checkpoints, and whether the chain contains each. They save reading a segment every second.
    compared: Mutex<VecDeque<(Checkpoint, bool)>>,
    /// The last loss that this node has found in a shared trail.
    loss: Mutex<Option<Loss>>,
    keep: Option<Duration>,
    /// Each handle of the program has a receiver.
    handles: watch::Sender<()>,
    closing: Notify,
    /// `None` after the end of the writer.
    task: tokio::sync::Mutex<Option<Task>>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<(String, Record)>,
    bytes: usize,
    /// The number of the last entry, and of the last durable one. They do not count the records of other nodes.
    last: u64,
    written: u64,
}

impl Trail {
    /// Opens a trail, or creates it with a new key.
    ///
    /// # Errors
    /// Returns [`TrailError::Damaged`], and keeps the evidence, if the last segment has damage that no crash
    /// explains. Returns [`TrailError::Forged`] for a wrong signature, and [`TrailError::Missing`] if an anchor is
    /// ahead of the trail. Returns [`TrailError::Unavailable`] if the storage, the key or an anchor cannot be used.
    /// Returns [`TrailError::InUse`] if the storage still has another writer after 5 s.
    pub async fn open(
        system: &System,
        storage: Arc<dyn Storage>,
        options: TrailOptions,
    ) -> Result<Self, TrailError> {
        let trail = Self::open_unsupervised(system, storage, options).await?;
        trail.supervise().await;
        Ok(trail)
    }

    /// Opens a trail for a caller that starts its supervisor.
    ///
    /// # Errors
    /// Returns the errors of [`Self::open`].
    pub(crate) async fn open_unsupervised(
        system: &System,
        storage: Arc<dyn Storage>,
        options: TrailOptions,
    ) -> Result<Self, TrailError> {
        let TrailOptions { anchors, segment_bytes, keep } = options;
        let (writer, reader) = Writer::open(storage, anchors, segment_bytes).await?;
        Ok(Self::start(system, AnyWriter::Folder(writer), reader, keep).await)
    }

    async fn start(
        system: &System,
        writer: AnyWriter,
        reader: Reader,
        keep: Option<Duration>,
    ) -> Self {
        let durable = writer.checkpoint().clone();
        let (handles, handle) = watch::channel(());
        let shared = Arc::new(Shared {
            system: system.clone(),
            reader: Mutex::new(reader),
            queue: Mutex::new(Queue {
                last: durable.count,
                written: durable.count,
                ..Queue::default()
            }),
            compared: Mutex::new([(durable.clone(), true)].into()),
            filled: Notify::new(),
            urgent: Notify::new(),
            status: watch::Sender::new(TrailStatus {
                durable,
                anchored: 0,
                write_error: None,
                anchor_error: None,
            }),
            followers: broadcast::Sender::new(2 * BATCH_MAX),
            anchoring: tokio::sync::Mutex::default(),
            loss: Mutex::default(),
            keep,
            handles,
            closing: Notify::new(),
            task: tokio::sync::Mutex::default(),
        });
        let trail = Self(shared, Some(handle));
        *trail.0.task.lock().await = Some(Task::spawn(&trail, writer));
        trail
    }

    /// Queues an entry, and returns its number. The writer begins to store it within 10 ms.
    ///
    /// In a trail that the replicas of an application share, the records of other replicas can raise that number.
    ///
    /// # Errors
    /// Returns [`TrailError::NotAppended`] if 16 MiB are waiting for the disk.
    pub fn append(&self, entry: Entry) -> Result<u64, TrailError> {
        let mut queue = self.0.queue.lock();
        let record =
            Record { number: queue.last + 1, time_ms: self.now().as_millis() as u64, entry };
        let line = record.line();
        if queue.bytes + line.len() > QUEUE_BYTES_MAX {
            return Err(TrailError::NotAppended("16 MiB are waiting for the disk"));
        }
        queue.bytes += line.len();
        queue.last += 1;
        queue.waiting.push_back((line, record));
        self.0.filled.notify_one();
        Ok(queue.last)
    }

    /// Waits until all entries so far are on disk, or a write has failed.
    ///
    /// # Errors
    /// Returns [`TrailError::Unavailable`] if a write has failed; the writer keeps trying. Returns
    /// [`TrailError::NotAppended`] if the system has stopped before the entries were written.
    pub async fn sync(&self) -> Result<(), TrailError> {
        let (last, mut status) = (self.0.queue.lock().last, self.0.status.subscribe());
        self.0.urgent.notify_one();
        let is_written = || self.0.queue.lock().written >= last;
        let status = status.wait_for(|it| is_written() || it.write_error.is_some()).await;
        let status = status.expect("the trail has the sender");
        status.write_error.clone().filter(|_| !is_written()).map_or(Ok(()), Err)
    }

    /// Syncs, and passes the checkpoint to all anchors. The writer does so once a second by itself.
    ///
    /// In a trail that replicas share, it first looks for that checkpoint in the database, which counts as an anchor
    /// that has 2 s to answer.
    ///
    /// # Errors
    /// Returns the errors of [`Self::sync`]. Returns [`TrailError::Missing`] or [`TrailError::Forged`] if an
    /// anchor contradicts the trail, and [`TrailError::Unavailable`] if one fails or does not answer within
    /// 10 s.
    pub async fn anchor(&self) -> Result<(), TrailError> {
        self.sync().await?;
        let compared = self.compare().await;
        let kept = self.advance_all().await;
        self.loss().map_or(compared.and(kept), Err)
    }

    async fn advance_all(&self) -> Result<(), TrailError> {
        let _alone = self.0.anchoring.lock().await;
        let (checkpoint, anchors) = (self.status().durable, self.reader().anchors);
        self.remember(&checkpoint, true);
        let all = join_all(anchors.iter().map(|anchor| self.advance(&**anchor, &checkpoint)));
        let kept = match timeout(ANCHOR_WITHIN, all).await {
            Ok(all) => all.into_iter().collect(),
            Err(_) => Err(TrailError::Unavailable("an anchor does not answer".into())),
        };
        self.0.status.send_modify(|status| {
            status.anchor_error = self.loss().or_else(|| kept.clone().err());
            if kept.is_ok() {
                status.anchored = checkpoint.count;
            }
        });
        kept
    }

    /// Moves an anchor on. Other writers of the trail may do so at the same time.
    async fn advance(&self, anchor: &dyn Anchor, to: &Checkpoint) -> Result<(), TrailError> {
        let mut repetitions = if self.is_shared() { RACES_MAX } else { 0 };
        loop {
            match self.try_advance(anchor, to).await {
                Err(_) if repetitions > 0 => repetitions -= 1,
                result => return result,
            }
        }
    }

    fn is_shared(&self) -> bool {
        matches!(self.0.reader.lock().segments, Segments::Shared(_))
    }

    /// Moves an anchor on, but leaves it each checkpoint that contradicts the trail.
    async fn try_advance(&self, anchor: &dyn Anchor, to: &Checkpoint) -> Result<(), TrailError> {
        let (mut earlier, mut agreement) = (Vec::new(), Ok(()));
        for last in anchor.last(to.origin.clone()).await? {
            if last.count > to.count && self.is_shared() && self.reader().contains(&last).await? {
                return agreement;
            } else if last.count > to.count {
                agreement = Err(TrailError::Missing { from: to.count + 1, to: last.count });
            } else if self.contains(&last).await? {
                earlier.push(last);
            } else {
                agreement = Err(TrailError::Forged { record: last.count });
            }
        }
        agreement.and(anchor.keep(to.clone(), earlier).await)
    }

    async fn contains(&self, checkpoint: &Checkpoint) -> Result<bool, TrailError> {
        if let Some(known) = self.0.compared.lock().iter().find(|it| it.0 == *checkpoint) {
            return Ok(known.1);
        }
        self.reader().contains(checkpoint).await.inspect(|it| self.remember(checkpoint, *it))
    }

    fn remember(&self, checkpoint: &Checkpoint, is_contained: bool) {
        let mut compared = self.0.compared.lock();
        compared.truncate(COMPARED_MAX - 1);
        compared.push_front((checkpoint.clone(), is_contained));
    }

    /// Adds an anchor that need not be reachable when the trail opens.
    ///
    /// If it contradicts the trail, it keeps its checkpoint, and [`TrailStatus::anchor_error`] reports that.
    pub fn add_anchor(&self, anchor: impl Anchor) {
        self.0.reader.lock().anchors.push(Arc::new(anchor));
        self.0.status.send_modify(|status| status.anchored = 0);
    }

    /// Returns the records that become durable from now on. A receiver can lag by 1,024 records.
    pub fn follow(&self) -> broadcast::Receiver<Arc<Record>> {
        self.0.followers.subscribe()
    }

    /// Returns a reader with this trail's key and anchors.
    pub fn reader(&self) -> Reader {
        self.0.reader.lock().clone()
    }

    /// Syncs, and verifies the whole trail.
    ///
    /// # Errors
    /// Returns the errors of [`Self::sync`] and of [`Reader::verify`].
    pub async fn verify(&self) -> Result<Verified, TrailError> {
        self.sync().await?;
        self.reader().verify().await
    }

    /// Returns the progress of the writer.
    pub fn status(&self) -> TrailStatus {
        self.0.status.borrow().clone()
    }

    /// Removes the full segments that are older than `keep`, and records that.
    ///
    /// # Errors
    /// Returns [`TrailError::Unavailable`] if a segment cannot be read or removed, [`TrailError::Damaged`] if
    /// a full one has no record, and the errors of [`Self::append`] and [`Self::sync`].
    pub async fn prune(&self, keep: Duration) -> Result<(), TrailError> {
        let (segments, oldest) = (self.reader().segments, self.now().saturating_sub(keep));
        let Some(last) = segments.last().await? else { return Ok(()) };
        loop {
            let mut kept = None;
            for (count, bytes) in segments.page(0).await?.iter().take_while(|it| it.0 < last) {
                // A writer of the store could change a time, to have later records removed.
                if self.is_shared() {
                    shared::check(bytes, *count, &self.status().durable.origin)?;
                }
                let record = segment::last_record(bytes, *count)?;
                if Duration::from_millis(record.time_ms) > oldest {
                    break;
                }
                kept = Some(record.number.clamp(count + 1, last));
            }
            let Some(kept) = kept else { return Ok(()) };
            self.append(Entry::new(PRUNE, &kept.to_string(), "done"))?;
            self.sync().await?;
            segments.remove_before(kept).await?;
        }
    }

    fn now(&self) -> Duration {
        self.0.system.clock().now()
    }
}

/// Opens a shared trail for a caller that starts its supervisor.
///
/// # Errors
/// Returns the errors of [`Trail::open`].
pub async fn open_shared(
    system: &System,
    shared: SharedTrail,
    options: TrailOptions,
) -> Result<Trail, TrailError> {
    let now_ms = system.clock().now().as_millis() as u64;
    let (writer, reader) = SharedWriter::open(shared, options.anchors, now_ms).await?;
    Ok(Trail::start(system, AnyWriter::Shared(writer), reader, options.keep).await)
}
