//! The outcome of an application's end.

use std::future::pending;
use std::io::{Write, stderr};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use umbel_actors::__private::simulation::is_simulated;
use umbel_actors::__private::task;

use crate::app::App;
use crate::closing::Closing;
use crate::error::AppError;
use crate::modules::Ended;
use crate::process::{Cause, Process, Running};
use crate::settings::Place;

/// Ends the application together with its runtime. Passes the outcome of any end to [`App::run`], or else exits.
pub(crate) async fn watch(app: App, running: Running, closing: Arc<Closing>) {
    let inner = &app.0;
    let mut runtime_end = None;
    let following = async {
        let ended = app.runtime().ended().await;
        if !app.system().is_ending() {
            runtime_end = Some(ended);
            let app = app.clone();
            task::spawn(Box::pin(async move {
                app.0.process.end(app.0.settings.shutdown_within()).await
            }));
        }
        pending().await
    };
    let cause = tokio::select! {
        biased;
        cause = running => cause,
        cause = following => cause,
    };
    let mut outcome = outcome(&inner.process, &cause).await;
    closing.release();
    let has_failed = runtime_end == Some(Ended::Failed);
    let is_asked = runtime_end.is_some() || inner.is_shutdown_called.load(Ordering::Acquire);
    let is_inside = matches!(cause, Cause::Inside);
    let failure = if has_failed {
        Some("the modules have failed too often; see the log")
    } else {
        (is_inside && !is_asked)
            .then_some("the system has stopped without a signal or `App::shutdown`; see the log")
    };
    if let Some(why) = failure {
        let losses = outcome.err().map(|it| format!("; {it}")).unwrap_or_default();
        outcome = Err(AppError::Failed(format!("{why}{losses}")));
    }
    // The handlers have replaced the signals' default action, so a `main` with a loop of its own would go on for ever.
    let has_process = inner.settings.place == Place::Process && !is_simulated();
    if has_process && (has_failed || !is_inside) && inner.outcome.receiver_count() == 0 {
        if let Err(why) = &outcome {
            let _ = writeln!(stderr(), "Error: {why}");
        }
        std::process::exit(outcome.is_err().into());
    }
    inner.outcome.send_replace(Some(outcome));
}

/// Waits for the last stage of the end, and judges the report.
pub(crate) async fn outcome(process: &Process, cause: &Cause) -> Result<(), AppError> {
    if let Cause::Aborted(why) = cause {
        return Err(AppError::Failed(why.clone()));
    }
    let report = process.system.final_report().await;
    if report.is_clean() { Ok(()) } else { Err(AppError::Unclean(Box::new(report))) }
}
