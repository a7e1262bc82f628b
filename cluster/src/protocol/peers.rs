//! The links of a node with its peers, and the membership of the cluster.

mod accept;
mod agenda;
mod backoff;
mod config;
mod deadlines;
mod dial;
mod heartbeats;
mod input;
mod link;
mod member;
mod membership;
mod output;
mod roster;
mod swim;
mod view;

use std::time::Duration;

use self::backoff::{Backoff, SplitMix64};
use self::deadlines::Deadlines;
use self::heartbeats::Heartbeats;
use self::roster::{Roster, Seed};
use self::swim::Swim;
use crate::protocol::{Endpoint, Incarnation, LinkId, NodeId, NodeName, Refusal};

pub use self::config::{PeersConfig, PeersConfigError};
pub use self::input::PeersInput;
pub use self::member::{
    Member, MemberEvent, MemberState, MemberView, Profile, ProfileError, Role, Side,
};
pub use self::output::{LinkEnd, PeersOutput, SeedDropped};
pub use self::view::{PeerState, PeerView, PeersView, SeedView};

/// Maintains one link with every node of the cluster, and the list of members.
///
/// It dials the seeds and the nodes that other members report, decides which nodes may link with
/// this one, detects lost links and dials again.
///
/// This type does no I/O. The caller passes each event to [`Peers::step`], with the time and a
/// random number, and carries out the returned actions in order:
///
/// ```
/// use std::time::Duration;
/// use umbel_cluster::protocol::{Incarnation, NodeId, Peers, PeersConfig, PeersInput, PeersOutput};
///
/// let me = NodeId { name: "a".parse()?, incarnation: Incarnation(1) };
/// let mut peers = Peers::new(PeersConfig::default(), me)?;
/// let join = PeersInput::Join { seeds: vec!["127.0.0.1:7402".parse()?] };
/// let outputs = peers.step(Duration::ZERO, 42, join);
/// assert!(matches!(&outputs[..], [PeersOutput::Dial { expect: None, .. }]));
/// assert_eq!(peers.next_wakeup(), Some(Duration::from_secs(10)));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Competing links
///
/// If two nodes dial each other at the same time, the dial of the smaller name has priority: that
/// node refuses the other's hello, once for each of its own dials. If the other node dials again
/// before the first dial is answered, its dial is accepted, since that direction evidently works
/// better. If two links come up nevertheless, the one that the smaller name dialled is kept.
///
/// A link is never replaced by another one with the same incarnation of the peer, unless the peer
/// reports that it has lost the first link. A later incarnation of the peer replaces an earlier one
/// immediately. An earlier incarnation is refused.
///
/// # Failure detection
///
/// The members detect failures together, with the SWIM protocol over their links. No report of
/// another member can make a peer down while its link is open. A node that hears no
/// majority of the members keeps its verdicts to itself.
///
/// An incarnation that was declared down stays down. Its node learns this in the next handshake
/// with a node that has declared it down. The two compare their [`Side`]s, and the node with the
/// smaller side continues as a new incarnation.
///
/// # Trust
///
/// A later incarnation fences an earlier one only if its certificate proves it. The size of a side,
/// however, is accepted from any member. So a malicious member can make others begin new
/// incarnations, each at most once per `backoff_max`, but it cannot keep them out of the cluster.
/// It can also make this node dial endpoints in vain, at most `dials_max` at a time.
#[derive(Debug)]
pub struct Peers {
    config: PeersConfig,
    me: NodeId,
    profile: Profile,
    /// The incarnation with which this process started.
    first_incarnation: Incarnation,
    /// Time at which this node last began a new incarnation.
    renewed_at: Option<Duration>,
    /// Time at which this node begins a new incarnation, and the peer whose claim requires it.
    renewal_due: Option<(Duration, NodeName)>,
    /// The peer whose claim has led to the latest new incarnation.
    renewal_accuser: Option<NodeName>,
    /// Time of the latest step.
    now: Duration,
    roster: Roster,
    deadlines: Deadlines,
    heartbeats: Heartbeats,
    /// Created at its first use, because it needs a random seed.
    swim: Option<Swim>,
    wakeup: Option<Duration>,
    left: bool,
}

