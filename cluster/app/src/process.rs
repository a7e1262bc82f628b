//! The system or the node on which an application runs.

use std::path::PathBuf;
use std::time::Duration;

use futures_util::future::BoxFuture;
use umbel_actors::{ShutdownReport, System};

use crate::settings::Settings;

/// The system of an application, with its node and its folder.
#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) system: System,
    #[cfg(feature = "ownership")]
    pub(crate) node: umbel_cluster::Node,
    #[cfg(feature = "ownership")]
    pub(crate) peers: crate::node::Peers,
    #[cfg(all(feature = "database", feature = "ownership"))]
    pub(crate) members: Option<crate::members::Members>,
    pub(crate) folder: PathBuf,
}

/// Resolves when the system has stopped. Signals end it before the first poll too, which makes a host ready.
pub(crate) type Running = BoxFuture<'static, Cause>;

/// The reason why a system has stopped.
pub(crate) enum Cause {
    /// A signal or an operator.
    Outside,
    /// A call in the program, or a failure of the node.
    Inside,
    /// The end has not finished, for this reason.
    Aborted(String),
}

impl Process {
    /// Starts the system of a program without nodes.
    #[cfg(not(feature = "ownership"))]
    pub(crate) fn start(settings: &Settings) -> (Self, Running) {
        use futures_util::FutureExt;

        let system = start_system(&settings.name, settings);
        let process =
            Self { system: system.clone(), folder: settings.folder_of(&settings.node_name(1)) };
        if settings.place != crate::settings::Place::Process {
            return (process, without_signals(system));
        }
        let within = settings.shutdown_within();
        let mut running = Box::pin(async move {
            match system.shutdown_on_signal(within).await {
                Ok(report) if report.signal.is_some() => Cause::Outside,
                Ok(_) => Cause::Inside,
                Err(why) => Cause::Aborted(format!("could not install the signal handlers: {why}")),
            }
        });
        // The first poll installs the signal handlers.
        match (&mut running).now_or_never() {
            Some(cause) => (process, std::future::ready(cause).boxed()),
            None => (process, tokio::spawn(running).map(|it| it.unwrap_or(Cause::Inside)).boxed()),
        }
    }

    /// Runs all stages of the end.
    pub(crate) async fn end(&self, within: Duration) -> ShutdownReport {
        #[cfg(feature = "ownership")]
        let ending = self.node.leave(within);
        #[cfg(not(feature = "ownership"))]
        let ending = self.system.shutdown(within);
        ending.await
    }
}

#[cfg_attr(
    not(feature = "telemetry"),
    expect(unused_variables, reason = "only traces are configured")
)]
pub(crate) fn start_system(name: &str, settings: &Settings) -> System {
    let system = System::builder(name);
    // A test may have installed a subscriber that records traces.
    #[cfg(feature = "telemetry")]
    if settings.place != crate::settings::Place::Process || crate::log::has_collector(settings) {
        return system.traces(umbel_telemetry::OpenTelemetryTraces::new()).start();
    }
    system.start()
}

pub(crate) fn without_signals(system: System) -> Running {
    Box::pin(async move {
        system.stopped().await;
        Cause::Inside
    })
}
