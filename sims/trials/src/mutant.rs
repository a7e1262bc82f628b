//! Deliberate bugs in worlds of whole nodes, which the invariants must catch.

mod planting;

pub(crate) use self::planting::HasMutant;
pub use self::planting::Plant;

/// A deliberate bug in the network, in the machines, or in the application that runs on them. An
/// invariant that catches none of them is useless.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// The network delivers some bytes twice.
    Repeats,
    /// The network delivers some bytes before earlier ones.
    Overtakes,
    /// The network never repairs one direction between two machines.
    NeverMends,
    /// A killed process keeps running in the background.
    Undead,
    /// All processes on a machine see the wall clock of the first one's start.
    StoppedClock,
    /// A node repeats old membership news about a member that has ended.
    OldNews,
    /// An actor or service answers with the content of its previous request.
    MixedAnswers,
    /// Callers wait without a deadline, actors keep some asks, and services keep some calls.
    NoDeadlines,
    /// An actor's mailbox admits more messages than its capacity.
    Roomy,
    /// Each ask leaves a task behind.
    LeakedTasks,
    /// A task ignores the end of its node.
    LeftTask,
    /// A subscriber still receives messages after its subscription has ended.
    HearsOn,
    /// A supervisor allows more restarts than its declared intensity.
    Lenient,
    /// An incarnation of an actor keeps running after its end.
    Lingers,
    /// Actors are not restarted.
    Mortal,
    /// A timer of an actor outlives the incarnation that started it.
    KeepsTimers,
    /// Actors that wait for their restart are returned to callers.
    PicksAbsent,
    /// Services report executed requests as not executed.
    Denies,
    /// Services report requests as executed that were not.
    Boasts,
    /// Callers treat every request as idempotent.
    Overeager,
    /// Services forget the outcomes of executed requests.
    Forgetful,
    /// Replaced instances get no time to finish their requests.
    Abrupt,
    /// An unhealthy version of a module reports itself as healthy.
    Rash,
    /// A replaced instance of each module keeps running.
    Leftover,
    /// A panic in the `Drop` of an actor's state ends the actor's parent.
    Uncontained,
    /// A full queue of events loses the oldest one, although its publisher is told of no loss.
    DropsEvents,
    /// A task of an owned actor acts after the actor's end.
    Zombie,
    /// All holders of a name use the same epoch.
    SameEpoch,
    /// An owned actor sends late messages without its stamp.
    NoFence,
    /// A node answers with the holder that it has read before.
    StaleRead,
    /// A spawned actor is not started again when its node dies.
    StaysDown,
    /// A sender swaps two messages to an entity.
    Reorders,
    /// Entities leave their states behind when they move.
    LosesStates,
    /// The store of remembered entities returns none.
    Amnesia,
    /// A leader expires a session whose lease is still valid.
    EarlyExpiry,
    /// A leader completes a move before the holder has yielded.
    EagerShard,
    /// A move does not wait for the last messages of the other nodes.
    NoMarkers,
    /// Receivers do not compare the epochs of two holders.
    ForgetfulFence,
    /// A leader assigns the singleton only at first.
    ForgottenGrant,
    /// A leader moves shards although they are balanced.
    PingPong,
    /// A leader never expires a session that holds nothing.
    Hoard,
    /// The cluster restarts an actor more often than its intensity allows.
    Tireless,
    /// A newer version of a message has its variants in another order.
    ShuffledVariants,
    /// A voter loses the second half of its log when it restarts.
    VoterForgets,
    /// A voter returns with its old id and an empty log.
    ReturningVoter,
    /// An agent treats every tool as idempotent.
    PaysAgain,
    /// A tool runs without its approval.
    OpenGate,
    /// An agent is charged for half of its tokens.
    Spendthrift,
    /// The model gets no result for a call that a crash interrupted.
    LostResult,
    /// A restarted node does not find its unfinished turns.
    Oversleeps,
    /// A model's client reports a passing outage as a lasting failure.
    GivesUp,
    /// A tool reports a passing outage as a lasting failure.
    SkipsTool,
    /// A cancellation is confirmed, but does not reach its agent.
    LosesCancel,
    /// A restarted node begins the counts of `at_most` anew.
    ForgetsCounts,
    /// A subscriber is missing from the audience of its topic.
    MissesNews,
    /// Nodes do not learn what their peers have sent on each lane, so they miss a dead one.
    NoProbes,
    /// A publisher waits for a node that has no room until their link closes.
    EndlessPublish,
    /// A subscriber learns of a gap only with its next message.
    HidesLastGap,
    /// The verdicts of a node that was cut off outweigh those of the majority.
    LoudMinority,
    /// A node that is cut from the leading voter gets no help from the other voters.
    NoRelay,
    /// A leader leaves without handing over the lead.
    NoSuccessor,
    /// A voter that leaves keeps its vote, although the others then have no majority.
    KeepsVote,
    /// The only first voter forms a group as soon as it finds its disk empty.
    HastyFounder,
    /// A move drops the queue of a busy entity.
    DropsQueue,
    /// A move does not wait for an entity that is in the middle of a turn.
    LeavesBusy,
    /// The full queue of one entity stops all entities of its worker.
    BlockedWorker,
    /// A durable actor answers before its commit.
    AnswersEarly,
    /// An answer that changes nothing does not wait for a check of the stamp.
    ReadSkipsStamp,
    /// The error of a turn does not wait for that check.
    ErrorSkipsStamp,
    /// The store does not compare the stamps of a commit.
    NoStamp,
    /// A read after a claim misses the last commit of the former holder.
    ReadsBeforeClaim,
    /// A holder keeps the states of a shard that it has lost.
    KeepsMemory,
    /// A holder keeps the state of a turn that the store has rejected.
    KeepsFailedState,
    /// A turn that is not pure starts before the previous one is committed.
    RunsAhead,
    /// The store deletes mail only after the commit of its turn.
    TakesLater,
    /// The store accepts a commit whose mail it no longer has.
    IgnoresGoneMail,
    /// The store returns mail in the order of its random ids.
    SortsById,
    /// The store writes a receipt only after the commit of its turn.
    ReceiptLater,
    /// A holder overlooks the receipts that it has not committed yet.
    MissesOwnReceipt,
    /// A refusal that follows an unknown outcome is reported as a refusal.
    UnknownAsRefused,
    /// A reminder that is more than two seconds late never fires.
    SkipsMissed,
    /// A reminder that was read fires although it was forgotten since then.
    FiresForgotten,
    /// The store uses one position for the events of all shards.
    OneCursor,
    /// A holder reads its mail only after a hint.
    OnlyHints,
    /// A holder that was fenced never claims its shard again.
    NeverClaimsAgain,
    /// An ask does not wait for the earlier tells of its caller.
    OvertakesTells,
    /// A node kills its owned actors when its lease lapses.
    LapseKills,
    /// A frozen node goes on without a confirmation.
    EagerThaw,
    /// Heartbeats and leases share the application's runtime.
    NoControlThread,
    /// Evidence moves a kind that must keep its lease.
    RevokesLeased,
    /// A later incarnation of a node closes the session of the earlier one without its lock.
    TrustsIncarnation,
    /// A holder that was fenced claims its shard again without a look at the table.
    ClaimsUnchecked,
    /// A durable turn whose shard has moved checks only its own node's lease.
    OutlastsLoan,
    /// All reminders that are due run before other mail.
    RemindersFirst,
    /// A tick that has failed for good leaves no dead letter, and a refused one no reason.
    DropsTicks,
    /// An ask waits for all mail that its holder has read.
    MailFirst,
    /// The ids of mail are drawn at random.
    RandomIds,
    /// The store leaves an event out of a key's history.
    SkipsEvent,
    /// The store returns an event that differs from the committed one.
    DirtyEvent,
    /// The store does not report that events have expired.
    HidesExpiry,
    /// A feed takes the events of a hint although it has missed earlier ones.
    TrustsHint,
    /// A feed does not read the store after a claim or a lost hint.
    NeverRereads,
    /// A watch does not ask again after a claim or a lost hint.
    StaleWatch,
    /// A read is answered before the commit of the state that it has seen.
    ReadPassesWrite,
    /// A read accepts any stamp of a shard that is in a commit.
    TrustsCommit,
    /// A read takes the stamp of its holder's own commit for that of another holder.
    FencesItself,
    /// A shard is in two commits at once.
    SharesShard,
    /// The mail of a shard is read during its commit.
    ReadsMailEarly,
    /// Two reads load the same state or receipt, so that the slower one is stale.
    LoadsTwice,
    /// A turn gets the decoded state of another text.
    StaleValue,
    /// A node follows a leader without reading its write in the shared log.
    FollowsCopy,
    /// Nodes that have never been members count against a leader that still writes.
    StrangersDepose,
    /// A node without its store keeps its durable shards.
    HidesLostStore,
    /// Both ends of a missing link stay ready, and keep their rows.
    HidesMissingLink,
}

