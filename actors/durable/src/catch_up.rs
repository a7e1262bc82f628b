//! The first tick of a periodic reminder that late mail sets, in a kind that catches up.
//!
//! Its periods count from the time of that mail. But a tick can pass mail that fails or is committed late, and must not
//! fire again. So the `sent` of each such reminder is the time up to which its ticks have fired.

use std::time::Duration;

use tokio::time::sleep;

use crate::store::queues::Queues;
use crate::store::{LIST_BYTES, Mail, NEVER, Posted, Store};
use crate::when::next_tick;

/// The number of an actor's reminders among which the replaced one is sought.
const REMINDERS_MAX: usize = 64;

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Lets the periodic reminders among new mail count from `since`, or from the last tick of those that they replace.
pub(crate) async fn backdate(store: &dyn Store, mail: &mut [Posted], since: i64, now: i64) {
    for Posted { kind, mail } in mail {
        let Some(repeat) = mail.repeat.clone() else { continue };
        let first_after = |time| next_tick(&repeat, time, time).ok().flatten();
        let mut since = since;
        if first_after(since).is_some_and(|it| it <= now) {
            let Some(queues) = store.queues() else { continue };
            since = since.max(fired_until(queues, kind, mail).await.unwrap_or(now));
        }
        if let Some(due) = first_after(since) {
            (mail.sent, mail.due) = (since, due);
        }
    }
}

/// Returns the time up to which the stored reminder of the same name has fired, or `None` if the actor has too many.
async fn fired_until(queues: &dyn Queues, kind: &str, new: &Mail) -> Option<i64> {
    // The deadline of the turn ends this wait.
    let rows = loop {
        match queues.mail_of(kind, &new.key, REMINDERS_MAX).await {
            Ok(rows) => break rows,
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    };
    let stored = || rows.iter().map(|it| &it.mail);
    if let Some(old) = stored().find(|it| it.name == new.name && it.repeat.is_some()) {
        // A tick that has failed has its own time there.
        return Some(old.sent - i64::from(old.is_retry()));
    }
    let is_complete = stored().filter(|it| (1..NEVER).contains(&it.due)).count() < REMINDERS_MAX
        && stored().map(|it| it.message.len()).sum::<usize>() < LIST_BYTES;
    is_complete.then_some(0)
}
