//! The requests of a node that ends, between the stop of its agents and its leave.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{OnceCell, SetOnce};
use tokio::time::{Instant, sleep};
use umbel_agents::AgentError;
use umbel_ownership::__private::Declaration;
use umbel_ownership::{Entities, Ownership};

use crate::agents::seat::Seat;

/// Time for another node to take its first seats.
const TAKEN_WITHIN: Duration = Duration::from_secs(5);

const CHECK_EVERY: Duration = Duration::from_millis(200);

/// The progress of a node's end.
#[derive(Default)]
pub(crate) struct Departure {
    has_begun: AtomicBool,
    vacant: SetOnce<Vacant>,
}

/// The seats of a node whose agents have stopped.
struct Vacant {
    ownership: Ownership,
    declaration: Arc<Declaration>,
    seats: Entities<Seat>,
    withdrawn: OnceCell<Instant>,
}

impl Departure {
    pub(crate) fn begin(&self) {
        self.has_begun.store(true, Ordering::SeqCst);
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun.load(Ordering::SeqCst)
    }

    /// Records that this node's agents have stopped.
    pub(crate) fn vacate(
        &self,
        ownership: Ownership,
        declaration: Arc<Declaration>,
        seats: Entities<Seat>,
    ) {
        let _ =
            self.vacant.set(Vacant { ownership, declaration, seats, withdrawn: OnceCell::new() });
    }

    /// Runs a request for as long as some node can answer it.
    pub(crate) async fn limit<T>(
        &self,
        request: impl Future<Output = Result<T, AgentError>>,
    ) -> Result<T, AgentError> {
        if let Some(vacant) = self.vacant.get()
            && !vacant.find_successor().await
        {
            return Err(AgentError::Stopped);
        }
        let unanswerable = async {
            let vacant = self.vacant.wait().await;
            loop {
                // An answer may be on its way.
                sleep(CHECK_EVERY).await;
                if !vacant.find_successor().await {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            answer = request => answer,
            () = unanswerable => Err(AgentError::Interrupted("no other node runs the agents".into())),
        }
    }
}

impl Vacant {
    /// Gives up the seats, and returns whether a linked node has any.
    async fn find_successor(&self) -> bool {
        let node = self.ownership.node();
        // The leave would move them too, but it may be waiting for the caller.
        let withdraw = || async {
            // The moves go on in the background, and a seat without agents has nothing to lose.
            Box::pin(self.declaration.withdraw(&self.ownership, Instant::now())).await;
            Instant::now()
        };
        loop {
            let linked = node.linked();
            if linked.is_empty() {
                return false;
            }
            let since = self.withdrawn.get_or_init(withdraw).await;
            let holders = self.seats.holders();
            if holders.iter().flatten().any(|it| linked.contains(&it.node)) {
                return true;
            }
            if holders.iter().all(Option::is_none) || since.elapsed() >= TAKEN_WITHIN {
                return false;
            }
            sleep(CHECK_EVERY).await;
        }
    }
}
