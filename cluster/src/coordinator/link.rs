//! A link that is up.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::wire::Deliver;
use umbel_actors::{Address, Exit};

use super::Coordinate;
use super::bulk::BulkDial;
use super::farewell::{self, BUSY_TIMEOUT, CLOSE_TIMEOUT};
use super::lane_checks::LaneChecks;
use super::lane_connection::LaneConnection;
use super::progress::Progress;
use crate::context::NodeContext;
use crate::lane::{
    Bulk, BulkThread, ControlEnd, ControlLane, ControlMessage, ControlReader, ControlSender,
    DataLane, LaneEnd,
};
use crate::observe::observed::LinkReading;
use crate::observe::path::PathReading;
use crate::peer::{Peer, PeerLink, WATCHES_MAX};
use crate::protocol::{Control, Ended, Endpoint, Lane, LinkEnd, LinkId, Reason};
use crate::task::{spawn_owned, spawn_owned_on};
use crate::topics::is_heartbeat;
use crate::transport::{ByteStream, Renewable, break_text};

/// Maximum number of control messages of one peer in the coordinator's mailbox. Each may be as
/// large as a frame, and the messages of all other peers wait behind them.
const CONTROL_QUEUE_MAX: usize = 4;

/// A link that is up: its lanes, their tasks, and the peer's watches on actors of this node.
pub(super) struct Link {
    pub(super) id: LinkId,
    pub(super) peer: Arc<Peer>,
    pub(super) control: ControlSender,
    data: Arc<DataLane>,
    tasks: Tasks,
    /// The runtime of the data lane. It also times a farewell, so that a busy application still gets the last messages.
    application: Handle,
    thread: Arc<BulkThread>,
    /// The connection of each lane, except the rider's. Only connections in this map are replaced
    /// when they are due.
    pub(super) connections: BTreeMap<Lane, LaneConnection>,
    /// The endpoint that was dialled, if this node dialled the link.
    pub(super) dialled: Option<Endpoint>,
    /// Tasks that wait for watched actors to stop and report their ends, by the peer's tokens.
    watched: BTreeMap<u64, AbortOnDropHandle<()>>,
    /// The time of the last control message.
    pub(super) heard_at: Instant,
    /// The oldest ping without an answer.
    pinged: Option<(u64, Instant)>,
    round_trip: Option<Duration>,
    pub(super) lane_checks: LaneChecks,
    ping_interval: Duration,
    /// The number of missed pings at which a lane has stalled.
    missed_max: u32,
}

/// The first connections of a link.
pub(super) struct Streams {
    pub(super) control: Box<dyn ByteStream>,
    pub(super) data: Renewable,
}

/// The tasks that drive the lanes of a link.
struct Tasks {
    data: AbortOnDropHandle<()>,
    control_reader: AbortOnDropHandle<()>,
    control_writer: AbortOnDropHandle<()>,
    /// Opens and then drives the bulk lane. `None` if the peer has to open it and has not done so.
    bulk: Option<AbortOnDropHandle<()>>,
}

impl Link {
    /// Starts the tasks of the lanes. From now on, messages can be sent to the peer. Received
    /// messages go to `own`.
    pub(super) fn open(
        id: LinkId,
        peer: Arc<Peer>,
        context: &Arc<NodeContext>,
        streams: Streams,
        thread: Arc<BulkThread>,
        own: &Address<Coordinate>,
    ) -> Self {
        let bounds = context.config.lane_bounds();
        let data = DataLane::new(context.clone(), peer.id.name.as_str().into(), &bounds);
        let control = ControlSender::new(data.signals.clone());
        let (reader, writer) = ControlLane::new(streams.control).split();
        let mut lane_checks = LaneChecks::default();
        let stream = lane_checks.watch(Lane::Data, streams.data);
        let application = context.runtimes.application.clone();
        let tasks = Tasks {
            data: spawn_owned_on(&application, drive(id, data.clone().run(stream), own.clone())),
            control_reader: spawn_owned(read_control(id, reader, own.clone())),
            control_writer: spawn_owned({
                let (own, sender) = (own.clone(), control.clone());
                let (context, to) = (context.clone(), peer.id.clone());
                async move {
                    if let Err(why) = writer.run(sender, || context.room(&to)).await {
                        let why = LinkEnd::Broken(Reason::cut(break_text(&why)));
                        let _ = own.tell(Coordinate::LaneEnded(id, why)).await;
                    }
                }
            }),
            bulk: None,
        };
        let wire = data.clone();
        peer.set_link(PeerLink { id, control: control.clone(), data: data.clone(), wire });
        let (connections, watched) = (BTreeMap::new(), BTreeMap::new());
        Self {
            id,
            peer,
            control,
            data,
            tasks,
            application,
            thread,
            connections,
            dialled: None,
            watched,
            heard_at: Instant::now(),
            pinged: None,
            round_trip: None,
            lane_checks,
            ping_interval: context.config.peers.ping_interval,
            missed_max: Progress::missed_max(&context.config.peers),
        }
    }

