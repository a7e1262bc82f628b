//! The worker's side of a run, and the messages between both sides.

mod javascript;
mod node;
#[cfg(feature = "typescript")]
mod typescript;

use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_isolation::__private::{Inside, Task, frame};

use crate::{Limits, Run, SyntaxError};

pub(crate) const TASK: Task = Task { name: "umbel_code", module: "umbel_code", run: work };

/// The size of the pieces of a file. In Base64, each fits the smallest bound of a frame.
const FILE_PIECE_BYTES: usize = 9 << 10;

/// Makes this process a worker, if it was started as one. Otherwise returns at once.
///
/// A worker is the program's own binary, started again. The feature `before-main`, which `umbel`
/// enables, calls this function before `main`. Without that feature, call it first in `main`, before
/// a runtime or any other thread starts.
pub fn enter() {
    TASK.enter();
}

// Outside a worker, this only reads two environment variables, which is sound before `main`.
#[cfg(feature = "before-main")]
ctor::declarative::ctor! {
    #[ctor(unsafe)]
    fn before_main() {
        enter();
    }
}

/// The only job of a worker.
#[derive(Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) name: String,
    pub(crate) code: String,
    /// JSON text.
    pub(crate) input: String,
    /// Whether text such as `f<T>(x)`, which is valid in both languages, is TypeScript.
    pub(crate) is_typescript: bool,
    /// Whether the code runs after it is parsed.
    pub(crate) executes: bool,
    /// Whether the worker sends the files of the code at its end.
    pub(crate) wants_files: bool,
    pub(crate) memory_bytes: u64,
    pub(crate) output_bytes: usize,
    pub(crate) time: Duration,
    /// The text that the application writes to the standard input.
    #[serde(skip)]
    pub(crate) stdin: String,
}

impl Job {
    pub(crate) fn new(run: Run, Limits { memory_bytes, time, output_bytes }: Limits) -> Self {
        let name = run.file_name.as_deref().unwrap_or("script");
        Self {
            name: name.chars().filter(|letter| !letter.is_control()).take(255).collect(),
            code: run.code.trim_start_matches('\u{feff}').into(),
            input: run.input.unwrap_or_else(|| "null".into()),
            is_typescript: run.language.trim().starts_with(['t', 'T']),
            executes: true,
            wants_files: run.wants_files,
            memory_bytes,
            output_bytes,
            time,
            stdin: run.stdin,
        }
    }
}

/// A message of a worker. Python code can forge these, which changes only its own outcome.
#[derive(Serialize, Deserialize)]
pub(crate) enum Report {
    Ready,
    Parsed,
    Syntax(SyntaxError),
    Value(String),
    /// A part of the next file, in Base64.
    Piece(String),
    /// The name of the file whose pieces are complete.
    File(String),
    Exit(u8),
    OutOfMemory,
}

fn work(inside: Inside) -> io::Result<()> {
    let Some(python): Option<PathBuf> = frame::read(inside.channel()?)? else {
        return javascript::work(inside);
    };
    inside.share_channel()?;
    // Without buffers (-u), the output so far survives a kill.
    let flags = ["-I", "-B", "-u", "-X", "utf8", "-c", include_str!("worker/runner.py")];
    // Libraries such as numpy would start a thread for each of the host's cores.
    Err(inside.command(python).args(flags).env("OMP_NUM_THREADS", "1").exec())
}
