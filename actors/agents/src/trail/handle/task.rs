//! The task that writes a trail, and the supervised actor that restarts it.
//!
//! The task outlives that actor, so that the last hooks of older actors can still append.

use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::supervision::AutoShutdown;
use umbel_actors::{Backoff, Message, Restart, Strategy, Supervisor};

use super::{BATCH_MAX, Trail};
use crate::trail::shared::SharedWriter;
use crate::trail::writer::Writer;
use crate::trail::{Checkpoint, Record, TrailError};

const LINGER: Duration = Duration::from_millis(10);
const RETRY_AFTER: Duration = Duration::from_millis(250);
const ANCHOR_EVERY: Duration = Duration::from_secs(1);
const PRUNE_EVERY: Duration = Duration::from_secs(3600);

/// The delay before a restart. It keeps each child of the trail's supervisor below the limit.
pub const RESTART_AFTER: Backoff =
    Backoff::exponential(Duration::from_millis(100), Duration::from_secs(5));

pub(super) enum Task {
    /// The task returns its state after a panic of the storage or of an anchor.
    Running(JoinHandle<Option<Box<State>>>),
    Failed(Box<State>),
}

/// The writer of a folder, or one of the writers of a shared store.
pub(super) enum AnyWriter {
    Folder(Writer),
    Shared(SharedWriter),
}

impl AnyWriter {
    pub(super) fn checkpoint(&self) -> &Checkpoint {
        match self {
            Self::Folder(writer) => &writer.checkpoint,
            Self::Shared(writer) => &writer.checkpoint,
        }
    }

    async fn write(
        &mut self,
        trail: &Trail,
        lines: &[String],
        records: &mut [Record],
    ) -> Result<(), TrailError> {
        match self {
            Self::Folder(writer) => writer.write(lines).await,
            Self::Shared(writer) => {
                // A comparison may have found later records of other nodes.
                writer.checkpoint = trail.status().durable;
                let written = writer.write(records).await;
                if let Some(loss) = writer.loss.take() {
                    trail.report(loss);
                }
                written
            }
        }
    }
}

/// The writer, and the batch that is not durable yet.
pub(super) struct State {
    writer: AnyWriter,
    lines: Vec<String>,
    records: Vec<Record>,
}

impl Task {
    pub(super) fn spawn(trail: &Trail, writer: AnyWriter) -> Self {
        Self::resume(trail, Box::new(State { writer, lines: Vec::new(), records: Vec::new() }))
    }

    fn resume(trail: &Trail, mut state: Box<State>) -> Self {
        let trail = trail.uncounted();
        trail.0.status.send_modify(|status| status.write_error = None);
        Self::Running(tokio::spawn(async move {
            let (why, state) = match AssertUnwindSafe(trail.run(&mut state)).catch_unwind().await {
                Ok(why) => (TrailError::NotAppended(why), None),
                Err(_) => (TrailError::Unavailable("its writer has panicked".into()), Some(state)),
            };
            trail.0.status.send_modify(|status| status.write_error = Some(why));
            state
        }))
    }
}

struct TrailWriter(Trail);

#[derive(Message)]
enum End {
    Closed,
    Panicked,
}

impl Actor for TrailWriter {
    type Message = End;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        context.pipe_in_background(self.0.clone().join(), |end| end);
        Ok(())
    }

    async fn handle(&mut self, end: End, context: &mut Context<Self>) -> ActorResult {
        match end {
            End::Closed => context.stop(),
            End::Panicked => context.fail("the storage or an anchor has panicked"),
        }
        Ok(())
    }
}

/// Declares a supervisor whose first child is the trail's writer. Its name gets a number if it is taken.
pub(crate) fn tree(trail: &Trail, name: &str) -> Supervisor {
    let system = &trail.0.system;
    let mut free = name.to_owned();
    let mut number = 1;
    loop {
        let trail = trail.uncounted();
        let writer = system.supervised(format!("{free}/trail"), move || TrailWriter(trail.clone()));
        if system.whereis::<End>(writer.name()).as_ref() == Some(writer.handle()) {
            return Supervisor::new(free, Strategy::OneForOne)
                .intensity(1000, Duration::from_secs(1))
                .auto_shutdown(AutoShutdown::AnySignificant)
                .child(writer.restart(Restart::Transient).significant().backoff(RESTART_AFTER));
        }
        number += 1;
        free = format!("{name}~{number}");
    }
}

