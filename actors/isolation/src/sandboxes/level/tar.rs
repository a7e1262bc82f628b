//! GNU `tar`, which unpacks the files of a sandbox. An image may have another `tar`, or none.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

use crate::confine::Spec;

const PROGRAMS: [&str; 2] = ["/usr/bin/tar", "/bin/tar"];
/// The directory with the program and its libraries inside a sandbox.
const INSIDE: &str = "/.umbel/tar";

/// Returns the command that starts `tar`. Another root directory gets the host's, with its libraries.
pub(crate) async fn share(spec: &mut Spec) -> Vec<String> {
    let found = if spec.root == Path::new("/") { None } else { find().await };
    let Some((program, listing)) = found else { return vec!["tar".into()] };
    let (loader, libraries) = parse(&listing);
    let Some(loader) = loader else { return vec!["tar".into()] };
    let files = [("tar", program), ("loader", loader)].into_iter().chain(libraries);
    spec.readable
        .extend(files.map(|(name, path)| (PathBuf::from(path), Path::new(INSIDE).join(name))));
    let [loader, program] = ["loader", "tar"].map(|name| format!("{INSIDE}/{name}"));
    vec![loader, "--library-path".into(), INSIDE.into(), program]
}

/// Returns the host's `tar`, and the list of its libraries that the loader of glibc prints.
async fn find() -> Option<(&'static str, String)> {
    let program = PROGRAMS.into_iter().find(|path| Path::new(path).exists())?;
    let mut command = Command::new(program);
    command.env_clear().env("LD_TRACE_LOADED_OBJECTS", "1").stdin(Stdio::null()).kill_on_drop(true);
    let output = timeout(Duration::from_secs(30), command.output()).await.ok()?.ok()?;
    Some((program, String::from_utf8(output.stdout).ok()?))
}

/// Returns the path of the loader, and the name and path of each library.
fn parse(listing: &str) -> (Option<&str>, Vec<(&str, &str)>) {
    let (mut loader, mut libraries) = (None, Vec::new());
    for line in listing.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [path, ..] if path.starts_with('/') => loader = Some(path),
            [name, "=>", path, _] if path.starts_with('/') => libraries.push((name, path)),
            _ => {}
        }
    }
    (loader, libraries)
}
