//! The directories of the hosts, each with a certificate and a disk.

use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tokio::process::Command;
use umbel::cluster::Credentials;

use crate::Result;
use crate::cluster::Programs;
use crate::event::Host;
use crate::network::output;

/// The directories of all hosts of a trial. Dropping it removes them.
pub(crate) struct Homes(TempDir);

impl Homes {
    /// Creates the directories below `parent`.
    pub(crate) async fn create(
        parent: &Path,
        programs: &Programs,
        hosts: impl IntoIterator<Item = Host>,
    ) -> Result<Self> {
        let homes = Self(TempDir::with_prefix_in("umbel-hosts-", parent)?);
        let certs = |arguments: &[&str]| {
            let mut command = Command::new(programs.directory.join("umbel"));
            command.arg("certs").args(arguments).arg("--dir").arg(homes.0.path().join("authority"));
            command
        };
        output(&mut certs(&["new-ca", "--cluster", "trial"])).await?;
        for host in hosts {
            let home = homes.of(host);
            output(certs(&["issue", "--node", &host.to_string()]).arg("--out").arg(&home)).await?;
            std::fs::create_dir(disk(&home))?;
        }
        Ok(homes)
    }

    pub(crate) fn of(&self, host: Host) -> PathBuf {
        self.0.path().join(host.to_string())
    }

    /// Lets a command see the observer of one host, and no other node of this machine.
    pub(crate) fn enter<'a>(&self, host: Host, command: &'a mut Command) -> &'a mut Command {
        let run = self.of(host).join("run");
        command.env("UMBEL_RUN_DIR", &run).env("UMBEL_STATE_DIR", &run)
    }
}

pub(crate) fn credentials(home: &Path, host: Host) -> Result<Credentials> {
    let (certificate, key) = (format!("{host}.pem"), format!("{host}-key.pem"));
    Ok(Credentials::load(home.join(certificate), home.join(key), home.join("ca.pem"))?)
}

pub(crate) fn disk(home: &Path) -> PathBuf {
    home.join("disk")
}
