//! The view into the ownership of one process.

use umbel_ownership::__private::probe::{Probe, Safeguard};
use umbel_ownership::__private::quorum::Progress;
use umbel_ownership::grants::{Command, Grants};
use umbel_sims::Host;

use super::ledger::Ledger;
use crate::mutant::{HasMutant, Mutant};

/// The probe that shows the table and the voter of one process to the [`Ledger`], and plants bugs.
#[derive(Debug)]
pub(super) struct Witness(pub(super) Host);

impl Probe for Witness {
    fn applied(&self, table: &Grants, command: Option<Command>) {
        let Some(command) = command else { return };
        Ledger::of(&self.0, |entry| entry.applied(table, &command));
    }

    fn voter(&self, progress: Progress) {
        Ledger::of(&self.0, |entry| entry.votes(progress));
    }

    fn planned(&self, _: &Grants, _: &mut Vec<Command>) {}

    fn omits(&self, safeguard: Safeguard) -> bool {
        matches!(
            (self.0.mutant(), safeguard),
            (Some(Mutant::NoSuccessor), Safeguard::Succession)
                | (Some(Mutant::KeepsVote), Safeguard::Resignation)
                | (Some(Mutant::HastyFounder), Safeguard::Listening)
                | (Some(Mutant::DropsQueue), Safeguard::QueueMoves)
                | (Some(Mutant::LeavesBusy), Safeguard::BusyWaits)
                | (Some(Mutant::BlockedWorker), Safeguard::OwnQueues)
        )
    }
}
