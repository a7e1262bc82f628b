//! The open streams of a sandbox: transfers of files, and connections to its ports.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use parking_lot::Mutex;
use rustix::io::Errno;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{Answering, Outcome, Source, Usage};
use crate::sandboxes::SandboxError;
use crate::sandboxes::bandwidth::Pace;
use crate::sandboxes::error::require;
use crate::sandboxes::files::ENTRIES_MAX;
use crate::sandboxes::instance::{Instance, STEP_WITHIN};
use crate::sandboxes::link::{CHUNK_BYTES, Item, Request, STREAMS_MAX, Stream};

/// The time between two signs of life of a stream's holder, which may be on a node that dies.
pub(crate) const RENEW_EVERY: Duration = Duration::from_secs(15);
/// The time without such a sign after which the stream is closed.
const ABANDONED_AFTER: Duration = Duration::from_secs(90);
const PATH_BYTES_MAX: usize = 4096;

#[derive(Default)]
pub(super) struct Streams {
    table: Table,
    opened: u64,
    watchers: JoinSet<()>,
}

#[derive(Clone, Default)]
struct Table(Arc<Mutex<BTreeMap<u64, Entry>>>);

struct Entry {
    end: Arc<End>,
    usage: Usage,
    renewed: watch::Sender<()>,
    moved_bytes: u64,
    /// The size of a download, which is complete with its last byte.
    size_bytes: Option<u64>,
    is_sending: bool,
    is_receiving: bool,
}

impl Drop for Entry {
    fn drop(&mut self) {
        // This also ends the calls that wait on the stream.
        self.end.stream.close();
    }
}

/// The application's end of a stream.
struct End {
    stream: Stream,
    source: Source,
    instance: Arc<Instance>,
    disk_bytes: u64,
    pace: Pace,
}

impl Streams {
    pub(super) fn open(
        &mut self,
        source: Source,
        instance: Arc<Instance>,
        mut usage: Usage,
    ) -> Result<Answering, SandboxError> {
        self.admit(&source, &usage).inspect_err(|why| usage.fail(why))?;
        self.opened += 1;
        let (id, table, (renewed, mut renewals)) =
            (self.opened, self.table.clone(), watch::channel(()));
        let bucket = usage.plan.guard.bucket.as_ref().filter(|_| matches!(source, Source::Port(_)));
        let end = Arc::new(End {
            pace: Pace::new(bucket),
            stream: instance.open(Request::Access(source.clone())),
            source,
            instance,
            disk_bytes: usage.plan.template.resources.quota().disk_bytes,
        });
        let entry = Entry {
            end: end.clone(),
            usage,
            renewed,
            moved_bytes: 0,
            size_bytes: None,
            is_sending: matches!(end.source, Source::Upload(_) | Source::Port(_)),
            is_receiving: true,
        };
        table.0.lock().insert(id, entry);
        let (watched, death) = (table.clone(), end.instance.death());
        while self.watchers.try_join_next().is_some() {}
        self.watchers.spawn(async move {
            let silence = async {
                while let Ok(Ok(())) = timeout(ABANDONED_AFTER, renewals.changed()).await {}
                SandboxError::failed("the caller has abandoned the stream")
            };
            let why = tokio::select! {
                why = silence => why,
                why = death => why,
            };
            watched.fail(id, why);
        });
        Ok(Box::pin(async move {
            match timeout(STEP_WITHIN, end.stream.receive()).await.unwrap_or_default() {
                Some(Item::Opened(size_bytes)) => {
                    table.change(id, |entry| entry.size_bytes = size_bytes);
                    Ok(Outcome::Opened { stream: id, size_bytes })
                }
                other => Err(table.fail(id, end.failure(other).await)),
            }
        }))
    }

    fn admit(&self, source: &Source, usage: &Usage) -> Result<(), SandboxError> {
        source.check()?;
        if let Source::Port(_) = source {
            usage.require_namespaces("ports")?;
        }
        if self.table.0.lock().len() >= STREAMS_MAX {
            return Err(SandboxError::full("transfers and connections at a time", STREAMS_MAX));
        }
        Ok(())
    }

    pub(super) fn send(
        &self,
        id: u64,
        bytes: Option<Vec<u8>>,
    ) -> Result<impl Future<Output = Result<Outcome, SandboxError>> + use<>, SandboxError> {
        let (table, end) = (self.table.clone(), self.table.end(id)?);
        let is_sending = table.0.lock().get(&id).is_some_and(|entry| entry.is_sending);
        require(is_sending, "the stream is closed for writing")?;
        require(bytes.as_ref().map_or(0, Vec::len) <= CHUNK_BYTES, "the chunk is too large")?;
        if bytes.is_none() {
            end.stream.send(Item::End);
            table.change(id, |entry| entry.is_sending = false);
        }
        Ok(async move {
            let bytes = bytes.unwrap_or_default();
            // The end is sent already, so its call must not time out and be repeated.
            if !bytes.is_empty() {
                end.pace.ready().await;
            }
            // The entry stays after a failure, because the stream may hold an answer or the reason.
            let sent = end.stream.write(Item::Data, &bytes).await;
            sent.map_err(|_| SandboxError::Failed(format!("{} is closed", end.source)))?;
            end.pace.count(bytes.len());
            table.change(id, |entry| entry.moved_bytes += bytes.len() as u64);
            Ok(Outcome::Done)
        })
    }

