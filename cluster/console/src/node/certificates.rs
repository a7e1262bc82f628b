//! The certificates of `umbel node`: their section of the configuration, and their events.

use std::convert::Infallible;
use std::io;
use std::path::Path;

use serde_json::json;
use tokio::sync::Mutex;
use umbel_cluster::Node;
use umbel_cluster::hosting::__private::Renewal;

use crate::certs;
use crate::failure::Failure;
use crate::node::config::Config;
use crate::node::events::Events;

/// Reloads the certificates of a running node when their files change.
pub(super) struct Certificates<'a> {
    pub(super) node: &'a Node,
    /// The configuration that the node was started with, and its file.
    pub(super) config: &'a Config,
    pub(super) file: &'a Path,
    pub(super) events: &'a Events,
    pub(super) renewal: Renewal,
}

impl Certificates<'_> {
    /// Reads the files whenever they are due. Returns only if the output cannot be written.
    ///
    /// Holds `rereading` from the start of each read to its report.
    pub(super) async fn follow(mut self, rereading: &Mutex<()>) -> Result<Infallible, Failure> {
        loop {
            let asked = self.renewal.due().await;
            let _rereading = rereading.lock().await;
            self.reread(asked).await?;
        }
    }

    /// Reads the files, and applies any changes. If the operator has `asked` for it with a signal,
    /// reads the configuration again first, and reports the outcome even if nothing has changed.
    async fn reread(&mut self, asked: bool) -> Result<(), Failure> {
        let restart_for = match if asked { self.reread_config() } else { Ok(Vec::new()) } {
            Ok(keys) => keys,
            Err(why) => return Ok(self.report_error(&why.line())?),
        };
        let reread = self.renewal.watch.reread().await;
        match reread.changed {
            _ if !reread.is_news && !asked => {}
            Ok(changed) => self.report_used(changed, &restart_for)?,
            Err(why) => self.report_error(&Failure::from(why).line())?,
        }
        Ok(())
    }

    /// Reads the configuration again and applies its `certs` section. Returns the other keys that
    /// have changed.
    fn reread_config(&mut self) -> Result<Vec<&'static str>, Failure> {
        let config = Config::read(self.file)?;
        if let Some(certs) = &config.certs {
            self.renewal.watch.set_files(certs.files(self.file)?);
        }
        Ok(config.needing_restart(self.config))
    }

    fn report_used(&self, changed: bool, restart_for: &[&str]) -> io::Result<()> {
        let until = self.node.credentials().map(|used| used.validity().not_after.as_secs());
        let until = certs::date(until.unwrap_or_default());
        let news = if changed { "certificates replaced" } else { "certificates unchanged" };
        let mut sentence = format!("{news}, valid until {until}");
        if !restart_for.is_empty() {
            let keys = restart_for.join("`, `");
            sentence += &format!("; restart the node for the other changes: `{keys}`");
        }
        let event = json!({"event": "certificates", "changed": changed, "until": until,
            "restart_for": restart_for});
        self.events.print(&sentence, event)
    }

    fn report_error(&self, why: &str) -> io::Result<()> {
        tracing::warn!(target: "umbel", %why, "certificates not replaced");
        let event = json!({"event": "certificates", "changed": false, "error": why});
        let sentence = format!("certificates not replaced, the previous ones stay in use: {why}");
        self.events.print(&sentence, event)
    }
}