/// The context of one step: its time, its random numbers and the outputs so far.
struct StepContext {
    now: Duration,
    rng: SplitMix64,
    outputs: Vec<PeersOutput>,
}

impl Peers {
    /// Creates the state of a node without peers.
    ///
    /// # Errors
    /// [`PeersConfigError`] if the configuration is invalid.
    pub fn new(config: PeersConfig, me: NodeId) -> Result<Self, PeersConfigError> {
        config.check()?;
        Ok(Self {
            heartbeats: Heartbeats::new(&config),
            config,
            profile: Profile::default(),
            first_incarnation: me.incarnation,
            renewed_at: None,
            renewal_due: None,
            renewal_accuser: None,
            swim: None,
            me,
            now: Duration::ZERO,
            roster: Roster::default(),
            deadlines: Deadlines::default(),
            wakeup: None,
            left: false,
        })
    }

    /// Sets the profile that this node sends to other members.
    #[must_use]
    pub fn with_profile(mut self, profile: Profile) -> Self {
        self.profile = profile;
        self
    }

    /// Processes an input and returns the actions to take. The same steps always give the same
    /// outputs.
    ///
    /// `now` is the time since the node started. If it is earlier than in the previous step, the
    /// previous time is used. `entropy` is a new random number, from which backoff times and link
    /// ids are derived.
    pub fn step(&mut self, now: Duration, entropy: u64, input: PeersInput) -> Vec<PeersOutput> {
        self.now = self.now.max(now);
        let paused = self.heartbeats.detect_pause(self.now);
        if let Some(swim) = self.swim.as_mut().filter(|_| !paused.is_zero()) {
            swim.paused(self.now, paused);
        }
        let mut cx =
            StepContext { now: self.now, rng: SplitMix64::from(entropy), outputs: Vec::new() };
        if self.left {
            self.step_after_leave(&mut cx, input);
            return cx.outputs;
        }
        let mut is_routine = false;
        match input {
            PeersInput::Join { seeds } => self.join(&mut cx, seeds),
            PeersInput::Unjoin { seeds } => {
                for seed in &seeds {
                    // A dial in progress continues. If a node answers, it becomes an ordinary peer.
                    self.roster.seeds.remove(seed);
                }
            }
            PeersInput::Swim { link, packet } => {
                self.data_received(&mut cx, link);
                self.packet(&mut cx, link, &packet);
            }
            PeersInput::HelloReceived { token, hello } => self.hello(&mut cx, token, &hello),
            PeersInput::DialFailed { link, reason } => self.dial_failed(&mut cx, link, reason),
            PeersInput::DialRefused { link, by, refusal } => {
                self.dial_refused(&mut cx, link, by, refusal);
            }
            PeersInput::LinkUp { link, peer, listen } => {
                self.link_up(&mut cx, link, peer, listen);
            }
            PeersInput::LinkDown { link, why } => self.link_down(&mut cx, link, why),
            PeersInput::Goodbye { link } => self.link_down(&mut cx, link, LinkEnd::Goodbye),
            PeersInput::Heard { link } => is_routine = !self.data_received(&mut cx, link),
            PeersInput::Tick => {}
            PeersInput::Leave => {
                self.leave(&mut cx);
                return cx.outputs;
            }
        }
        // Received data only postpones deadlines, so the previous wake-up time is still early
        // enough.
        if !is_routine || self.wakeup.is_some_and(|at| at <= self.now) {
            self.run_due(&mut cx);
            self.wakeup = self.compute_wakeup();
        }
        cx.outputs
    }

    /// Returns the time for the next [`PeersInput::Tick`], unless another input comes first.
    /// Returns `None` if there is nothing to wait for. The time can change with each step.
    #[must_use]
    pub fn next_wakeup(&self) -> Option<Duration> {
        self.wakeup
    }

    /// Returns a snapshot of all peers, seeds and members.
    #[must_use]
    pub fn view(&self) -> PeersView {
        PeersView {
            me: self.me.clone(),
            left: self.left,
            peers: self.roster.view_peers(),
            seeds: self.roster.view_seeds(),
            members: self.swim.as_ref().map(Swim::view).unwrap_or_default(),
        }
    }