    pub(super) fn receive(
        &self,
        id: u64,
    ) -> Result<impl Future<Output = Result<Outcome, SandboxError>> + use<>, SandboxError> {
        let (table, end) = (self.table.clone(), self.table.end(id)?);
        Ok(async move {
            end.pace.ready().await;
            match end.stream.receive().await {
                Some(Item::Data(bytes)) => {
                    end.pace.count(bytes.len());
                    table.change(id, |entry| entry.moved_bytes += bytes.len() as u64);
                    Ok(Outcome::Data(bytes))
                }
                Some(Item::End) => {
                    table.change(id, |entry| entry.is_receiving = false);
                    Ok(Outcome::Done)
                }
                other => Err(table.fail(id, end.failure(other).await)),
            }
        })
    }

    pub(super) fn renew(&self, id: u64) {
        self.table.change(id, |entry| entry.renewed.send_replace(()));
    }

    pub(super) fn close_all(&self) {
        self.table.0.lock().clear();
    }

    pub(super) fn close(&self, id: u64) {
        let Ok(end) = self.table.end(id) else { return };
        if let Source::Port(_) = end.source {
            self.table.change(id, |entry| (entry.is_sending, entry.is_receiving) = (false, false));
        } else {
            let why = format!("{}: the caller has stopped the transfer", end.source);
            self.table.fail(id, SandboxError::Failed(why));
        }
    }
}

impl Table {
    fn end(&self, id: u64) -> Result<Arc<End>, SandboxError> {
        self.0.lock().get(&id).map(|entry| entry.end.clone()).ok_or_else(closed)
    }

    /// Changes an entry, and removes it if it is complete. So it is gone before its caller's answer.
    fn change(&self, id: u64, change: impl FnOnce(&mut Entry)) {
        let mut entries = self.0.lock();
        let Some(entry) = entries.get_mut(&id) else { return };
        change(entry);
        let is_whole = entry.size_bytes.is_some_and(|size| entry.moved_bytes >= size);
        if is_whole || !(entry.is_sending || entry.is_receiving) {
            entry.usage.succeed(format!("{}: {} bytes", entry.end.source, entry.moved_bytes));
            entries.remove(&id);
        }
    }

    fn fail(&self, id: u64, why: SandboxError) -> SandboxError {
        if let Some(mut entry) = self.0.lock().remove(&id) {
            entry.usage.fail(&why);
        }
        why
    }
}

impl End {
    async fn failure(&self, item: Option<Item>) -> SandboxError {
        let source = &self.source;
        let errno = match item {
            Some(Item::Errno(errno @ 1..4096)) => Errno::from_raw_os_error(errno),
            Some(Item::Failed(why)) => return SandboxError::Failed(format!("{source}: {why}")),
            None | Some(Item::Done) if self.instance.is_alive() => {
                return SandboxError::Failed(format!("{source}: the stream has broken off"));
            }
            other => return self.instance.failure(other).await,
        };
        let invalid = |why: &str| SandboxError::Invalid(format!("{source}: {why}"));
        match errno {
            Errno::NOENT if source.to_string().contains(char::REPLACEMENT_CHARACTER) => {
                SandboxError::NotFound(format!(
                    "{source} does not exist, or its name is not UTF-8: rename such a file by a command"
                ))
            }
            Errno::NOENT => SandboxError::NotFound(format!("{source} does not exist")),
            Errno::CONNREFUSED => SandboxError::NotFound(format!("nothing listens on {source}")),
            Errno::XDEV => invalid("the path leaves the sandbox's files"),
            Errno::LOOP => invalid("the path has a symbolic link: use the path of its target"),
            Errno::NXIO => invalid("it is not a regular file"),
            Errno::ISDIR | Errno::NOTDIR | Errno::ACCESS | Errno::NAMETOOLONG => {
                invalid(&io::Error::from(errno).kind().to_string())
            }
            Errno::NOSPC | Errno::FBIG => {
                SandboxError::full("bytes of files", self.disk_bytes as usize)
            }
            Errno::TOOBIG => SandboxError::full("entries of a listing", ENTRIES_MAX),
            _ => SandboxError::Failed(format!("{source}: {}", io::Error::from(errno))),
        }
    }
}

fn closed() -> SandboxError {
    SandboxError::failed("the stream is closed, or its sandbox has ended")
}

impl Source {
    /// Returns the name of the operation in the audit log.
    pub(super) fn operation(&self) -> &'static str {
        match self {
            Self::Upload(_) => "upload",
            Self::Download(_) => "download",
            Self::List(_) | Self::Tree(_) => "list",
            Self::Port(_) => "port",
        }
    }

    fn check(&self) -> Result<(), SandboxError> {
        match self {
            Self::Port(port) => require(*port > 0, "the port must be from 1 to 65535"),
            Self::Upload(path) | Self::Download(path) | Self::List(path) | Self::Tree(path) => {
                require(
                    path.len() <= PATH_BYTES_MAX && !path.contains('\0'),
                    "a path must have at most 4,096 bytes, and no null character",
                )
            }
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Port(port) => write!(f, "port {port}"),
            Self::Upload(path) | Self::Download(path) | Self::List(path) | Self::Tree(path) => {
                write!(f, "{path:?}")
            }
        }
    }
}
