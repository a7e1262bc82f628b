//! Limits, the queue and HTTP. Every bomb is finite.
//!
//! The suite for all backends is in `examples/tests`, because it needs a cluster. The tests of
//! isolation and of leftovers are shared with sandboxes, and are in `umbel-isolation`.

#![cfg(all(target_os = "linux", feature = "before-main"))]

#[cfg(feature = "http")]
mod coze;
mod files;
#[cfg(feature = "http")]
mod http;
mod javascript;
mod limits;
mod messages;
mod python;

use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use umbel_actors::System;
use umbel_code::{Code, CodeOptions, Run, Streams};

async fn start(change: impl FnOnce(&mut CodeOptions)) -> Code {
    let mut options = CodeOptions::default();
    options.host = umbel_code::HostOptions::from_env().unwrap();
    (options.warm, options.limits.memory_bytes, options.limits.time) =
        (0, 64 << 20, 4 * options.limits.time);
    change(&mut options);
    Code::start(&System::new("test"), options).await.unwrap()
}

/// Returns options that leave the process's only recorder to the test of `/metrics`.
#[cfg(feature = "http")]
fn serving(listen: &str) -> umbel_code::ServeOptions {
    let metrics = Some(umbel_http::Metrics::rendered(String::new));
    umbel_code::ServeOptions { listen: listen.into(), token: None, metrics }
}

/// Starts a run that lasts until its task is aborted.
async fn occupy(code: &Code) -> JoinHandle<()> {
    let (code, (output, mut printed)) = (code.clone(), mpsc::unbounded_channel());
    let run = Run::new("js", "console.log(1); setTimeout(() => {}, 1e6)");
    let task = tokio::spawn(async move {
        drop(code.run_with(run, Streams { stdin: None, output: Some(output) }).await)
    });
    printed.recv().await.unwrap();
    task
}
