//! The link between the application and a sandbox's init process: many streams over two pipes.
//!
//! Pipes cross every isolation level, and survive a checkpoint. Each request, command and network
//! connection is one stream. Everything is bounded, because the init process may be taken over.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::{Notify, Semaphore, mpsc, watch};

use crate::confine::frame;
use crate::sandboxes::access::Source;
use crate::sandboxes::bandwidth::Pace;
use crate::sandboxes::command::DIRECTORY;
use crate::sandboxes::network::Forward;
use crate::sandboxes::{Command, Exit, TerminalSize};

/// Maximum number of commands of a sandbox at a time, and of its connections.
pub(crate) const STREAMS_MAX: usize = 64;
pub(crate) const CHUNK_BYTES: usize = 32 << 10;
/// The number of chunks that a stream may send before the receiver has taken one.
const WINDOW: usize = 2;
/// Maximum number of unsent frames. Streams that keep to their windows never reach it.
const OUTBOX: usize = 4096;
/// The id that marks the end of the outbox.
const NO_STREAM: u64 = 0;

/// The purpose of a stream.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Setup(Setup),
    /// Adds the variables and the working directory of one sandbox to its setup.
    Assign {
        env: BTreeMap<String, String>,
        directory: Option<String>,
    },
    /// Also ends a `Sleep`.
    Ping,
    /// Fails if a checkpoint could destroy the sandbox.
    MaySleep,
    /// Closes all other streams and opens none, so that no frame is in a pipe during a checkpoint.
    Sleep,
    Run(Program),
    /// Makes all files readable, and answers with the list of their earlier modes.
    Unlock,
    /// Answers with an archive of all files. Each `Stderr` between its chunks is a sign of progress.
    Pack(Packing),
    /// Restores the modes of a list.
    Relock(Vec<u8>),
    Access(Source),
    /// Resizes the terminal of a job.
    Resize(String, TerminalSize),
    /// Kills all processes, and answers when they have ended.
    Kill,
    Stop,
    Continue,
    /// Asks all processes to end, and answers when they have.
    Terminate,
    /// The only request of the init process: a connection to `host:port`.
    Connect(String),
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Setup {
    pub(crate) env: BTreeMap<String, String>,
    /// `None` without a network.
    pub(crate) forwards: Option<Vec<Forward>>,
    /// The limit of processes, if the host's kernel does not see them.
    pub(crate) processes: Option<u64>,
    /// The memory limit, if it is enforced inside the sandbox.
    pub(crate) memory_bytes: Option<u64>,
    /// Whether the kernel is gVisor, which leaves that limit to the init process.
    pub(crate) is_on_gvisor: bool,
    /// The working directory of commands, relative to their home.
    pub(crate) directory: Option<String>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Packing {
    /// The room that the files will have at the resume.
    pub(crate) disk_bytes: u64,
    /// Whether the kernel hides the holes of files, so that only their zeros show them.
    pub(crate) searches_holes: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Program {
    pub(crate) arguments: Vec<String>,
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) agent_id: Option<String>,
    /// Whether Umbel itself has chosen the program.
    pub(crate) is_trusted: bool,
    pub(crate) directory: Option<String>,
    /// The id of the job, and the size of its terminal.
    pub(crate) terminal: Option<(String, TerminalSize)>,
}

impl Program {
    pub(crate) fn of(command: Command, agent_id: Option<String>) -> Self {
        let Command { arguments, mut env, .. } = command;
        Self { directory: env.remove(DIRECTORY), arguments, env, agent_id, ..Self::default() }
    }
}

/// An element of a stream. Bytes follow their frame instead of being JSON.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Item {
    Open(Request),
    Data(#[serde(skip)] Vec<u8>),
    Stderr(#[serde(skip)] Vec<u8>),
    /// The receiver has taken a chunk.
    Taken,
    /// No more data follows in this direction.
    End,
    Done,
    Exit(Exit),
    /// A file or a port is open. This many bytes follow, if their number is known.
    Opened(Option<u64>),
    /// The system has refused an access with this error number.
    Errno(i32),
    Refused,
    Failed(String),
    Close,
}

impl Item {
    fn bytes(&mut self) -> Option<&mut Vec<u8>> {
        if let Self::Data(bytes) | Self::Stderr(bytes) = self { Some(bytes) } else { None }
    }
}

/// The streams that the other side opens.
pub(crate) type Incoming = mpsc::Receiver<(Request, Stream)>;

/// An end of a link. Its value is the parity of the streams that it opens.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Side {
    Application,
    Init,
}

pub(crate) struct Link {
    side: Side,
    outbox: mpsc::Sender<(u64, Item)>,
    overflow: Notify,
    streams: Mutex<Streams>,
}

#[derive(Default)]
struct Streams {
    open: BTreeMap<u64, Inlet>,
    count: u64,
    is_asleep: bool,
}

/// The link's part of a stream. Dropping it closes the stream.
struct Inlet {
    items: mpsc::Sender<Item>,
    credit: Arc<Semaphore>,
    _open: watch::Receiver<()>,
}

impl Drop for Inlet {
    fn drop(&mut self) {
        self.credit.close();
    }
}

impl Link {
    /// Creates a link. The future carries its frames until a pipe closes or the other side breaks a rule.
    pub(crate) fn new(
        side: Side,
        from: impl AsyncRead + Unpin,
        to: impl AsyncWrite + Unpin,
    ) -> (Arc<Self>, Incoming, impl Future<Output = ()>) {
        let ((outbox, unsent), (opened, incoming)) = (mpsc::channel(OUTBOX), mpsc::channel(1));
        let link =
            Arc::new(Self { side, outbox, overflow: Notify::new(), streams: Mutex::default() });
        (link.clone(), incoming, async move {
            tokio::select! {
                _ = link.read(BufReader::new(from), opened) => {}
                _ = write(to, unsent) => {}
                () = link.overflow.notified() => {}
            }
            link.streams.lock().open.clear();
        })
    }

    /// Opens a stream. On a link that is closed or asleep, the stream is closed already.
    pub(crate) fn open(self: &Arc<Self>, request: Request) -> Stream {
        let stream = self.add(None, &request);
        stream.send(Item::Open(request));
        stream
    }

    pub(crate) async fn closed(&self) {
        self.outbox.closed().await;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.outbox.is_closed()
    }

    /// Writes the unsent frames, and ends the link without closing a stream of the other side.
    pub(crate) async fn finish(&self) {
        self.post(NO_STREAM, Item::Close);
        self.closed().await;
    }

    fn add(self: &Arc<Self>, id: Option<u64>, request: &Request) -> Stream {
        let ((items, received), credit) =
            (mpsc::channel(WINDOW + 4), Arc::new(Semaphore::new(WINDOW)));
        let (closing, open) = watch::channel(());
        let inlet = Inlet { items, credit: credit.clone(), _open: open };
        let mut streams = self.streams.lock();
        streams.count += 1;
        let id = id.unwrap_or(streams.count * 2 + self.side as u64);
        let is_sleep = matches!(request, Request::Sleep);
        if is_sleep {
            streams.open.clear();
        }
        streams.is_asleep = is_sleep || (streams.is_asleep && !matches!(request, Request::Ping));
        if !self.is_closed() && (is_sleep || !streams.is_asleep) {
            streams.open.insert(id, inlet);
        }
        Stream { id, link: self.clone(), received: received.into(), credit, closing }
    }

    fn post(&self, id: u64, item: Item) {
        if self.outbox.try_send((id, item)).is_err() {
            self.overflow.notify_one();
        }
    }

    async fn read(
        self: &Arc<Self>,
        mut from: impl AsyncRead + Unpin,
        opened: mpsc::Sender<(Request, Stream)>,
    ) -> io::Result<()> {
        let is_trusted = self.side == Side::Init;
        let broken = || Err(io::ErrorKind::InvalidData.into());
        loop {
            let (id, mut item, length): (u64, Item, u16) =
                frame::receive(&mut from, if is_trusted { usize::MAX } else { 4096 }).await?;
            if let Some(bytes) = item.bytes() {
                *bytes = vec![0; length.into()];
                from.read_exact(bytes).await?;
            }
            if let Item::Open(request) = item {
                if id % 2 == self.side as u64
                    || !(is_trusted || matches!(request, Request::Connect(_)))
                {
                    return broken();
                }
                let stream = self.add(Some(id), &request);
                let _ = opened.send((request, stream)).await;
                continue;
            }
            let mut streams = self.streams.lock();
            let Some(inlet) = streams.open.get(&id) else { continue };
            match item {
                Item::Close => drop(streams.open.remove(&id)),
                Item::Taken if inlet.credit.available_permits() >= WINDOW => return broken(),
                Item::Taken => inlet.credit.add_permits(1),
                item => inlet.items.try_send(item).or_else(|_| broken())?,
            }
        }
    }
}

async fn write(
    mut to: impl AsyncWrite + Unpin,
    mut unsent: mpsc::Receiver<(u64, Item)>,
) -> io::Result<()> {
    while let Some((id, item)) = unsent.recv().await.filter(|(id, _)| *id != NO_STREAM) {
        to.write_all(&encode(id, item)?).await?;
    }
    Ok(())
}

fn encode(id: u64, mut item: Item) -> io::Result<Vec<u8>> {
    let (bytes, mut frame) = (item.bytes().map(std::mem::take).unwrap_or_default(), Vec::new());
    frame::write(&mut frame, &(id, item, bytes.len()))?;
    frame.extend_from_slice(&bytes);
    Ok(frame)
}

/// One end of a stream. Dropping it closes the other end, which still receives what was sent.
pub(crate) struct Stream {
    id: u64,
    pub(crate) link: Arc<Link>,
    received: tokio::sync::Mutex<mpsc::Receiver<Item>>,
    credit: Arc<Semaphore>,
    closing: watch::Sender<()>,
}

impl Stream {
    /// Sends an item without bytes, unless the stream is closed.
    pub(crate) fn send(&self, item: Item) {
        // The lock orders this frame before a `Sleep`.
        let _streams = self.link.streams.lock();
        if !self.credit.is_closed() {
            self.link.post(self.id, item);
        }
    }

    /// Writes an item to the pipe of a link that has finished.
    pub(crate) fn answer_directly(self, mut to: impl io::Write, item: Item) -> io::Result<()> {
        to.write_all(&encode(self.id, item)?)
    }

    /// Sends bytes as items of a kind, as fast as the receiver takes them.
    pub(crate) async fn write(&self, kind: fn(Vec<u8>) -> Item, bytes: &[u8]) -> io::Result<()> {
        for chunk in bytes.chunks(CHUNK_BYTES) {
            self.credit.acquire().await.map_err(|_| io::ErrorKind::BrokenPipe)?.forget();
            self.send(kind(chunk.into()));
        }
        Ok(())
    }

    /// Sends all bytes of a reader, and then the end.
    pub(crate) async fn write_from(&self, from: impl AsyncRead + Unpin) -> io::Result<()> {
        self.write_at(&Pace::new(None), from).await
    }

    async fn write_at(&self, pace: &Pace, mut from: impl AsyncRead + Unpin) -> io::Result<()> {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        while from.read_buf(&mut chunk).await? > 0 {
            pace.admit(chunk.len()).await;
            self.write(Item::Data, &chunk).await?;
            chunk.clear();
        }
        self.send(Item::End);
        Ok(())
    }

    pub(crate) async fn receive(&self) -> Option<Item> {
        let mut item = self.received.lock().await.recv().await?;
        if item.bytes().is_some() {
            self.send(Item::Taken);
        }
        Some(item)
    }

    /// Waits until the stream is closed. Items may still be unread.
    pub(crate) async fn closed(&self) {
        self.closing.closed().await;
    }

    /// Copies between the stream and a socket, until both directions have ended or one side is gone.
    pub(crate) async fn relay(&self, socket: impl AsyncRead + AsyncWrite) {
        self.relay_at(&Pace::new(None), socket).await;
    }

    /// Relays within a limit of bandwidth.
    pub(crate) async fn relay_at(&self, pace: &Pace, socket: impl AsyncRead + AsyncWrite) {
        let (from, mut to) = tokio::io::split(socket);
        let outward = async {
            tokio::select! {
                biased;
                () = self.closed() => Ok(()),
                sent = self.write_at(pace, from) => if self.credit.is_closed() { Ok(()) } else { sent },
            }
        };
        let inward = async {
            while let Some(Item::Data(bytes)) = self.receive().await {
                pace.admit(bytes.len()).await;
                if to.write_all(&bytes).await.is_err() {
                    // The socket may still have an answer to read.
                    return Ok(());
                }
            }
            to.shutdown().await.or(Ok(()))
        };
        let _ = tokio::try_join!(outward, inward);
    }

    /// Closes the stream, and so ends all waits on it.
    pub(crate) fn close(&self) {
        let mut streams = self.link.streams.lock();
        if !self.credit.is_closed() && streams.open.remove(&self.id).is_some() && !streams.is_asleep
        {
            self.link.post(self.id, Item::Close);
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.close();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn an_init_process_that_breaks_a_rule_loses_its_link() {
        let connect = || Item::Open(Request::Connect(String::new()));
        let offences: [Vec<(u64, Item)>; 6] = [
            vec![(1, Item::Open(Request::Sleep))],
            vec![(2, connect())],
            vec![(2, Item::Taken)],
            vec![(2, Item::Failed("x".repeat(5_000)))],
            (0..10).map(|_| (2, Item::Data(Vec::new()))).collect(),
            (0..2 * OUTBOX).map(|_| (1, connect())).collect(),
        ];
        for frames in offences {
            let ((from, mut init), (to, _unread)) =
                (tokio::io::duplex(1 << 20), tokio::io::duplex(1));
            let (link, _, carrying) = Link::new(Side::Application, from, to);
            let stream = link.open(Request::Ping);
            for (id, item) in frames {
                frame::send(&mut init, &(id, item, 0)).await.unwrap();
            }
            tokio::time::timeout(Duration::from_secs(60), carrying).await.unwrap();
            assert!(link.is_closed() && stream.write(Item::Data, b"x").await.is_err());
        }
    }
}
