//! The invariants of ownership that must hold some time after the faults.

use std::time::Duration;

use tokio::time::sleep;
use umbel_sims::{Host, Snapshot};

use super::application::Checked;
use super::{PAUSE, VOTERS};

/// The condition that the client waits for.
#[derive(Default)]
pub(super) struct Deadline {
    /// The invariant, its time limit, and the reason why it does not hold yet.
    pending: Option<(&'static str, Duration, String)>,
    /// The last time at which a link was missing, or the end of the faults.
    since: Option<Duration>,
}

impl Deadline {
    pub(super) fn holds(&mut self, invariant: &str, snapshot: &Snapshot<'_>) -> Result<(), String> {
        let Some((_, limit, why)) = self.pending.as_ref().filter(|it| it.0 == invariant) else {
            return Ok(());
        };
        let links = snapshot.nodes.iter().flat_map(|node| &node.linked);
        let links = links.filter(|peer| snapshot.nodes.iter().any(|it| it.node == **peer)).count();
        self.since.take_if(|_| links < VOTERS.len() * (VOTERS.len() + 1));
        let waited = snapshot.now - *self.since.get_or_insert(snapshot.now);
        if waited > *limit {
            Err(format!("{waited:?} after all nodes were linked, {why}"))
        } else {
            Ok(())
        }
    }
}

/// Repeats a check until it passes. That must be within `seconds` after the faults, counted from the
/// time at which all nodes are linked.
pub(super) async fn within<F: Future<Output = Checked<()>>>(
    host: &Host,
    (invariant, seconds): (&'static str, u64),
    check: impl Fn() -> F,
) {
    host.wait_for_end_of_faults().await;
    let deadline = host.oracle::<Deadline>();
    let pend = |why| deadline.lock().pending = Some((invariant, Duration::from_secs(seconds), why));
    pend("the client has no answer".to_owned());
    while let Err(why) = check().await {
        pend(why.to_string());
        sleep(PAUSE).await;
    }
    deadline.lock().pending = None;
}
