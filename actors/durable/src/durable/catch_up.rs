//! The first tick of a periodic reminder that late mail sets, in a kind that catches up.
//!
//! Its periods count from the time of that mail. But a tick can pass mail that fails or is committed late, and must not
//! fire again. So the `sent` of each such reminder is the time up to which its ticks have fired.

use std::time::Duration;

use tokio::time::sleep;

use crate::data::when::next_tick;
use crate::store::{LIST_BYTES, Mail, NEVER, Posted, Store};

/// The number of an actor's reminders among which the replaced one is sought.
const REMINDERS_MAX: usize = 64;

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Lets the periodic reminders among the mail of a turn count from `since`. `own` is the name of the turn's reminder.
pub(crate) async fn backdate(
    store: &dyn Store,
    mail: &mut [Posted],
    since: i64,
    own: Option<&str>,
) {
    for Posted { kind, mail } in mail {
        let Some(repeat) = &mail.repeat else { continue };
        let old = match mail.name.as_deref() == own {
            true => Ok(None),
            false => replaced(store, kind, mail).await,
        };
        if let Some(times) = old.ok().and_then(|old| first_tick(repeat, since, old.as_ref())) {
            (mail.sent, mail.due) = times;
        }
    }
}

/// Returns the `sent` and the `due` of a reminder that replaces `old`.
fn first_tick(repeat: &str, mut since: i64, old: Option<&Mail>) -> Option<(i64, i64)> {
    if let Some(old) = old {
        // A tick that has failed has its own time as `sent`.
        let fired_until = old.sent - i64::from(old.is_retry());
        let continues = old.is_retry() || since <= fired_until || since == old.due_at();
        if continues && old.due != NEVER && old.repeat.as_deref() == Some(repeat) {
            return Some((fired_until, old.due_at()));
        }
        since = since.max(fired_until);
    }
    Some((since, next_tick(repeat, since, since).ok()??))
}

/// Returns the stored periodic reminder of the same name. Fails if the store cannot list all reminders of the actor.
async fn replaced(store: &dyn Store, kind: &str, new: &Mail) -> Result<Option<Mail>, ()> {
    // The deadline of the turn ends this wait.
    let rows = loop {
        match store.mail_of(kind, &new.key, REMINDERS_MAX).await {
            Ok(rows) => break rows,
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    };
    let stored = || rows.iter().map(|it| &it.mail);
    let timed = || stored().filter(|it| (1..NEVER).contains(&it.due));
    let is_complete = timed().count() < REMINDERS_MAX
        && timed().map(|it| it.message.len()).sum::<usize>() < LIST_BYTES;
    let old = stored().find(|it| it.name == new.name && it.repeat.is_some());
    if old.is_some() || is_complete { Ok(old.cloned()) } else { Err(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reminder_that_is_set_again_skips_no_tick_and_repeats_none() {
        let old = |sent, due, attempts| Mail {
            sent,
            due,
            attempts,
            repeat: Some("every 10".into()),
            ..Mail::plain("key".into(), "{}".into())
        };
        let due = |repeat, since, old| first_tick(repeat, since, Some(&old)).unwrap().1;
        assert_eq!(due("every 10", 5, old(0, 10, 0)), 15, "the message is in order");
        assert_eq!(due("every 10", 10, old(0, 10, 0)), 10, "the tick has the message's time");
        assert_eq!(due("every 10", 5, old(10, 12, 1)), 10, "the tick waits for its retry");
        assert_eq!(due("every 10", 5, old(20, 30, 0)), 30, "two ticks have passed the message");
        assert_eq!(due("every 10", 35, old(10, 40, 1)), 10, "the message passes that retry");
        assert_eq!(due("every 7", 5, old(20, 30, 0)), 27, "the schedule changes, too");
    }
}
