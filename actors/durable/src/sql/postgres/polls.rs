//! The polls of idle kinds. They begin at the same time, and those that wait for the first one share a statement.

use std::mem::take;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::StoreError;
use crate::sql::rows::Row;
use crate::sql::statement::Argument;
use crate::store::{Heads, Mailbox, Read, Snapshot};

/// Returns the position of each kind that is not paused, its stamps, and the earliest `due` of each shard.
pub(crate) const POLL: &str = "SELECT json_build_array(i - 1,
        ARRAY(SELECT (SELECT stamp FROM umbel_shard WHERE (kind, shard) = (k, w::int))
            FROM json_array_elements_text(stamps) w),
        ARRAY(SELECT (SELECT due FROM umbel_mail WHERE (kind, shard) = (k, w::int)
                AND due < 9223372036854775807 ORDER BY due LIMIT 1)
            FROM json_array_elements_text(mail) w))::text
    FROM ROWS FROM (json_to_recordset($1::json) AS (k text, stamps json, mail json))
        WITH ORDINALITY p(k, stamps, mail, i)
    WHERE (SELECT key FROM umbel_pause WHERE (kind, key) = (k, '')) IS NULL";

/// The number of kinds that poll at the same time. Their commits wait for that statement, so it must be short.
const GROUP_KINDS: u64 = 32;

/// The distance between the polls of two groups, which spreads any number of them over a second.
const GROUP_DISTANCE_MS: u64 = 618;

/// The time after which a kind reads by itself, so that one silent connection does not stop all kinds.
const SHARED_WITHIN: Duration = Duration::from_millis(100);

/// The polls of a store.
pub(crate) struct Polls {
    opened: Instant,
    kinds: AtomicU64,
    waiting: Mutex<Vec<(Value, oneshot::Sender<Snapshot>)>>,
    /// The lock of the poll whose statement is in progress.
    sending: tokio::sync::Mutex<()>,
}

impl Polls {
    pub(super) fn new() -> Self {
        Self {
            opened: Instant::now(),
            kinds: 0.into(),
            waiting: Mutex::default(),
            sending: tokio::sync::Mutex::default(),
        }
    }

    /// Adds a kind, and returns the time of its group's first poll.
    pub(crate) fn join(&self) -> Instant {
        let group = self.kinds.fetch_add(1, Relaxed) / GROUP_KINDS;
        self.opened + Duration::from_millis(group * GROUP_DISTANCE_MS % 1000)
    }

    /// Returns the result of `alone`, unless a shared statement shows that no mail is due. `send` runs [`POLL`].
    ///
    /// A statement serves only the polls that began before it, so its stamps confirm turns as those of any read do.
    pub(crate) async fn poll<F: Future<Output = Result<Vec<Row>, StoreError>>>(
        &self,
        read: &Read,
        alone: impl Future<Output = Result<Heads, StoreError>>,
        send: impl FnOnce(Argument) -> F,
    ) -> Result<Heads, StoreError> {
        if self.kinds.load(Relaxed) <= 1 {
            return alone.await;
        }
        let mut answer = self.enqueue(read);
        let shared = tokio::select! {
            biased;
            shared = &mut answer => shared.ok(),
            _sending = self.sending.lock() => {
                let waiting = take(&mut *self.waiting.lock());
                let (kinds, mut senders): (Vec<_>, Vec<_>) =
                    waiting.into_iter().map(|(kind, sender)| (kind, Some(sender))).unzip();
                for row in send(Argument::list(kinds)).await? {
                    let (at, snapshot) = snapshot(&row)?;
                    if let Some(sender) = senders.get_mut(at).and_then(Option::take) {
                        drop(sender.send(snapshot));
                    }
                }
                answer.try_recv().ok()
            }
            () = sleep(SHARED_WITHIN) => None,
        };
        drop(answer);
        let is_idle = |it: &Mailbox| it.next_due.is_none_or(|due| due > read.now.max(0));
        match shared.filter(|it| it.mail.iter().all(is_idle)) {
            Some(snapshot) => Ok(Heads { snapshot, ..Heads::default() }),
            None => alone.await,
        }
    }

    fn enqueue(&self, read: &Read) -> oneshot::Receiver<Snapshot> {
        let (sender, answer) = oneshot::channel();
        let kind = json!({ "k": read.kind, "stamps": read.stamps, "mail": read.mail });
        let mut waiting = self.waiting.lock();
        waiting.retain(|(_, it)| !it.is_closed());
        waiting.push((kind, sender));
        answer
    }
}

fn snapshot(row: &Row) -> Result<(usize, Snapshot), StoreError> {
    let (at, stamps, dues): (_, _, Vec<_>) = row.head()?;
    let mail = dues.into_iter().map(|next_due| Mailbox { next_due, ..Mailbox::default() });
    Ok((at, Snapshot { stamps, mail: mail.collect(), ..Snapshot::default() }))
}