    pub(super) fn ping(&mut self, token: u64) {
        self.pinged.get_or_insert((token, Instant::now()));
        self.lane_checks.ping();
        self.control.send(&Control::Ping { token });
    }

    /// Answers a ping. A heartbeat is answered on every lane.
    pub(super) fn pinged_by_peer(&mut self, token: u64) {
        self.control.send(&Control::Pong { token });
        if is_heartbeat(token) {
            let sent = ControlMessage::Sent(self.lane_checks.answer(&self.data));
            ControlSender::send_to_all([&self.control], &sent);
        }
    }

    /// Returns whether a lane has delivered nothing for so long that the link must end.
    pub(super) fn has_stalled(&self) -> bool {
        self.lane_checks.worst().is_some_and(|(_, missed)| missed >= self.missed_max)
    }

    /// Returns a lane that has missed at least two pings, and the time that they took.
    pub(super) fn stalled_lane(&self) -> Option<(Lane, Duration)> {
        let (lane, missed) = self.lane_checks.worst().filter(|(_, missed)| *missed >= 2)?;
        Some((lane, self.ping_interval.saturating_mul(missed)))
    }

    pub(super) fn ponged(&mut self, token: u64) {
        self.data.ponged(token);
        if let Some((_, at)) = self.pinged.take_if(|(sent, _)| *sent == token) {
            self.round_trip = Some(self.heard_at - at);
        }
    }

    /// Returns the counters that operators see.
    pub(super) fn read(&self) -> LinkReading {
        LinkReading {
            peer: self.peer.id.clone(),
            heard_at: self.heard_at,
            round_trip: self.round_trip,
            sent_bytes: self.lane_checks.written_bytes(Lane::Data),
            unsent_bytes: (self.data.bytes() + self.control.bytes()) as u64,
            open_asks: self.data.open_asks().ours as u64,
            paused_actor: self.data.paused_actor(),
            stalled: self.stalled_lane(),
            expired_asks: self.data.expired_asks(),
            path: self.read_path(),
        }
    }

    fn read_path(&self) -> PathReading {
        let path = |lane| self.connections.get(&lane).map(|connection| &connection.path);
        let counters = |lane| path(lane)?.sensor.read();
        PathReading {
            control: counters(Lane::Control),
            data: counters(Lane::Data),
            fallbacks: self.connections.values().map(|it| it.path.fallbacks).max().unwrap_or(0),
            origin: path(Lane::Control).and_then(|path| path.origin.clone()),
        }
    }

    /// Starts a task that opens the bulk lane on first use by either end, and then notifies `own`.
    pub(super) fn open_bulk_when_wanted(&mut self, dial: BulkDial, own: &Address<Coordinate>) {
        let (lane, thread, own) = (self.data.clone(), self.thread.clone(), own.clone());
        self.tasks.bulk = Some(spawn_owned(async move {
            lane.bulk.until_wanted().await;
            // Dial on the runtime of the bulk thread, because that runtime will read from the
            // connection.
            let dialling = async move {
                let _ = own.tell(dial.run().await).await;
            };
            let _ =
                spawn_owned_on(&thread.runtime().unwrap_or_else(Handle::current), dialling).await;
        }));
    }

