//! The probe that leaves out the safeguard of a mutant, in scenarios that do not watch the table.

use umbel_ownership::__private::probe::{Probe, Safeguard};
use umbel_ownership::__private::quorum::Progress;
use umbel_ownership::grants::{Command, Grants};

use crate::mutant::Mutant;

#[derive(Debug)]
pub(super) struct Planted(pub(super) Option<Mutant>);

impl Probe for Planted {
    fn applied(&self, _: &Grants, _: Option<Command>) {}

    fn voter(&self, _: Progress) {}

    fn planned(&self, _: &Grants, _: &mut Vec<Command>) {}

    fn omits(&self, safeguard: Safeguard) -> bool {
        matches!(
            (safeguard, self.0),
            (Safeguard::Lock, Some(Mutant::TrustsIncarnation))
                | (Safeguard::LoanCheck, Some(Mutant::OutlastsLoan))
                | (Safeguard::OwnLog, Some(Mutant::FollowsCopy))
                | (Safeguard::OnlyMembers, Some(Mutant::StrangersDepose))
                | (Safeguard::StoreReports, Some(Mutant::HidesLostStore))
                | (Safeguard::LinkReports, Some(Mutant::HidesMissingLink))
        )
    }
}