impl Mutant {
    /// The mutants of the application of actors, and of the machines and network below it.
    pub const ALL: [Self; 15] = [
        Self::Repeats,
        Self::Overtakes,
        Self::NeverMends,
        Self::Undead,
        Self::StoppedClock,
        Self::OldNews,
        Self::MixedAnswers,
        Self::NoDeadlines,
        Self::Roomy,
        Self::LeakedTasks,
        Self::LeftTask,
        Self::HearsOn,
        Self::Lenient,
        Self::Lingers,
        Self::Mortal,
    ];

    /// All mutants of the application of actors: [`ALL`](Self::ALL) and later additions.
    pub const OF_CAST: [Self; 18] = {
        let mut all = [Self::KeepsTimers; 18];
        let mut at = 0;
        while at < Self::ALL.len() {
            all[at] = Self::ALL[at];
            at += 1;
        }
        all[at] = Self::PicksAbsent;
        all[at + 1] = Self::Uncontained;
        all
    };

    /// The mutants of the application of services.
    pub const OF_SERVICES: [Self; 6] = [
        Self::MixedAnswers,
        Self::NoDeadlines,
        Self::Denies,
        Self::Boasts,
        Self::Overeager,
        Self::Forgetful,
    ];

    /// The mutants of the application of modules.
    pub const OF_RELOAD: [Self; 4] = [Self::Abrupt, Self::Rash, Self::Leftover, Self::DropsEvents];