impl Trail {
    /// Ends the writer, whichever handles are left, and waits for that. Call [`Self::sync`] first.
    #[doc(hidden)]
    pub async fn close(&self) {
        self.0.closing.notify_one();
        self.uncounted().join().await;
    }

    /// Starts a supervisor for a trail that belongs to no agents.
    pub(super) async fn supervise(&self) {
        // Only a shutdown refuses the tree, and the task then runs until the end of that shutdown.
        let _ = self.0.system.supervise(tree(self, "audit")).await;
        if self.0.keep.is_some() {
            // A program may open a trail only to have it pruned.
            let trail = self.clone();
            tokio::spawn(async move {
                trail.0.system.stopped().await;
                drop(trail)
            });
        }
    }

    fn uncounted(&self) -> Self {
        Self(self.0.clone(), None)
    }

    /// Starts the task again if it has failed, and waits for its end.
    async fn join(self) -> End {
        let mut task = self.0.task.lock().await;
        if let Some(Task::Failed(state)) = task.take_if(|it| matches!(it, Task::Failed(_))) {
            *task = Some(Task::resume(&self, state));
        }
        if let Some(Task::Running(running)) = &mut *task {
            *task = running.await.ok().flatten().map(Task::Failed);
        }
        if task.is_some() { End::Panicked } else { End::Closed }
    }

    /// Writes, anchors, compares and prunes. Returns the reason for its end.
    async fn run(&self, state: &mut State) -> &'static str {
        let anchoring = async {
            let mut status = self.0.status.subscribe();
            while status.wait_for(|it| it.anchored < it.durable.count).await.is_ok() {
                sleep(ANCHOR_EVERY).await;
                // The status has the error.
                if self.sync().await.is_ok() {
                    let _ = self.advance_all().await;
                }
            }
        };
        let pruning = async {
            let Some(keep) = self.0.keep else { return pending().await };
            loop {
                if let Err(why) = self.prune(keep).await {
                    tracing::warn!(target: "umbel::trail", %why, "old segments were not removed");
                }
                sleep(PRUNE_EVERY).await;
            }
        };
        let dropped = async {
            self.0.handles.closed().await;
            let last = self.0.queue.lock().last;
            if self.anchor().await.is_err() {
                let _ = self.0.status.subscribe().wait_for(|it| it.anchored >= last).await;
            }
        };
        tokio::select! {
            biased;
            () = self.0.system.stopped() => return "the system has stopped",
            () = self.0.closing.notified() => {}
            () = self.write(state) => {}
            () = anchoring => {}
            () = self.keep_comparing() => {}
            () = pruning => {}
            () = dropped => {}
        }
        "it is closed"
    }

    async fn write(&self, State { writer, lines, records }: &mut State) {
        loop {
            if lines.is_empty() {
                (*lines, *records) = self.next_batch().await;
            }
            while let Err(why) = writer.write(self, lines, records).await {
                self.0.status.send_modify(|status| status.write_error = Some(why));
                sleep(RETRY_AFTER).await;
            }
            {
                let mut queue = self.0.queue.lock();
                queue.written += lines.len() as u64;
                queue.bytes -= lines.drain(..).map(|it| it.len()).sum::<usize>();
            }
            self.0.status.send_modify(|it| {
                (it.durable, it.write_error) = (writer.checkpoint().clone(), None)
            });
            for record in records.drain(..) {
                let _ = self.0.followers.send(Arc::new(record));
            }
        }
    }

    async fn next_batch(&self) -> (Vec<String>, Vec<Record>) {
        let waiting = || self.0.queue.lock().waiting.len();
        while waiting() == 0 {
            self.0.filled.notified().await;
        }
        if waiting() < BATCH_MAX {
            let _ = timeout(LINGER, self.0.urgent.notified()).await;
        }
        let waiting = &mut self.0.queue.lock().waiting;
        waiting.drain(..waiting.len().min(BATCH_MAX)).unzip()
    }
}
