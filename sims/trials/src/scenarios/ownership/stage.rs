//! The events of owned actors, and the way in which a process reports them.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use umbel_ownership::__private::probe::{Probe, Safeguard};
use umbel_ownership::__private::quorum::Progress;
use umbel_ownership::grants::{Command, Grants};
use umbel_sims::Host;

use super::{History, bugs};
use crate::mutant::{HasMutant, Mutant};

/// A process: its machine, and its number.
pub(crate) type Process = (usize, u32);

/// An event in a process.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Event {
    /// An owned actor handles a message.
    Acts {
        name: String,
        epoch: u64,
    },
    /// An entity that has counted `total` messages handles another one.
    Counts {
        key: u64,
        epoch: u64,
        total: u64,
        sender: Process,
        number: u64,
    },
    /// A message to an entity was accepted.
    Sent,
    /// A message of an owned actor has arrived.
    Effect {
        name: String,
        epoch: u64,
    },
    /// An operation on the lock begins.
    Invoked,
    /// The operation has found the lock under this epoch, or free.
    Returned(Option<u64>),
    /// An actor that cannot start tries to.
    Fails {
        name: String,
        epoch: u64,
    },
    /// A copy of the table has this many sessions after a command.
    Applied {
        index: u64,
        command: Option<Command>,
        sessions: usize,
    },
    Voter(Progress),
    /// A line for the trace.
    Note(String),
}

/// The surroundings of the application in one process, simulated or real.
#[derive(Clone)]
pub(crate) struct Stage {
    pub(super) process: Process,
    pub(super) mutant: Option<Mutant>,
    report: Arc<dyn Fn(Event) + Send + Sync>,
}

impl Stage {
    /// Creates a stage. When `report` returns, the event must precede all later ones of any process.
    pub(crate) fn new(process: Process, report: impl Fn(Event) + Send + Sync + 'static) -> Self {
        Self { process, mutant: None, report: Arc::new(report) }
    }

    pub(super) fn simulated(host: &Host) -> Self {
        let (process, mutant) = ((host.number(), host.life()), host.mutant());
        let (history, host) = (host.oracle::<History>(), host.clone());
        let report = move |event| {
            let mut history = history.lock();
            match &event {
                Event::Note(line) => host.note(line),
                Event::Applied { index, command: Some(command), .. }
                    if *index > history.raft.index() =>
                {
                    host.note(format_args!("{index}: {command:?}"));
                }
                _ => {}
            }
            history.hear(process, event);
        };
        Self { mutant, ..Self::new(process, report) }
    }

    pub(super) fn report(&self, event: Event) {
        (self.report)(event);
    }
}

impl Probe for Stage {
    fn applied(&self, table: &Grants, command: Option<Command>) {
        self.report(Event::Applied {
            index: table.index(),
            command,
            sessions: table.sessions().len(),
        });
    }

    fn voter(&self, progress: Progress) {
        self.report(Event::Voter(progress));
    }

    fn planned(&self, table: &Grants, commands: &mut Vec<Command>) {
        self.mutant.inspect(|mutant| bugs::mislead(*mutant, table, commands));
    }

    fn omits(&self, safeguard: Safeguard) -> bool {
        match safeguard {
            Safeguard::Markers => self.mutant == Some(Mutant::NoMarkers),
            Safeguard::Fence => self.mutant == Some(Mutant::ForgetfulFence),
            Safeguard::ConfirmedThaw => self.mutant == Some(Mutant::EagerThaw),
            _ => false,
        }
    }
}

impl fmt::Debug for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Stage").field(&self.process).finish()
    }
}
