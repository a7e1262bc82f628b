//! PostgreSQL on a platform on which no world runs.

use std::convert::Infallible;
use std::io;
use std::path::Path;

use crate::host::Host;

#[expect(dead_code, reason = "no query runs")]
pub(crate) enum NoRows {
    Locked,
    Missing,
    Failed(String),
}

pub(crate) enum Server {}

pub(crate) enum Backends {}

impl Server {
    pub(crate) fn start(_: u64, _: Option<&Path>) -> Result<(Self, Backends), String> {
        Err("it needs Linux".into())
    }

    pub(crate) fn keep(self, _: &Path) -> io::Result<()> {
        match self {}
    }
}

impl Backends {
    pub(crate) fn commits(&self) -> u64 {
        match *self {}
    }

    pub(crate) fn query(&mut self, _: &str) -> io::Result<Result<Vec<String>, NoRows>> {
        match *self {}
    }
}

pub(crate) async fn serve(_: Host) -> io::Result<Infallible> {
    Err(io::ErrorKind::Unsupported.into())
}
