//! `umbel completions` and `umbel man`, from the same definitions as `--help`.

use std::io::{self, Write};
use std::path::Path;

use clap::Command;
use clap_complete::Shell;

use crate::failure::Failure;

pub(crate) fn completions(shell: Shell, mut command: Command) -> Result<(), Failure> {
    // The generator panics if it cannot write.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "umbel", &mut script);
    Ok(io::stdout().write_all(&script)?)
}

pub(crate) fn pages(directory: &Path, command: Command) -> Result<(), Failure> {
    let written = std::fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(command, directory));
    written.map_err(|why| {
        Failure::new(
            format!("could not write to {}: {why}", directory.display()),
            "choose a directory that you may write to",
        )
    })
}
