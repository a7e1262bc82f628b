//! One process of the scenario `leases`: a thin shell around the state machines.

use std::borrow::Cow;
use std::time::Duration;

use umbel_cluster::protocol::{NodeId, Profile};
use umbel_ownership::grants::{
    Command, Enrolment, Grants, Key, Kind, Leases, Name, Plan, Renewal, SessionId, Setting,
    Signature, Tenure, Verdict,
};

use super::Mutant;

const LEASE: Duration = Duration::from_secs(4);

/// Longer than one fault, and shorter than two.
const FREEZE_MAX: Duration = Duration::from_secs(10);

/// Interval at which a node proposes all commands that its table still lacks.
const PROPOSE_INTERVAL: Duration = Duration::from_millis(250);

/// One process.
pub(super) struct Node {
    id: NodeId,
    mutant: Option<Mutant>,
    pub(super) table: Grants,
    session: Option<(SessionId, Tenure)>,
    /// The number of sessions that have ended. The node finds its next one by it.
    pub(super) lapses: u64,
    /// The session that this node has given up, until it is closed.
    abandoned: Option<SessionId>,
    leader_epoch: Option<(u64, Leases, Plan)>,
    proposes_at: Duration,
    pub(super) is_leaving: bool,
    /// True for a node that neither freezes nor reports proofs. Both are optional, and safety must rest on neither.
    pub(super) has_plain_leases: bool,
}

impl Node {
    pub(super) fn new(id: NodeId, mutant: Option<Mutant>) -> Self {
        let (table, session, lapses, leader_epoch, proposes_at, is_leaving) = Default::default();
        Self {
            id,
            mutant,
            table,
            session,
            lapses,
            abandoned: None,
            leader_epoch,
            proposes_at,
            is_leaving,
            has_plain_leases: false,
        }
    }

    /// Applies the next command of the log.
    pub(super) fn apply(&mut self, clock: Duration, command: &Command) {
        let index = self.table.index() + 1;
        match command {
            Command::Lead { group } => {
                let is_own = *group == self.id.incarnation.0;
                self.leader_epoch = is_own.then(|| (index, Leases::new(index), Plan::default()));
                self.proved(clock);
            }
            Command::Enrol(it) if it.node == self.id && it.inbox == self.lapses => {
                let freezes = self.mutant != Some(Mutant::LapseKills) && !self.has_plain_leases;
                let tenure = Tenure::new(clock, LEASE).freeze_max(FREEZE_MAX * u32::from(freezes));
                self.session.get_or_insert((SessionId(index), tenure));
            }
            _ => {}
        }
        let _ = self.table.apply(index, command.clone());
    }

    /// Returns the command that begins a leader epoch of this process.
    pub(super) fn lead(&self) -> Command {
        Command::Lead { group: self.id.incarnation.0 }
    }

    /// Returns the command that opens the next session of this process.
    pub(super) fn enrol(&self) -> Command {
        let (node, profile) = (self.id.clone(), Profile::default());
        Command::Enrol(Enrolment { node, profile, lease: LEASE, inbox: self.lapses })
    }

    /// Returns the leader epoch that this node believes to have.
    pub(super) fn leader_epoch(&self) -> Option<u64> {
        self.leader_epoch.as_ref().map(|(leader_epoch, ..)| *leader_epoch)
    }

    /// Returns the session if this node may act.
    pub(super) fn lease(&self, clock: Duration) -> Option<SessionId> {
        self.session.as_ref().filter(|(_, tenure)| clock < tenure.acts_until()).map(|(id, _)| *id)
    }

    /// Returns the rows for which this node acts, with their epochs.
    pub(super) fn acts(&self, session: SessionId) -> impl Iterator<Item = (&Key, u64)> {
        self.table.rows().iter().filter_map(move |(key, row)| {
            let grant = row.grant?;
            match (grant.moving, self.mutant) {
                (Some(it), Some(Mutant::EagerShard)) if it.to == session => Some((key, it.index)),
                _ if grant.session != session || grant.moving.is_some() => None,
                (_, Some(Mutant::ReusedEpoch)) => Some((key, row.created)),
                _ => Some((key, grant.epoch)),
            }
        })
    }

    /// Returns a renewal if one is due.
    pub(super) fn renewal(&mut self, clock: Duration) -> Option<(SessionId, Renewal)> {
        let is_open = |id: &SessionId| self.table.sessions().contains_key(id);
        let ended = self.session.take_if(|(id, it)| it.has_lapsed(clock) || !is_open(id));
        self.lapses += u64::from(ended.is_some());
        self.abandoned = ended.map(|(id, _)| id).or(self.abandoned).filter(is_open);
        let (session, tenure) = self.session.as_mut()?;
        let renewal = tenure.renew(clock)?;
        if self.mutant == Some(Mutant::EagerThaw) && clock >= tenure.acts_until() {
            tenure.confirmed(clock, renewal);
        }
        Some((*session, renewal))
    }

    /// Returns whether this node, as the leader, wants a check of its leadership.
    pub(super) fn needs_proof(&self, clock: Duration) -> bool {
        let clock = self.clock_of_leases(clock);
        self.leader_epoch.as_ref().is_some_and(|(_, it, _)| it.needs_proof(clock, &self.table))
    }

