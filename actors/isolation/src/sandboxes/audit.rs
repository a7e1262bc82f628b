//! The audit log: its records, and the actor that writes them.

mod log;
mod record;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::storage::Storage;
use umbel_actors::{Address, ChildOptions, ChildSpec, Message, Reply, System};

use self::log::Log;
pub use self::record::{AuditQuery, AuditRecord};
use crate::sandboxes::SandboxError;

/// Maximum number of records in the writer's mailbox.
const QUEUE: usize = 10_000;
/// The time within which a record that no caller waits for is written.
const FLUSH_EVERY: Duration = Duration::from_millis(250);
const ANSWER_WITHIN: Duration = Duration::from_secs(60);

pub(crate) struct Audit {
    writer: Address<Entry>,
    /// The error of the last write, if it has failed.
    failure: Arc<Mutex<Option<SandboxError>>>,
}

#[derive(Message)]
pub(crate) enum Entry {
    Write(Box<AuditRecord>, Option<Reply<Result<(), SandboxError>>>),
    Read(AuditQuery, Reply<Result<Vec<AuditRecord>, SandboxError>>),
    Flush,
}

impl Audit {
    pub(crate) async fn open(
        system: &System,
        storage: Option<Arc<dyn Storage>>,
    ) -> Result<(Self, ChildSpec<Address<Entry>>), SandboxError> {
        let writer =
            Writer { log: Arc::new(Log::open(storage).await?.into()), failure: Arc::default() };
        let failure = writer.failure.clone();
        let options = ChildOptions {
            mailbox_capacity: Some(QUEUE),
            keep_unread: true,
            ..ChildOptions::default()
        };
        let child = system.supervised_with("sandbox-audit", options, move || writer.clone());
        Ok((Self { writer: child.handle().clone(), failure }, child))
    }

    /// Writes a record, and waits until it is durable.
    pub(crate) async fn write(&self, record: AuditRecord) -> Result<(), SandboxError> {
        self.writer
            .ask_within(ANSWER_WITHIN, |reply| Entry::Write(record.into(), Some(reply)))
            .await
            .map_err(failed)?
    }

    /// Queues a record, unless the queue is full or the log is failing.
    pub(crate) fn queue(&self, record: AuditRecord) -> Result<(), SandboxError> {
        self.failure.lock().clone().map_or(Ok(()), Err)?;
        self.writer.try_tell(Entry::Write(record.into(), None)).map_err(failed)
    }

    /// Queues the record of something that has happened already.
    pub(crate) fn note(&self, record: AuditRecord) {
        if let Err(why) = self.writer.try_tell(Entry::Write(record.into(), None)) {
            tracing::error!(%why, "an audit record is lost");
        }
    }

    pub(crate) async fn read(&self, query: AuditQuery) -> Result<Vec<AuditRecord>, SandboxError> {
        self.writer
            .ask_within(ANSWER_WITHIN, |reply| Entry::Read(query, reply))
            .await
            .map_err(failed)?
    }

    /// Waits until the writer has taken all queued records. A stop would overtake them.
    pub(crate) async fn drain(&self) {
        let _ = self.read(AuditQuery { after: u64::MAX, ..AuditQuery::default() }).await;
    }
}

#[derive(Clone)]
struct Writer {
    /// Shared with the next incarnation only.
    log: Arc<tokio::sync::Mutex<Log>>,
    failure: Arc<Mutex<Option<SandboxError>>>,
}

impl Writer {
    async fn flush(&self) -> Result<(), SandboxError> {
        let result = self.log.lock().await.flush().await;
        if let (None, Err(why)) =
            (std::mem::replace(&mut *self.failure.lock(), result.clone().err()), &result)
        {
            tracing::error!(%why, "no sandbox starts until the audit log can be written");
        }
        result
    }
}

impl Actor for Writer {
    type Message = Entry;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        context.send_interval(FLUSH_EVERY, || Entry::Flush);
        Ok(())
    }

    async fn handle(&mut self, entry: Entry, context: &mut Context<Self>) -> ActorResult {
        match entry {
            Entry::Write(record, reply) => {
                self.log
                    .lock()
                    .await
                    .push(AuditRecord { at: timestamp(context.system().clock().now()), ..*record });
                if let Some(reply) = reply {
                    reply.send(self.flush().await);
                }
            }
            Entry::Read(query, reply) => reply.send(self.log.lock().await.read(&query).await),
            Entry::Flush => _ = self.flush().await,
        }
        Ok(())
    }

    async fn stopped(&mut self, _: &mut Context<Self>) -> ActorResult {
        Ok(self.flush().await?)
    }
}

fn failed(why: impl ToString) -> SandboxError {
    SandboxError::Audit(why.to_string())
}

/// Formats a time since 1970 by RFC 3339.
pub(crate) fn timestamp(now: Duration) -> String {
    format!("{:.3}", jiff::Timestamp::from_millisecond(now.as_millis() as i64).unwrap_or_default())
}
