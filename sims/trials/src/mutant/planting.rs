//! The way of a mutant into a world, and to the programs in it.

use umbel_durable::__private::Safeguard;
use umbel_sims::__private::{Bug, TrialHost, TrialWorld};
use umbel_sims::{Host, World};

use super::Mutant;

/// A world in which a mutant can be planted.
pub trait Plant {
    /// Plants a mutant, to see it caught. Only the programs of the scenarios have those of an application.
    #[must_use]
    fn mutant(self, mutant: Mutant) -> Self;
}

impl Plant for World {
    fn mutant(self, mutant: Mutant) -> Self {
        self.plant(mutant, mutant.bug())
    }
}

/// A machine of a world that may have a mutant.
pub(crate) trait HasMutant {
    /// Returns the mutant that is planted in this world.
    fn mutant(&self) -> Option<Mutant>;
}

impl HasMutant for Host {
    fn mutant(&self) -> Option<Mutant> {
        self.planted().copied()
    }
}

impl Mutant {
    /// Returns the simulator's part of the mutant.
    fn bug(self) -> Option<Bug> {
        Some(match self {
            Self::Repeats => Bug::Repeats,
            Self::Overtakes => Bug::Overtakes,
            Self::NeverMends => Bug::NeverMends,
            Self::Undead => Bug::Undead,
            Self::StoppedClock => Bug::StoppedClock,
            Self::OldNews => Bug::OldNews,
            Self::NoProbes => Bug::NoProbes,
            Self::EndlessPublish => Bug::EndlessPublish,
            Self::LoudMinority => Bug::LoudMinority,
            Self::NoRelay => Bug::NoRelay,
            Self::NoControlThread => Bug::NoControlThread,
            Self::NoStamp => Bug::NoStamp,
            Self::ReadsBeforeClaim => Bug::ReadsBeforeClaim,
            Self::TakesLater => Bug::TakesLater,
            Self::IgnoresGoneMail => Bug::IgnoresGoneMail,
            Self::SortsById => Bug::SortsById,
            Self::ReceiptLater => Bug::ReceiptLater,
            Self::OneCursor => Bug::OneCursor,
            Self::SkipsEvent => Bug::SkipsEvent,
            Self::DirtyEvent => Bug::DirtyEvent,
            Self::HidesExpiry => Bug::HidesExpiry,
            Self::AnswersEarly => Bug::Omits(Safeguard::AnswerWaits),
            Self::ReadSkipsStamp => Bug::Omits(Safeguard::ReadChecksStamp),
            Self::ErrorSkipsStamp => Bug::Omits(Safeguard::ErrorChecksStamp),
            Self::KeepsMemory => Bug::Omits(Safeguard::DropsMemory),
            Self::KeepsFailedState => Bug::Omits(Safeguard::DropsFailedState),
            Self::StaleValue => Bug::Omits(Safeguard::ChecksText),
            Self::RunsAhead => Bug::Omits(Safeguard::WaitsForCommit),
            Self::MissesOwnReceipt => Bug::Omits(Safeguard::SeesOwnReceipt),
            Self::UnknownAsRefused => Bug::Omits(Safeguard::DoubtStays),
            Self::SkipsMissed => Bug::Omits(Safeguard::FiresLate),
            Self::FiresForgotten => Bug::Omits(Safeguard::DropsForgotten),
            Self::OvertakesTells => Bug::Omits(Safeguard::FollowsTells),
            Self::OnlyHints => Bug::Omits(Safeguard::Polls),
            Self::NeverClaimsAgain => Bug::Omits(Safeguard::ClaimsAgain),
            Self::ClaimsUnchecked => Bug::Omits(Safeguard::ChecksGrant),
            Self::RemindersFirst => Bug::Omits(Safeguard::OrdersByTime),
            Self::DropsTicks => Bug::Omits(Safeguard::KeepsTicks),
            Self::MailFirst => Bug::Omits(Safeguard::TakesTurns),
            Self::RandomIds => Bug::Omits(Safeguard::DerivesIds),
            Self::ReadPassesWrite => Bug::Omits(Safeguard::ReadFollowsWrites),
            Self::TrustsCommit => Bug::Omits(Safeguard::ChecksBesideCommit),
            Self::FencesItself => Bug::Omits(Safeguard::KnowsOwnStamps),
            Self::SharesShard => Bug::Omits(Safeguard::CommitsApart),
            Self::ReadsMailEarly => Bug::Omits(Safeguard::MailWaitsForCommit),
            Self::LoadsTwice => Bug::Omits(Safeguard::LoadsInTurn),
            Self::TrustsHint => Bug::Omits(Safeguard::ChecksHint),
            Self::NeverRereads | Self::StaleWatch => Bug::Omits(Safeguard::RereadsEvents),
            _ => return None,
        })
    }
}
