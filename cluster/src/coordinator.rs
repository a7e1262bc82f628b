//! The actor that carries out the decisions of [`Peers`].

mod bulk;
mod control;
mod extensions;
pub(crate) mod farewell;
mod lane_checks;
mod lane_connection;
mod link;
mod link_error_log;
mod opening;
mod progress;
mod renewal;
mod rides;
mod sources;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{FutureExt, join};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Address, Message, Myself, Reply, Timer};

use self::extensions::Extensions;
use self::link::Link;
use self::link_error_log::LinkErrorLog;
use self::opening::Opening;
pub(crate) use self::opening::is_usual;
use self::rides::Rides;
use self::sources::Sources;
use crate::context::NodeContext;
use crate::extension::{ExtendError, Registration};
use crate::greeting::{Admitted, DialError, Dialled};
use crate::lane::{BulkThread, ControlMessage};
use crate::observe::observed::Peering;
use crate::protocol::{
    Control, Endpoint, Hello, Lane, LinkEnd, LinkId, NodeId, NodeName, Peers, PeersInput,
    PeersOutput, PeersView, Profile, Reason, Refusal, RegistryInput, SeedDropped,
};
use crate::registry::RegistryTree;
use crate::rider::Rider;
use crate::runtimes::run_on;
use crate::task::{spawn_owned, spawn_owned_on};
use crate::transport::Transport;

/// Messages of the coordinator.
#[derive(Message)]
#[message(__addressee = Internal)]
pub(crate) enum Coordinate {
    /// A request to join the cluster through these seeds, which are dialled until they answer.
    Join(Vec<Endpoint>),
    /// The current seeds of a source, which replace its previous ones.
    Seeds(usize, Vec<Endpoint>),
    /// A valid hello of a peer, to be accepted or refused.
    Hello(Hello, Reply<Verdict>),
    /// The acceptor has welcomed a control lane.
    ControlOpened(Hello, Admitted),
    /// The acceptor has welcomed a data lane.
    DataOpened(Hello, Admitted),
    /// The acceptor has welcomed a rider's lane.
    RiderOpened(LinkId, Admitted),
    /// The acceptor has welcomed a bulk lane.
    BulkOpened(Hello, Admitted),
    /// A bulk lane that this node dialled is open. The number is the peer's maximum message size in
    /// bytes.
    BulkDialled(LinkId, Admitted, u64),
    /// The result of a dial.
    Dialled(LinkId, Result<Dialled, DialError>),
    /// A message from a control lane. Its permit is released after it has been handled.
    Control(LinkId, ControlMessage, OwnedSemaphorePermit),
    /// A lane has closed.
    LaneEnded(LinkId, LinkEnd),
    /// A request to end all links, because the application is hung. They form again.
    Hung,
    /// An actor of this node that a peer watches has ended, and its watch needs no more work.
    WatchedEnded(LinkId, u64),
    /// The result of dialling a replacement for a lane's connection.
    Renewed(LinkId, Lane, Result<Admitted, DialError>),
    /// A connection that this node had accepted has failed in its greeting.
    NotOpened(Hello),
    /// The timer of [`Turn::schedule_check`] has fired.
    Look,
    /// The node's credentials were replaced. `is_other` is true if the certificate changed.
    Rotated { is_other: bool, done: Reply<()> },
    /// The timer of [`Peers`] has fired.
    Tick,
    /// A request for the state of all peers and seeds.
    View(Reply<PeersView>),
    /// Asks for the same view, with the counters of each link.
    Peering(Reply<Peering>),
    /// A request to add an extension.
    Extend(Arc<Registration>, Reply<Result<(), ExtendError>>),
    /// A request to leave the cluster. The reply is sent when all links are closed.
    Leave(Reply<()>),
}

/// The decision about a hello.
pub(crate) enum Verdict {
    Accepted,
    Refused(Refusal),
}

/// Drives [`Peers`]: passes it one input at a time, and carries out its outputs.
pub(crate) struct Coordinator {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) transport: Arc<dyn Transport>,
    /// The endpoint, roles and version that this node sends to others.
    pub(crate) profile: Profile,
    pub(crate) rider: Option<Arc<dyn Rider>>,
}