    /// The mutants of the application of owned actors under faults.
    pub const OF_OWNERSHIP: [Self; 15] = [
        Self::EagerShard,
        Self::Zombie,
        Self::SameEpoch,
        Self::NoFence,
        Self::StaleRead,
        Self::StaysDown,
        Self::Amnesia,
        Self::EarlyExpiry,
        Self::ForgetfulFence,
        Self::ForgottenGrant,
        Self::Hoard,
        Self::Tireless,
        Self::ShuffledVariants,
        Self::VoterForgets,
        Self::ReturningVoter,
    ];

    /// The mutants of the application of owned actors during planned moves.
    pub const OF_SHARDING: [Self; 4] =
        [Self::Reorders, Self::LosesStates, Self::NoMarkers, Self::PingPong];

    /// The mutants of the application of owned actors with a shared log.
    pub const OF_DISKLESS: &[Self] = &[Self::LapseKills, Self::EagerThaw];

    /// The mutants of the application of agents.
    pub const OF_AGENTS: [Self; 10] = [
        Self::PaysAgain,
        Self::OpenGate,
        Self::Spendthrift,
        Self::LostResult,
        Self::Oversleeps,
        Self::GivesUp,
        Self::SkipsTool,
        Self::LosesCancel,
        Self::ForgetsCounts,
        Self::MissesNews,
    ];

    /// The mutants that only faults of a connection or a path reveal.
    pub const OF_NETWORK: [Self; 5] = [
        Self::NoProbes,
        Self::EndlessPublish,
        Self::HidesLastGap,
        Self::LoudMinority,
        Self::NoRelay,
    ];

    /// The mutants that only planned operations under load reveal.
    pub const OF_OPERATIONS: [Self; 6] = [
        Self::NoSuccessor,
        Self::KeepsVote,
        Self::HastyFounder,
        Self::DropsQueue,
        Self::LeavesBusy,
        Self::BlockedWorker,
    ];

    /// The mutants of durable actors and of their store.
    pub const OF_DURABLE: [Self; 31] = [
        Self::AnswersEarly,
        Self::ReadSkipsStamp,
        Self::ErrorSkipsStamp,
        Self::NoStamp,
        Self::ReadsBeforeClaim,
        Self::KeepsMemory,
        Self::KeepsFailedState,
        Self::RunsAhead,
        Self::TakesLater,
        Self::IgnoresGoneMail,
        Self::SortsById,
        Self::ReceiptLater,
        Self::MissesOwnReceipt,
        Self::UnknownAsRefused,
        Self::SkipsMissed,
        Self::FiresForgotten,
        Self::OneCursor,
        Self::OnlyHints,
        Self::NeverClaimsAgain,
        Self::OvertakesTells,
        Self::RemindersFirst,
        Self::DropsTicks,
        Self::MailFirst,
        Self::RandomIds,
        Self::ReadPassesWrite,
        Self::TrustsCommit,
        Self::FencesItself,
        Self::SharesShard,
        Self::ReadsMailEarly,
        Self::LoadsTwice,
        Self::StaleValue,
    ];

    /// The bugs by which outsiders stop a cluster.
    pub const OF_OUTSIDERS: [Self; 2] = [Self::FollowsCopy, Self::StrangersDepose];

    /// The unsafe shortcuts of a failover.
    pub const OF_FAILOVER: [Self; 4] =
        [Self::RevokesLeased, Self::TrustsIncarnation, Self::ClaimsUnchecked, Self::OutlastsLoan];

    /// The mutants that only a lasting fault reveals.
    pub const OF_LASTING: &[Self] = &[Self::HidesLostStore, Self::HidesMissingLink];

    /// The mutants of feeds.
    pub const OF_LIVE: &[Self] = &[
        Self::SkipsEvent,
        Self::DirtyEvent,
        Self::HidesExpiry,
        Self::TrustsHint,
        Self::NeverRereads,
        Self::StaleWatch,
    ];