    /// Starts to drive an opened bulk lane. `limit` is the peer's maximum message size, if it is
    /// already known.
    ///
    /// If the peer opens the lane a second time, it has lost the first connection. The new task
    /// replaces the old one.
    pub(super) fn open_bulk(
        &mut self,
        stream: Renewable,
        limit: Option<u64>,
        own: &Address<Coordinate>,
    ) {
        let stream = self.lane_checks.watch(Lane::Bulk, stream);
        let running = drive(self.id, Bulk::run(self.data.clone(), stream, limit), own.clone());
        let runtime = self.thread.runtime().unwrap_or_else(|| self.application.clone());
        self.tasks.bulk = Some(spawn_owned_on(&runtime, running));
    }

    pub(super) fn tear_down(self) {
        self.control.close();
        self.data.close();
        self.data.bulk.close();
    }

    /// Closes the link and tells the peer the reason. Nothing more is read from the peer. The
    /// connections stay open until it has closed its side, or for [`CLOSE_TIMEOUT`].
    pub(super) fn close_with_reason(self, why: LinkEnd) -> AbortOnDropHandle<()> {
        self.control.send(&Control::Parting(why));
        self.control.close();
        self.data.close();
        self.data.bulk.close();
        for lane in [Lane::Data, Lane::Bulk] {
            if let Some(connection) = self.connections.get(&lane) {
                connection.renewal.halt();
            }
        }
        let Self { tasks, thread, .. } = self;
        let Tasks { data, control_reader, control_writer, bulk } = tasks;
        spawn_owned(async move {
            let closed = async { tokio::join!(control_reader, control_writer) };
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, closed).await;
            // Close these lanes last. Otherwise the peer would see them end before it has read the
            // reason.
            drop((data, bulk, thread));
        })
    }

    /// Closes the link so that all messages arrive that this node sent before its goodbye, and that
    /// the peer sent before receiving it. [`farewell::while_moving`] limits its time.
    ///
    /// The peer answers by closing both lanes, or by a goodbye of its own. When its control lane
    /// has ended, this node closes the data lane.
    pub(super) fn say_goodbye(self) -> AbortOnDropHandle<()> {
        self.control.send(&Control::Goodbye);
        self.control.close();
        self.data.close_after_peer();
        self.data.bulk.close_after_peer();
        let Self { data: lane, tasks, thread, lane_checks, .. } = self;
        let Tasks { data, control_reader, control_writer, bulk } = tasks;
        let watches = WatchesGuard(lane.clone());
        spawn_owned_on(&self.application, async move {
            let moved_bytes = || lane_checks.moved_bytes();
            if farewell::while_moving(control_reader, CLOSE_TIMEOUT, moved_bytes).await {
                lane.close();
                lane.bulk.close();
                let done = async { tokio::join!(data, control_writer, end_of_bulk(&lane, bulk)) };
                farewell::while_moving(done, BUSY_TIMEOUT, moved_bytes).await;
            }
            // The bulk lane needs its thread until here.
            drop((watches, thread));
        })
    }

    /// Closes the link after the peer has said goodbye.
    pub(super) fn answer_goodbye(self) -> AbortOnDropHandle<()> {
        self.control.close();
        self.data.close();
        self.data.bulk.close();
        let Self { data: lane, tasks, thread, lane_checks, .. } = self;
        let Tasks { data, control_reader, control_writer, bulk } = tasks;
        let watches = WatchesGuard(lane.clone());
        spawn_owned_on(&self.application, async move {
            let bulk = end_of_bulk(&lane, bulk);
            let done = async { tokio::join!(data, control_reader, control_writer, bulk) };
            farewell::while_moving(done, BUSY_TIMEOUT, || lane_checks.moved_bytes()).await;
            drop((watches, thread));
        })
    }

    /// Starts to watch an actor for the peer. `own` is notified after the end has been reported.
    ///
    /// A report that waits still counts as a watch, so [`WATCHES_MAX`] limits these reports too.
    pub(super) fn watch(
        &mut self,
        actor: Option<Arc<dyn Deliver>>,
        token: u64,
        own: &Address<Coordinate>,
    ) {
        if self.watched.len() >= WATCHES_MAX {
            return self.control.send(&Control::Ended { token, why: Ended::TooManyWatches });
        }
        let (id, own, watch) = (self.id, own.clone(), actor.map(|actor| actor.watch()));
        let data = self.data.clone();
        let watch = spawn_owned(async move {
            let why = match watch {
                Some(watch) => ended(watch.await),
                // The actor may have just ended, so this report also follows its messages.
                None => Ended::NoSuchActor,
            };
            data.report_end(token, &why).await;
            let _ = own.tell(Coordinate::WatchedEnded(id, token)).await;
        });
        self.watched.insert(token, watch);
    }

    /// Stops watching an actor for the peer.
    pub(super) fn unwatch(&mut self, token: u64) {
        self.watched.remove(&token);
    }

    /// Completes a watch of this node on an actor of the peer.
    pub(super) fn ended(&self, token: u64, why: Ended) {
        self.data.own_watches.ended(token, why);
    }
}