/// State of the coordinator. It owns all connections and tasks of the node's links, so they end
/// with it.
pub(crate) struct Links {
    context: Arc<NodeContext>,
    peers: Peers,
    started: Instant,
    /// Links that were accepted or dialled and are not up yet. An entry stays until its link is up
    /// or [`Peers`] closes it.
    opening: BTreeMap<LinkId, Opening>,
    up: BTreeMap<LinkId, Link>,
    rides: Rides,
    extensions: Extensions,
    /// The thread that drives the bulk lanes.
    bulk_thread: Arc<BulkThread>,
    /// The dials in progress, each with the peer that it expects.
    dials: BTreeMap<LinkId, (Option<NodeName>, AbortOnDropHandle<()>)>,
    /// The verdict of the current step, if its input was a hello.
    verdict: Option<Verdict>,
    timer: Option<(Duration, Timer)>,
    sources: Sources,
    /// Timer for the next check of the links.
    check_timer: Option<Timer>,
    /// The last change of this node's certificate.
    rotated_at: Option<Instant>,
    /// Tasks that close links gracefully.
    farewells: Vec<AbortOnDropHandle<()>>,
    link_errors: LinkErrorLog,
    _registry: RegistryTree,
    _topics_and_rooms: AbortOnDropHandle<()>,
}

impl Actor for Coordinator {
    type Msg = Coordinate;
    type State = Links;
    type Arguments = ();

    async fn pre_start(
        &self,
        _: ActorRef<Coordinate>,
        (): (),
    ) -> Result<Links, ActorProcessingErr> {
        let me = NodeId::clone(&self.context.me());
        let peers = Peers::new(self.context.config.peers.clone(), me)?;
        let peers = peers.with_profile(self.profile.clone());
        let application = &self.context.runtimes.application;
        if let Some(rider) = self.rider.clone() {
            let (system, me) = (self.context.system.clone(), self.context.identity.clone());
            let starting = Box::pin(async move { rider.start(system, me).await });
            run_on(application, starting).await.ok_or("the runtime has stopped")??;
        }
        let registry = run_on(application, Box::pin(RegistryTree::start(self.context.clone())));
        let registry = registry.await.ok_or("the runtime has stopped")??;
        let topics = crate::topics::run(self.context.clone());
        let rooms = self.context.rooms.clone().run();
        Ok(Links {
            context: self.context.clone(),
            peers,
            started: Instant::now(),
            opening: BTreeMap::new(),
            up: BTreeMap::new(),
            rides: Rides::new(self.rider.clone()),
            extensions: Extensions::default(),
            bulk_thread: Arc::new(BulkThread::new(self.transport.bulk_on_thread())),
            dials: BTreeMap::new(),
            verdict: None,
            timer: None,
            sources: Sources::default(),
            check_timer: None,
            rotated_at: None,
            farewells: Vec::new(),
            link_errors: LinkErrorLog::default(),
            _registry: registry,
            _topics_and_rooms: spawn_owned_on(application, join(topics, rooms).map(drop)),
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<Coordinate>,
        message: Coordinate,
        links: &mut Links,
    ) -> Result<(), ActorProcessingErr> {
        let mut turn = Turn { shell: self, own: myself.address(), links, stalled: Vec::new() };
        turn.take(message);
        turn.end_stalled_links();
        turn.set_timer();
        Ok(())
    }
}

impl Drop for Links {
    /// Closes all links. This is not in `post_stop`, which does not run if the actor is killed.
    fn drop(&mut self) {
        for (id, link) in std::mem::take(&mut self.up) {
            self.context.remove_link(&link.peer.id, true);
            if let Some(cleared) = link.peer.clear_link(id) {
                cleared.data.own_watches.close();
            }
            link.tear_down();
        }
    }
}

/// The handling of one message.
struct Turn<'a> {
    shell: &'a Coordinator,
    own: Address<Coordinate>,
    links: &'a mut Links,
    /// Links that must end after the outputs of the current step are carried out.
    stalled: Vec<LinkId>,
}

impl Turn<'_> {
    fn take(&mut self, message: Coordinate) {
        match message {
            Coordinate::Join(seeds) => {
                self.links.sources.configure(&seeds);
                self.step(PeersInput::Join { seeds });
            }
            Coordinate::Seeds(source, seeds) => {
                let removed = self.links.sources.replace(source, &seeds);
                self.step(PeersInput::Unjoin { seeds: removed });
                self.step(PeersInput::Join { seeds });
            }
            Coordinate::Hello(hello, reply) if hello.renews() => {
                reply.send(self.renewal_requested(&hello));
            }
            Coordinate::Hello(hello, reply) if hello.lane == Lane::Rider => {
                let judged = self.links.rides.judge(&hello);
                reply.send(judged.map_or_else(Verdict::Refused, |()| Verdict::Accepted));
            }
            Coordinate::Hello(hello, reply) => {
                self.step(PeersInput::HelloReceived { token: 0, hello });
                let verdict = self.links.verdict.take();
                reply.send(verdict.unwrap_or(Verdict::Refused(Refusal::Busy)));
            }
            Coordinate::ControlOpened(hello, stream)
            | Coordinate::DataOpened(hello, stream)
            | Coordinate::BulkOpened(hello, stream)
                if hello.renews() =>
            {
                self.renewal_opened(&hello, stream);
            }
            Coordinate::ControlOpened(hello, stream) => {
                // Ignore links that were closed since their acceptance.
                if let Some(opening) = self.links.opening.get_mut(&hello.link) {
                    opening.peer = Some((hello.node, hello.listen));
                    opening.control = Some(stream);
                    self.opened(hello.link);
                }
            }
            Coordinate::DataOpened(hello, stream) => {
                if let Some(opening) = self.links.opening.get_mut(&hello.link) {
                    opening.data = Some(stream);
                    self.opened(hello.link);
                }
            }
            Coordinate::BulkOpened(hello, admitted) => {
                if self.links.up.contains_key(&hello.link) {
                    self.bulk_opened(hello.link, admitted, None);
                } else if let Some(opening) = self.links.opening.get_mut(&hello.link) {
                    opening.bulk = Some(admitted);
                }
            }
            Coordinate::BulkDialled(link, admitted, limit) => {
                self.bulk_opened(link, admitted, Some(limit));
            }
            Coordinate::RiderOpened(link, admitted) => {
                self.links.rides.opened(link, admitted.stream, &self.shell.context);
            }
            Coordinate::Dialled(link, result) => self.dialled(link, result),
            Coordinate::NotOpened(hello) if hello.renews() => {
                self.renewal_failed(hello.link, hello.lane)
            }
            Coordinate::NotOpened(Hello { link, lane: Lane::Control | Lane::Data, .. }) => {
                let why = LinkEnd::Broken(Reason::cut("its greeting has failed"));
                self.step(PeersInput::LinkDown { link, why });
            }
            Coordinate::NotOpened(_) => {}
            Coordinate::Renewed(link, lane, result) => self.renewed(link, lane, result),
            Coordinate::Look => {
                self.links.check_timer = None;
                self.check_links(false);
            }
            Coordinate::Rotated { is_other, done } => {
                self.rotated(is_other);
                done.send(());
            }
            Coordinate::Control(link, message, _permit) => self.control(link, message),
            Coordinate::LaneEnded(link, why) => self.step(PeersInput::LinkDown { link, why }),
            Coordinate::Hung => {
                for link in Vec::from_iter(self.links.up.keys().copied()) {
                    let why = LinkEnd::Broken(Reason::cut("this node's application is hung"));
                    self.step(PeersInput::LinkDown { link, why });
                }
            }
            Coordinate::WatchedEnded(link, token) => {
                if let Some(link) = self.links.up.get_mut(&link) {
                    link.unwatch(token);
                }
            }
            Coordinate::Tick => {
                // The tick may come from an earlier timer than the stored one. Cancel the stored
                // one: if it fired as well, each tick would start another timer for ever.
                if let Some((_, timer)) = self.links.timer.take() {
                    timer.cancel();
                }
                self.step(PeersInput::Tick);
            }
            Coordinate::View(reply) => reply.send(self.links.peers.view()),
            Coordinate::Peering(reply) => reply.send(Peering {
                view: self.links.peers.view(),
                now: self.links.started.elapsed(),
                links: self.links.up.values().map(Link::read).collect(),
            }),
            Coordinate::Extend(registration, reply) => {
                reply.send(self.links.extensions.add(&registration));
            }
            Coordinate::Leave(reply) => {
                self.step(PeersInput::Leave);
                let farewells = std::mem::take(&mut self.links.farewells);
                self.links.farewells.push(spawn_owned(async move {
                    futures_util::future::join_all(farewells).await;
                    reply.send(());
                }));
            }
        }
    }