    /// Returns the name of the invariant that must catch this mutant.
    #[must_use]
    pub fn caught_by(self) -> &'static str {
        match self {
            Self::Repeats | Self::Overtakes => "once-in-order",
            Self::NeverMends => "settles",
            Self::Undead => "living-entries",
            Self::StoppedClock => "lives-grow",
            Self::OldNews => "down-is-final",
            Self::MixedAnswers | Self::NoDeadlines | Self::PicksAbsent => "asks-end",
            Self::Roomy | Self::LeakedTasks | Self::Hoard => "bounds",
            Self::LeftTask => "tasks-end",
            Self::HearsOn => "silence",
            Self::Lenient => "intensity",
            Self::Lingers | Self::Mortal | Self::KeepsTimers | Self::Uncontained => "no-orphans",
            Self::Denies | Self::Boasts | Self::DropsEvents => "executed-as-told",
            Self::Overeager | Self::Forgetful => "executed-once",
            Self::Abrupt => "sure-calls",
            Self::Rash => "old-serves",
            Self::Leftover => "no-leftovers",
            Self::Zombie | Self::EarlyExpiry | Self::EagerThaw => "one-holder",
            Self::LapseKills => "outage-keeps-states",
            Self::SameEpoch => "epochs-grow",
            Self::NoFence | Self::ForgetfulFence => "fenced",
            Self::StaleRead => "names-linearizable",
            Self::StaysDown | Self::ForgottenGrant => "returns",
            Self::Reorders => "order-kept",
            Self::LosesStates | Self::NoMarkers | Self::LeavesBusy => "nothing-lost",
            Self::Amnesia => "remembered",
            Self::EagerShard => "entity-once",
            Self::PingPong => "moves-end",
            Self::Tireless => "policy",
            Self::ShuffledVariants => "understood",
            Self::VoterForgets | Self::ReturningVoter => "raft",
            Self::PaysAgain => "steps-once",
            Self::OpenGate => "permits",
            Self::Spendthrift => "budget-kept",
            Self::LostResult => "calls-paired",
            Self::Oversleeps => "turns-end",
            Self::GivesUp => "outages-pass",
            Self::SkipsTool => "tools-awaited",
            Self::LosesCancel => "cancel-holds",
            Self::ForgetsCounts => "limit-kept",
            Self::MissesNews => "news-handled",
            Self::NoProbes => "links-carry",
            Self::EndlessPublish => "topics-flow",
            Self::HidesLastGap => "gaps-reported",
            Self::LoudMinority => "members-stay",
            Self::NoRelay => "leases-stay",
            Self::NoSuccessor => "lead-passes",
            Self::KeepsVote | Self::NoControlThread => "leases-kept",
            Self::HastyFounder => "one-group",
            Self::DropsQueue => "leaves-clean",
            Self::BlockedWorker => "keys-apart",
            Self::AnswersEarly | Self::ReadSkipsStamp | Self::ErrorSkipsStamp => "answered-kept",
            Self::NoStamp | Self::ReadsBeforeClaim | Self::KeepsMemory | Self::KeepsFailedState => {
                "one-history"
            }
            Self::StaleValue => "sum-stays",
            Self::ReadPassesWrite | Self::TrustsCommit => "answered-kept",
            Self::SharesShard | Self::LoadsTwice => "one-history",
            Self::FencesItself | Self::ReadsMailEarly => "fences-true",
            Self::RunsAhead => "sees-committed",
            Self::TakesLater | Self::IgnoresGoneMail => "mail-once",
            Self::OvertakesTells => "ask-follows-tells",
            Self::RemindersFirst => "mail-by-time",
            Self::DropsTicks => "ticks-kept",
            Self::MailFirst => "asks-take-turns",
            Self::RandomIds => "ids-stay",
            Self::SortsById => "mail-in-order",
            Self::ReceiptLater | Self::MissesOwnReceipt => "once-per-id",
            Self::UnknownAsRefused => "errors-true",
            Self::FollowsCopy | Self::StrangersDepose => "members-serve",
            Self::SkipsMissed | Self::FiresForgotten => "reminders-fire",
            Self::RevokesLeased | Self::TrustsIncarnation | Self::OutlastsLoan => "effects-apart",
            Self::ClaimsUnchecked => "no-fight",
            Self::HidesLostStore | Self::HidesMissingLink => "ready-serves",
            Self::SkipsEvent | Self::DirtyEvent | Self::TrustsHint => "feeds-exact",
            Self::HidesExpiry => "feeds-resume",
            Self::StaleWatch => "watches-follow",
            Self::NeverRereads => "feeds-catch-up",
            Self::OneCursor => "events-complete",
            Self::OnlyHints | Self::NeverClaimsAgain => "drains",
        }
    }
}
