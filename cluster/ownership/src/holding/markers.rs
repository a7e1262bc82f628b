//! The wait of a move for the last messages of all nodes. Each node sends a *marker* after them.

use std::time::Duration;

use tokio::time::{Instant, timeout};
use umbel_cluster::protocol::NodeName;

use crate::grants::{Move, SessionId};
use crate::holding::Holding;
use crate::holding::shared::State;

/// Time for which a move waits while no application is late. The marker of a blocked sender may never come.
const USUAL: Duration = Duration::from_secs(3);

/// Maximum time of the wait. All other senders wait as long.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The wait counts in these steps, so a stall of this node counts as one.
const STEP: Duration = Duration::from_millis(500);

/// Waits for the markers. Returns the last time at which load has held them up, or the start of the wait.
pub(super) async fn wait(holding: &Holding, moving: Move) -> Instant {
    let (shared, began) = (&holding.shared, Instant::now());
    let (mut held_up_at, mut calm) = (began, Duration::ZERO);
    while calm < USUAL {
        let since = Instant::now();
        let marked = shared.until(|it| missing(holding, it, moving).next().is_none().then_some(()));
        let is_marked = timeout(STEP, marked).await.is_ok();
        let has_stalled = since.elapsed() > 2 * STEP;
        if is_marked {
            return if has_stalled { Instant::now() } else { held_up_at };
        }
        let late = shared.links.late();
        let mut state = shared.state.lock();
        if !has_stalled && !missing(holding, &state, moving).any(|it| late.contains(it)) {
            calm += STEP;
            continue;
        }
        (held_up_at, calm) = (Instant::now(), Duration::ZERO);
        let is_overdue = began.elapsed() >= USUAL;
        state.skips_busy_senders |=
            is_overdue && state.leave_until.is_some_and(|it| it <= held_up_at);
        let must_leave = state.skips_busy_senders;
        drop(state);
        if must_leave || began.elapsed() >= WAIT_MAX {
            holding.report_loss("a node was busy, so its last messages may have come too late");
            break;
        }
    }
    held_up_at
}

/// Returns the nodes that may still send to this epoch, unless this node has lost them.
fn missing<'a>(
    holding: &'a Holding,
    state: &'a State,
    moving: Move,
) -> impl Iterator<Item = &'a NodeName> {
    let has_marked =
        |node| state.holdings.as_ref().is_some_and(|it| it.is_marked_by(&holding.key, node));
    (state.table.sessions().range(..SessionId(moving.index)))
        .map(|(_, session)| &session.enrolment.node)
        .filter(move |&node| !has_marked(&node.name) && !holding.shared.links.has_lost(node))
        .map(|node| &node.name)
}
