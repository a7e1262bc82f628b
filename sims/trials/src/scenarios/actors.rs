//! An application of actors that uses every function of a node, and records what it sees.
//!
//! It does not know about simulation. It receives a [`NodeBuilder`] and a [`Recorder`], and runs in
//! the same way in a world and in a process of its own over TLS. It writes no files, so faults of
//! disks have no effect on it.

mod house;
mod listener;
mod player;
mod talker;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use thiserror::Error;
use umbel_actors::SpawnError;
use umbel_actors::supervision::StartError as TreeError;
use umbel_cluster::{Node, NodeBuilder, RegisterError, StartError, TopicError};
use umbel_sims::__private::{Limits, Recorder};

pub(crate) use self::player::{PLAYER, PLAYERS, Part};
use crate::mutant::Mutant;

/// The reason why the application did not start.
#[derive(Debug, Error)]
pub(crate) enum CastError {
    #[error(transparent)]
    Node(#[from] StartError),
    #[error(transparent)]
    Tree(#[from] TreeError),
    #[error(transparent)]
    Register(#[from] RegisterError),
    #[error(transparent)]
    Spawn(#[from] SpawnError),
    #[error(transparent)]
    Topic(#[from] TopicError),
}

/// The limits of what may accumulate at a node. They include what its own node can put into a
/// mailbox, and everything that three other nodes send in eight seconds, the longest pause.
pub(crate) const LIMITS: Limits = Limits {
    unread: 512,
    control_bytes: 256 << 10,
    // The credit of a peer that does not read, and one frame.
    data_bytes: 5 << 20,
    asks_per_link: 64,
    entries_per_life: PLAYERS as u64,
    topics: 1,
    top_level_actors: 16,
    tasks: 256,
    ..Limits::ANY
};

/// The options of the application.
#[derive(Clone, Debug, Default)]
pub(crate) struct Staging {
    /// While it is active, the talker does nothing that other nodes would have to learn.
    pub(crate) calm: Calm,
    /// A deliberate bug.
    pub(crate) mutant: Option<Mutant>,
}

/// Starts a node with supervised players, which all nodes can find, and a talker. The talker sends
/// messages and asks to players everywhere, publishes, subscribes, and makes players fail.
pub(crate) async fn start(
    builder: NodeBuilder,
    recorder: Recorder,
    staging: Staging,
) -> Result<Node, CastError> {
    let mutant = staging.mutant;
    let node = builder.start().await?;
    house::open(&node, &recorder, mutant).await?;
    tokio::spawn(talker::talk(node.clone(), recorder, staging));
    if mutant == Some(Mutant::LeftTask) {
        tokio::spawn(std::future::pending::<()>());
    }
    Ok(node)
}

/// A quiet period, in which a talker only sends messages and asks, and publishes. Nodes that are
/// not observed at the same instant can only be compared by what does not change. Clones share the
/// state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Calm(Arc<AtomicBool>);

impl Calm {
    #[cfg(unix)]
    pub(crate) fn set(&self, on: bool) {
        self.0.store(on, Ordering::Relaxed);
    }

    fn is_on(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
