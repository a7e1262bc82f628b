//! The events of a history. Invariants judge histories.

use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_cluster::protocol::{MemberState, NodeId};

/// An event in the history of a node. Real processes report those of Umbel as plain data.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    /// A node has started.
    Started {
        /// The incarnation.
        node: NodeId,
    },
    /// A node has become another incarnation, while its process went on.
    Renewed {
        /// The new incarnation.
        node: NodeId,
    },
    /// A node was notified of a member's state.
    Member {
        /// The notified node.
        at: NodeId,
        /// The member.
        of: NodeId,
        /// The member's state.
        state: MemberState,
    },
    /// A node has started to leave its cluster.
    Leaves {
        /// The incarnation.
        node: NodeId,
    },
    /// A node has left its cluster and shut down its system.
    Left {
        /// The incarnation.
        node: NodeId,
        /// The number of its tasks that were still there.
        tasks: usize,
    },
    /// The program of one of Umbel's own trials has seen or caused something.
    #[serde(skip)]
    Program(Arc<dyn ProgramRecord>),
}

/// An event of a type that only a program and its invariants know.
pub trait ProgramRecord: Any + fmt::Debug + Send + Sync {}

/// A record with its time and place. The simulator and real processes both produce it.
#[derive(Clone, Debug)]
pub struct Recorded {
    /// The time since the start of the history.
    pub at: Duration,
    /// The machine.
    pub machine: usize,
    /// The process on that machine, counted from 1. A record of a later process implies that the
    /// earlier ones have ended.
    pub process: u32,
    /// The event.
    pub record: Record,
}

/// The receiver of a process's records.
#[derive(Clone)]
pub struct Recorder(Arc<dyn Fn(Record) + Send + Sync>);

impl Recorder {
    /// Creates a recorder that passes each record to `take`, in order.
    pub fn new(take: impl Fn(Record) + Send + Sync + 'static) -> Self {
        Self(Arc::new(take))
    }

    /// Records an event.
    pub fn record(&self, record: impl Into<Record>) {
        (self.0)(record.into());
    }
}

impl fmt::Debug for Recorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Recorder")
    }
}
