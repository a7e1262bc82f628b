//! The progress of actors that drain side by side.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::AnySlot;
use crate::lifecycle::Phase;
use crate::runtime::clock::after;

/// The interval at which the progress is checked.
const CHECK: Duration = Duration::from_millis(250);

/// Waits for `done` while at least one of the actors goes on with its drain. Gives up when none has
/// done that for `patience`. Calls `on_progress` for each progress. `patience` begins after `extra` at
/// the earliest. Returns the time at which it has last begun.
pub(crate) async fn while_draining(
    actors: &[Arc<dyn AnySlot>],
    extra: Duration,
    patience: Duration,
    done: impl Future<Output = ()>,
    on_progress: impl Fn(),
) -> Instant {
    let (mut done, mut last) = (std::pin::pin!(done), after(extra));
    let mut steps: Vec<_> = actors.iter().map(steps_of).collect();
    while timeout_at(after(CHECK).min(last + patience), &mut done).await.is_err() {
        let before = std::mem::replace(&mut steps, actors.iter().map(steps_of).collect());
        if steps.iter().zip(before).any(|(now, before)| now.is_some() && *now != before) {
            last = last.max(Instant::now());
            on_progress();
        } else if last.elapsed() >= patience {
            break;
        }
    }
    last
}

/// Returns the progress of an actor that drains, or waits for the drains of its children.
fn steps_of(actor: &Arc<dyn AnySlot>) -> Option<u64> {
    let incarnation = actor.any_incarnation()?;
    let lifecycle = incarnation.lifecycle();
    let drains = lifecycle.state().phase() == Phase::Draining || lifecycle.has_children();
    drains.then(|| lifecycle.progress.steps())
}