    fn step(&mut self, input: PeersInput) {
        let now = self.links.started.elapsed();
        let entropy = self.shell.context.system.random();
        for output in self.links.peers.step(now, entropy, input) {
            self.carry_out(output);
        }
    }

    /// Sends a heartbeat, and notes the link if one of its lanes has stalled.
    fn ping(&mut self, id: LinkId, token: u64) {
        let Some(link) = self.links.up.get_mut(&id) else { return };
        link.ping(token);
        if link.has_stalled() {
            self.stalled.push(id);
        }
    }

    /// Ends the links with a stalled lane. [`Peers`] dials them again.
    fn end_stalled_links(&mut self) {
        while let Some(id) = self.stalled.pop() {
            let Some((lane, time)) = self.links.up.get(&id).and_then(Link::stalled_lane) else {
                continue;
            };
            metrics::counter!("umbel_lanes_stalled_total", "lane" => lane.to_string()).increment(1);
            self.step(PeersInput::LinkDown { link: id, why: LinkEnd::Stalled { lane, time } });
        }
    }

    fn carry_out(&mut self, output: PeersOutput) {
        match output {
            PeersOutput::Dial { link, endpoint, expect, held } => {
                self.dial(link, endpoint, expect, held);
            }
            PeersOutput::Accept { link, .. } => {
                self.links.opening.entry(link).or_default();
                self.links.verdict = Some(Verdict::Accepted);
            }
            PeersOutput::Refuse { refusal, .. } => {
                self.links.verdict = Some(Verdict::Refused(refusal));
            }
            PeersOutput::Close { link, why } => self.close(link, &why),
            PeersOutput::Ping { link, token } => self.ping(link, token),
            PeersOutput::PeerUp { peer, link } => self.peer_up(&peer, link),
            PeersOutput::PeerDown { peer, link, why } => self.peer_down(&peer, link, &why),
            PeersOutput::Swim { link, packet } => {
                if let Some(link) = self.links.up.get(&link) {
                    link.control.send(&Control::Swim(packet));
                }
            }
            PeersOutput::Member(event) => {
                self.links.link_errors.member_changed(&event);
                let context = &self.shell.context;
                if context.is_out_of_reach(&event) {
                    tracing::warn!(
                        target: "umbel", peer = %event.member.node,
                        "this node and the peer will never be linked, because neither listens: start one \
                         of them with an address to listen on"
                    );
                }
                if let Some(observer) = context.observer() {
                    observer.member_changed(&event, self.links.peers.accuser(&event.member.node));
                }
                context.members.changed(event);
            }
            PeersOutput::Renewed { me } => {
                let accuser = self.links.peers.renewal_accuser();
                let by = accuser.map(tracing::field::display);
                tracing::warn!(target: "umbel", %me, by, "this node was declared down: continuing as a new incarnation");
                if let Some(observer) = self.shell.context.observer() {
                    observer.renewed(accuser);
                }
                self.shell.context.renew(&me);
            }
            PeersOutput::SeedDropped { endpoint, why: why @ SeedDropped::Myself } => {
                tracing::info!(target: "umbel", %endpoint, %why, "seed dropped");
            }
            PeersOutput::SeedDropped { endpoint, why } => {
                tracing::warn!(target: "umbel", "the seed {endpoint} is no longer dialled: {why}");
            }
            PeersOutput::Superseded { by, known } => {
                tracing::error!(
                    target: "umbel", %by, %known,
                    "a later incarnation of this node is known: another process uses its name, or the \
                     clock was set back, in which case the refusal can end by itself"
                );
            }
        }
    }

