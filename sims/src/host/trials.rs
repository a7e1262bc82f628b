//! The parts of a [`Host`] that only Umbel's own trials use.

use std::any::Any;

use umbel_actors::System;
use umbel_cluster::protocol::Identity;
use umbel_cluster::{Node, NodeBuilder};

use super::{Host, address};
use crate::network::{Place, SimTransport};
use crate::record::Record;

/// A scenario's access to its machine and its world.
pub trait TrialHost {
    /// Records an event on this machine, for invariants and for the trace.
    fn record(&self, record: impl Into<Record>);

    /// Returns the mutant of [`TrialWorld::plant`](crate::world::TrialWorld::plant), if it has this type.
    fn planted<M: Any>(&self) -> Option<&M>;

    /// Returns whether a fault has occurred that is neither an operation nor a slow disk.
    fn is_disturbed(&self) -> bool;

    /// Returns whether a process of this world still runs.
    fn runs(&self, place: Place) -> bool;

    /// Returns whether this world has a PostgreSQL.
    fn has_postgres(&self) -> bool;

    /// Returns a builder for a second node on this machine, under the name of another machine's node. It does not listen.
    fn twin_of(&self, machine: usize) -> NodeBuilder;
}

impl TrialHost for Host {
    fn record(&self, record: impl Into<Record>) {
        self.shared.record(self.place, record.into());
    }

    fn planted<M: Any>(&self) -> Option<&M> {
        self.shared.mutant()?.downcast_ref()
    }

    fn is_disturbed(&self) -> bool {
        let fleet = self.shared.fleet();
        fleet.is_disturbed || fleet.was_busy
    }

    fn runs(&self, place: Place) -> bool {
        self.shared.network().runs(place)
    }

    fn has_postgres(&self) -> bool {
        self.shared.store().databases.postgres.is_some()
    }

    fn twin_of(&self, machine: usize) -> NodeBuilder {
        let name = format!("n{machine}");
        let identity = Identity::new(
            "sim".parse().expect("letters are a name"),
            name.parse().expect("it is a name"),
        );
        let system = System::builder(name.as_str()).clock(self.clock.clone()).seed(!self.seed());
        let seeds = self.shared.fleet().seeds();
        Node::builder()
            .transport(
                SimTransport::new(self.shared.clone(), self.place, identity).on(self.clone()),
            )
            .system(system.start())
            .join(seeds.into_iter().filter(|seed| *seed != machine).map(address))
    }
}
