//! The side of a node: its credentials, its orders and its events.

use std::io::{self, Write};
use std::path::Path;
use std::process::exit;

use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_cluster::{CertsError, Credentials};

use crate::json_line;

/// Passes the trial's orders to `obey`, and makes this process end with the trial. Call it on the main thread.
///
/// The orders are read on a thread of their own, so that a node that hangs still sees their end.
pub fn attach<O: DeserializeOwned>(obey: impl FnMut(O) + Send + 'static) -> io::Result<()> {
    // A stopped process reads nothing, so the kernel must kill it.
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
    std::thread::Builder::new().name("orders".to_owned()).spawn(move || {
        let lines = io::stdin().lines().map_while(Result::ok);
        lines.filter_map(|line| serde_json::from_str(&line).ok()).for_each(obey);
        exit(1);
    })?;
    Ok(())
}

/// Writes an event into the pipe to the trial. Exits if the trial has ended.
pub fn report(event: &impl Serialize) {
    let line = json_line(event);
    let mut pipe = io::stdout().lock();
    if pipe.write_all(&line).and_then(|()| pipe.flush()).is_err() {
        exit(1);
    }
}

/// Loads the credentials that the trial has issued into a directory.
pub fn credentials(node: &str, directory: &Path) -> Result<Credentials, CertsError> {
    Credentials::load(
        directory.join(format!("{node}.pem")),
        directory.join(format!("{node}-key.pem")),
        directory.join("ca.pem"),
    )
}
