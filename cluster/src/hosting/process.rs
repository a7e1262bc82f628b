//! The start and the end of a node's process, for a [`Host`](crate::hosting::Host) and for `umbel node`.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use umbel_actors::__private::next_ending_signal;
use umbel_actors::{ShutdownReport, Signal, Signals};

use crate::Node;
use crate::hosting::error::HostError;
use crate::hosting::host::HostBuilder;
use crate::hosting::probes::Probes;
use crate::hosting::watch::{CertificateWatch, Renewal};

/// A running node, with its probes and its signals.
pub struct Process {
    /// The node.
    pub node: Node,
    /// The probes. The node is not ready before [`Probes::follow`].
    pub probes: Arc<Probes>,
    /// The deadline of [`Self::leave`].
    pub leave_within: Duration,
    signals: Signals,
    hangup: Arc<Notify>,
}

/// The reason why a process ends.
pub enum Cause<E> {
    /// A signal has arrived. The node still runs.
    Signal(Signal),
    /// The program's work has failed. The node still runs.
    Failed(E),
    /// The node has left, because an operator asked for it.
    Operator,
    /// The node has stopped for another reason.
    Stopped,
}

impl Process {
    /// Starts the probes and the node, which must have its credentials. Returns their renewal if they have files.
    pub async fn start(host: HostBuilder) -> Result<(Self, Option<Renewal>), HostError> {
        let HostBuilder { node, files, probes, render, leave_within } = host;
        let probes = Arc::new(match (probes, render) {
            (Some(address), Some(render)) => Probes::with_metrics(&address, render).await?,
            (Some(address), None) => Probes::listen(&address).await?,
            (None, _) => Probes::default(),
        });
        let signals = Signals::new().map_err(HostError::Signals)?;
        let node = node.start().await?;
        probes.attach(&node);
        let hangup = Arc::new(Notify::new());
        let renewal = files.map(|files| {
            node.system().survive_hangup();
            Renewal { watch: CertificateWatch::new(&node, files), request: hangup.clone() }
        });
        Ok((Self { node, probes, leave_within, signals, hangup }, renewal))
    }

    /// Runs `work` until the process must end, and then ends the readiness. `work` returns only if it fails.
    pub async fn run<E>(&mut self, work: impl Future<Output = E>) -> Cause<E> {
        // The node drops its observer when it stops.
        let observer = self.node.observer();
        let system = self.node.system();
        let reload = || self.hangup.notify_one();
        let cause = tokio::select! {
            biased;
            signal = next_ending_signal(system, &mut self.signals, reload) => Cause::Signal(signal),
            () = system.stopped() => match observer {
                Some(observer) if observer.is_asked_to_leave() => Cause::Operator,
                _ => Cause::Stopped,
            },
            failure = work => Cause::Failed(failure),
        };
        self.probes.leaving();
        cause
    }

    /// Makes the node leave. Returns any further signal as an error, without waiting for the leave.
    pub async fn leave<E>(&mut self, cause: &Cause<E>) -> Result<ShutdownReport, Signal> {
        let leave = async {
            let mut within = self.leave_within;
            if let Cause::Signal(signal) = cause {
                within = self.node.system().announce_end(*signal, within).await;
            }
            self.node.leave(within).await
        };
        tokio::select! {
            report = leave => Ok(report),
            signal = self.signals.next() => Err(signal),
        }
    }
}