    /// Records that a check of this node's leadership has passed.
    pub(super) fn proved(&mut self, clock: Duration) {
        let clock = self.clock_of_leases(clock);
        if let Some((_, leases, _)) = &mut self.leader_epoch
            && self.mutant != Some(Mutant::OutageCounts)
            && !self.has_plain_leases
        {
            leases.proved(clock, &self.table);
        }
    }

    /// Returns whether this node, as the leader, confirms a renewal.
    pub(super) fn confirms(&mut self, clock: Duration, session: SessionId) -> bool {
        self.proved(clock);
        let clock = self.clock_of_leases(clock);
        let Some((_, leases, _)) = &mut self.leader_epoch else { return false };
        leases.renew(clock, &self.table, session) == Verdict::Confirmed
    }

    pub(super) fn confirmed(&mut self, clock: Duration, session: SessionId, mut renewal: Renewal) {
        if self.mutant == Some(Mutant::LateStop) {
            renewal.sent = clock;
        }
        if let Some((_, tenure)) = self.session.as_mut().filter(|(own, _)| *own == session) {
            tenure.confirmed(clock, renewal);
        }
    }

    /// Returns the commands that this node proposes now.
    pub(super) fn proposals(&mut self, clock: Duration) -> Vec<Command> {
        let counted = self.clock_of_leases(clock);
        let leases = self.leader_epoch.as_mut().map(|(_, leases, _)| leases);
        let mut commands = leases.map(|it| it.expire(counted, &self.table)).unwrap_or_default();
        if clock >= self.proposes_at {
            self.proposes_at = clock + PROPOSE_INTERVAL;
            self.plan(clock, &mut commands);
            self.hold(clock, &mut commands);
        }
        commands.retain(|command| match (command, self.mutant) {
            (Command::Yield { .. }, Some(Mutant::LostYield)) => false,
            (Command::Assign { .. }, Some(Mutant::ForgottenGrant)) => clock < LEASE,
            _ => true,
        });
        commands
    }

    fn plan(&mut self, clock: Duration, commands: &mut Vec<Command>) -> Option<()> {
        let counted = self.clock_of_leases(clock);
        let (_, leases, plan) = self.leader_epoch.as_mut()?;
        let responsive = leases.responsive(counted, &self.table);
        commands.extend(plan.step(clock, &misread(&self.table, self.mutant), &responsive));
        if self.mutant == Some(Mutant::PingPong) {
            let (key, row) = self.table.rows().first_key_value()?;
            let grant = row.grant?;
            let to = responsive.into_iter().find(|session| *session != grant.session)?;
            commands.push(Command::Move { key: key.clone(), epoch: grant.epoch, to });
        }
        Some(())
    }

    fn hold(&mut self, clock: Duration, commands: &mut Vec<Command>) -> Option<()> {
        commands.extend(self.abandoned.map(|session| Command::Close { session }));
        if self.session.is_none() {
            commands.push(self.enrol());
        }
        let session = self.lease(clock)?;
        let known = self.table.sessions().get(&session)?;
        if known.kinds.len() < 2 {
            commands.extend(kinds().map(|kind| declare(session, kind)));
        }
        let mut is_needed = false;
        for (key, row) in self.table.rows() {
            let Some(grant) = row.grant.filter(|grant| grant.session == session) else { continue };
            is_needed |= known.is_leaving && self.table.is_offered(row);
            if grant.actor.is_none() {
                commands.push(Command::Opened { key: key.clone(), epoch: grant.epoch, actor: 1 });
            } else if grant.moving.is_some() {
                commands.push(Command::Yield { key: key.clone(), epoch: grant.epoch });
            }
        }
        if known.is_leaving && !is_needed {
            (self.session, self.lapses, self.is_leaving) = (None, self.lapses + 1, false);
            commands.push(Command::Close { session });
        } else if self.is_leaving && !known.is_leaving {
            commands.push(Command::Drain { session });
        }
        Some(())
    }

    fn clock_of_leases(&self, clock: Duration) -> Duration {
        if self.mutant == Some(Mutant::EarlyExpiry) { 2 * clock } else { clock }
    }
}

/// Returns the kinds that each node offers.
fn kinds() -> [Kind; 2] {
    [Kind::Singleton(Name::cut("one")), Kind::Entities(Name::cut("many"), 8)]
}

/// Returns the command that offers a kind. All kinds have the same types.
fn declare(session: SessionId, kind: Kind) -> Command {
    let signature = Signature { message: String::new(), fingerprint: 0, shape: String::new() };
    Command::Declare { session, kind, signature }
}

/// Returns the table from which a leader plans.
fn misread(table: &Grants, mutant: Option<Mutant>) -> Cow<'_, Grants> {
    let [_, kind] = kinds();
    let offer = |&session| declare(session, kind.clone());
    let errors: Vec<_> = match mutant {
        Some(Mutant::IgnoredPause) => vec![Command::Set(Setting::BalancingPaused(false))],
        Some(Mutant::RestlessClients) => table.sessions().keys().map(offer).collect(),
        _ => return Cow::Borrowed(table),
    };
    let mut table = table.clone();
    errors.into_iter().for_each(|command| drop(table.apply(table.index() + 1, command)));
    Cow::Owned(table)
}