    /// Returns the node that claims that a member is suspect or down.
    ///
    /// It is this node if this node has missed the member itself. Otherwise it is the peer from
    /// which the claim came first. That peer may have passed on the claim of another node.
    ///
    /// Returns `None` if the member is in another state, or a later incarnation has replaced it.
    #[must_use]
    pub fn accuser(&self, member: &NodeId) -> Option<&NodeName> {
        self.swim.as_ref()?.accuser(member)
    }

    /// Returns the peer whose claim made this node begin its current incarnation, or `None` in the
    /// first incarnation.
    #[must_use]
    pub fn renewal_accuser(&self) -> Option<&NodeName> {
        self.renewal_accuser.as_ref()
    }

    fn join(&mut self, cx: &mut StepContext, seeds: Vec<Endpoint>) {
        for endpoint in seeds {
            let roster = &self.roster;
            if roster.seeds.contains_key(&endpoint) || roster.own_seeds.contains(&endpoint) {
                continue;
            }
            if self.roster.seeds.len() >= self.config.seeds_max {
                cx.outputs.push(PeersOutput::SeedDropped { endpoint, why: SeedDropped::TooMany });
                continue;
            }
            let backoff = Backoff::at_once(cx.now);
            let seed = Seed { name: None, dial: None, backoff, last_error: None };
            self.roster.seeds.insert(endpoint, seed);
        }
    }

    fn leave(&mut self, cx: &mut StepContext) {
        let names: Vec<_> = self.roster.peers.keys().cloned().collect();
        for name in &names {
            self.end_link(cx, name, LinkEnd::Leaving);
        }
        self.roster.cancel_dials();
        self.left = true;
        self.wakeup = None;
    }

    /// Processes an input after this node has left the cluster: refuses all connections and dials
    /// no node.
    fn step_after_leave(&mut self, cx: &mut StepContext, input: PeersInput) {
        match input {
            PeersInput::HelloReceived { token, .. } => {
                cx.outputs.push(PeersOutput::Refuse { token, refusal: Refusal::Leaving });
            }
            PeersInput::LinkUp { link, .. } => {
                cx.outputs.push(PeersOutput::Close { link, why: LinkEnd::Leaving });
            }
            _ => {}
        }
    }

    fn run_due(&mut self, cx: &mut StepContext) {
        self.renew_if_due(cx);
        let due = self.heartbeats.due(cx.now);
        for link in due.quiet {
            if let Some(peer) = self.linked_by(link) {
                self.swim(cx, |swim, now| swim.quiet(now, &peer));
            }
        }
        for link in due.silent {
            self.link_down(cx, link, LinkEnd::Silent);
        }
        for (link, token) in due.pings {
            cx.outputs.push(PeersOutput::Ping { link, token });
        }
        if self.swim.as_ref().and_then(Swim::next_wakeup).is_some_and(|at| at <= cx.now) {
            self.swim(cx, |swim, now| swim.tick(now));
        }
        self.expire(cx);
        self.dial_due(cx);
    }

    fn compute_wakeup(&self) -> Option<Duration> {
        let swim = self.swim.as_ref().and_then(Swim::next_wakeup);
        let renewal = self.renewal_due.as_ref().map(|(at, _)| *at);
        let timers = [self.next_deadline(), self.heartbeats.next_wakeup(), swim, renewal];
        timers.into_iter().flatten().min()
    }

    /// Records that data was received over a link. Returns whether the link had been quiet.
    fn data_received(&mut self, cx: &mut StepContext, link: LinkId) -> bool {
        let was_quiet = self.heartbeats.data_received(link, cx.now);
        if was_quiet && let Some(peer) = self.linked_by(link) {
            self.swim(cx, |swim, now| swim.heard(now, &peer));
        }
        was_quiet
    }

    /// Returns the peer at the other end of a link, if the link is up.
    fn linked_by(&self, link: LinkId) -> Option<NodeId> {
        let name = self.roster.peer_of(link)?;
        let peer = self.roster.peers.get(name)?;
        peer.link.as_ref().filter(|link| link.up)?;
        Some(NodeId { name: name.clone(), incarnation: peer.incarnation? })
    }
}

#[cfg(test)]
mod arbitrary_input_tests;
#[cfg(test)]
mod membership_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod verdict_tests;