/// A guard that completes the remaining watches of this node when a farewell ends or is aborted.
struct WatchesGuard(Arc<DataLane>);

impl Drop for WatchesGuard {
    fn drop(&mut self) {
        self.0.own_watches.close();
    }
}

/// Drives the data lane or the bulk lane, and notifies `own` when it has ended.
async fn drive(
    link: LinkId,
    running: impl Future<Output = LaneEnd> + Send,
    own: Address<Coordinate>,
) {
    let end = match AssertUnwindSafe(running).catch_unwind().await {
        Ok(end) => lane_end(&end),
        Err(_) => LinkEnd::Broken(Reason::cut("the lane's task panicked")),
    };
    let _ = own.tell(Coordinate::LaneEnded(link, end)).await;
}

/// Waits until the bulk lane has ended, if it was ever opened.
async fn end_of_bulk(lane: &DataLane, task: Option<AbortOnDropHandle<()>>) {
    if lane.bulk.is_open()
        && let Some(task) = task
    {
        let _ = task.await;
    }
}

async fn read_control(link: LinkId, mut reader: ControlReader, own: Address<Coordinate>) {
    let permits = Arc::new(Semaphore::new(CONTROL_QUEUE_MAX));
    let end = loop {
        // Without a free permit, nothing is read from this peer. TCP flow control then stops the
        // peer's writes.
        let permit = permits.clone().acquire_owned().await.expect("the semaphore is never closed");
        match reader.next().await {
            Ok(message) => {
                if own.tell(Coordinate::Control(link, message, permit)).await.is_err() {
                    return;
                }
            }
            Err(why) => break why,
        }
    };
    let why = match end {
        ControlEnd::Broken(why) => LinkEnd::Broken(Reason::cut(break_text(&why))),
        end if end.is_violation() => LinkEnd::Violation(Reason::cut(end.to_string())),
        end => LinkEnd::Broken(Reason::cut(end.to_string())),
    };
    let _ = own.tell(Coordinate::LaneEnded(link, why)).await;
}

fn lane_end(end: &LaneEnd) -> LinkEnd {
    let reason = Reason::cut(end.to_string());
    match end {
        LaneEnd::Broken(why) => LinkEnd::Broken(Reason::cut(break_text(why))),
        LaneEnd::Closed | LaneEnd::ClosedByPeer => LinkEnd::Broken(reason),
        LaneEnd::Malformed(_)
        | LaneEnd::BadCorrelation(_)
        | LaneEnd::CreditExceeded
        | LaneEnd::TooManyPaused
        | LaneEnd::TransferError(_)
        | LaneEnd::Overfull => LinkEnd::Violation(reason),
    }
}

fn ended(exit: Exit) -> Ended {
    match exit {
        Exit::Stopped => Ended::Stopped,
        Exit::Failed(why) => Ended::Failed(Reason::cut(why)),
        Exit::NoSuchActor => Ended::NoSuchActor,
        Exit::TooManyWatches => Ended::TooManyWatches,
        _ => Ended::Killed,
    }
}