    fn peer_down(&mut self, id: &NodeId, link_id: LinkId, why: &LinkEnd) {
        let context = &self.shell.context;
        self.links.link_errors.link_down(id, link_id, why);
        if let Some(observer) = context.observer() {
            observer.link_ended(id, why);
        }
        let is_lost = !matches!(why, LinkEnd::Leaving | LinkEnd::Goodbye);
        context.remove_link(id, is_lost);
        // After a goodbye, messages still arrive. The link's farewell completes the watches then.
        if let Some(cleared) = context.peer(id).clear_link(link_id)
            && is_lost
        {
            cleared.data.own_watches.close();
        }
        self.links.extensions.peer_down(id);
        let updated = context.registry(RegistryInput::PeerDown { peer: id.clone() });
        if let Err(why) = updated {
            tracing::error!(target: "umbel", %why, "cannot remove the entries of a peer whose link is down");
        }
    }

    fn close(&mut self, id: LinkId, why: &LinkEnd) {
        self.links.opening.remove(&id);
        self.links.dials.remove(&id);
        self.links.rides.link_down(id);
        if let Some(link) = self.links.up.remove(&id) {
            metrics::gauge!("umbel_links").set(self.links.up.len() as f64);
            let farewell = match why {
                LinkEnd::Leaving => link.say_goodbye(),
                LinkEnd::Goodbye => link.answer_goodbye(),
                // The control lane still works, so the peer can learn the reason.
                LinkEnd::Untrusted(_)
                | LinkEnd::Aged
                | LinkEnd::Stalled { .. }
                | LinkEnd::Replaced { .. } => link.close_with_reason(why.clone()),
                _ => return link.tear_down(),
            };
            self.links.farewells.retain(|farewell| !farewell.is_finished());
            self.links.farewells.push(farewell);
        }
    }

    fn set_timer(&mut self) {
        // The check timer has fired, but its message was lost because the mailbox was full.
        if self.links.check_timer.as_ref().is_some_and(Timer::is_finished) {
            self.schedule_check();
        }
        let Some(at) = self.links.peers.next_wakeup() else {
            if let Some((_, timer)) = self.links.timer.take() {
                timer.cancel();
            }
            return;
        };
        if let Some((set, timer)) = &self.links.timer {
            // Keep a timer that fires earlier: it does no harm, and most inputs only postpone the
            // next wake-up.
            if *set <= at && !timer.is_finished() {
                return;
            }
            timer.cancel();
        }
        let delay = at.saturating_sub(self.links.started.elapsed());
        let timer = self.shell.context.system.send_after(delay, &self.own, Coordinate::Tick);
        self.links.timer = Some((at, timer));
    }
}
