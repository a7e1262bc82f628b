//! One job in one worker: the application enforces the limits, and trusts nothing that it reads.

use std::fs::File;
use std::io::{ErrorKind, Read};
use std::pin::pin;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures_util::{FutureExt, StreamExt, stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use umbel_isolation::__private::{Started, Status, frame};

use crate::files::{FILES_MAX, is_valid_path};
use crate::worker::{Job, Report};
use crate::{Done, Ended, Files, Output, Streams, SyntaxError};

/// The time after which a run gives newer runs precedence on busy processors.
const DEMOTE_AFTER: Duration = Duration::from_millis(100);
const CHUNK_BYTES: usize = 16 << 10;

#[derive(Clone, Copy)]
enum Stream {
    Stdout,
    Stderr,
}

/// The results of a job so far.
pub(super) struct Execution {
    outputs: [Vec<u8>; 2],
    value: Option<String>,
    files: Files,
    /// The pieces of the next file.
    pieces: Vec<u8>,
    /// The output limit, less the files and their names.
    bytes_max: usize,
    live: Option<mpsc::UnboundedSender<Output>>,
    parsed: Option<Result<(), SyntaxError>>,
    end: Option<(Ended, i32)>,
    duration: Duration,
}

impl Execution {
    /// Carries out a job, and kills the worker.
    pub(super) async fn of(worker: Started, job: Job, streams: Streams) -> Self {
        let Started { process, channel, stdin, mut stdout, mut stderr } = worker;
        let mut this = Self {
            outputs: Default::default(),
            value: None,
            files: Files::new(),
            pieces: Vec::new(),
            bytes_max: job.output_bytes,
            live: streams.output,
            parsed: None,
            end: None,
            duration: Duration::ZERO,
        };
        let (reports, mut jobs) = channel.into_split();
        let mut feeding = pin!(
            async {
                frame::send(&mut jobs, &job).await.ok()?;
                feed(stdin, &job.stdin, streams.stdin).await
            }
            .fuse()
        );
        // JSON needs at most six bytes for one.
        let frame_bytes_max = job.output_bytes.saturating_mul(6).saturating_add(CHUNK_BYTES);
        let mut reports = pin!(stream::unfold(reports, move |mut from| async move {
            Some((frame::receive(&mut from, frame_bytes_max).await, from))
        }));
        let began = Instant::now();
        let (mut deadline, mut demotion) =
            (pin!(sleep(job.time)), pin!(sleep(DEMOTE_AFTER).fuse()));
        let (mut out, mut err) = (vec![0; CHUNK_BYTES], vec![0; CHUNK_BYTES]);
        let (mut has_channel, mut is_abrupt) = (true, false);
        while this.end.is_none() {
            tokio::select! {
                _ = &mut feeding => {}
                () = &mut demotion => process.demote(),
                () = &mut deadline => this.stop(Ended::TimedOut),
                Ok(length @ 1..) = stdout.read(&mut out) => this.print(Stream::Stdout, &out[..length]),
                Ok(length @ 1..) = stderr.read(&mut err) => this.print(Stream::Stderr, &err[..length]),
                Some(report) = reports.next(), if has_channel => match report {
                    Ok(report) => this.report(report),
                    Err(why) if why.kind() == ErrorKind::FileTooLarge => this.stop(Ended::OutputCut),
                    Err(_) => has_channel = false,
                },
                status = process.ended(), if !has_channel => {
                    is_abrupt = matches!(status, Status::Code(_));
                    this.died(status);
                }
            }
        }
        this.duration = began.elapsed();
        drop(process);
        for (stream, pipe) in [(Stream::Stdout, stdout), (Stream::Stderr, stderr)] {
            // The read takes what is in the pipe, and does not wait for processes that still hold it.
            let (mut rest, room) = (Vec::new(), this.room() as u64);
            let _ = pipe
                .into_nonblocking_fd()
                .and_then(|pipe| File::from(pipe).take(room + 1).read_to_end(&mut rest));
            this.print(stream, &rest);
        }
        if let Some(Err(error)) = &this.parsed {
            let text = error.line_for(&job.name);
            this.print(Stream::Stderr, text.as_bytes());
        }
        if is_abrupt && job.wants_files {
            this.print(Stream::Stderr, b"the code exited before its files were collected\n");
        }
        this
    }

    fn stop(&mut self, ended: Ended) {
        self.end = Some((ended, ended.exit_code()));
    }

    fn room(&self) -> usize {
        self.bytes_max
            - self.outputs.iter().map(Vec::len).sum::<usize>()
            - self.value.as_ref().map_or(0, String::len)
    }

    fn print(&mut self, stream: Stream, bytes: &[u8]) {
        let (mut kept, room) = (bytes, self.room());
        if bytes.len() > room {
            // The cut is before a character of UTF-8, and nothing may follow it.
            let start = (0..=room).rev().take(4).find(|at| bytes[*at] & 0xc0 != 0x80);
            kept = &bytes[..start.unwrap_or(room)];
            self.bytes_max -= room - kept.len();
            self.stop(Ended::OutputCut);
        }
        self.outputs[stream as usize].extend_from_slice(kept);
        if let Some(live) = self.live.as_ref().filter(|_| !kept.is_empty()) {
            let _ = live.send(match stream {
                Stream::Stdout => Output::Stdout(kept.into()),
                Stream::Stderr => Output::Stderr(kept.into()),
            });
        }
    }

    fn report(&mut self, report: Report) {
        match report {
            Report::Ready => {}
            Report::Parsed => self.parsed = Some(Ok(())),
            Report::Syntax(error) => {
                self.parsed = Some(Err(error));
                self.stop(Ended::Raised);
            }
            Report::Value(value) => {
                self.value = None;
                if value.len() > self.room() {
                    return self.stop(Ended::OutputCut);
                }
                self.value = Some(value);
            }
            Report::Piece(base64) => {
                let is_valid = BASE64_STANDARD.decode_vec(base64, &mut self.pieces).is_ok();
                if !is_valid || self.pieces.len() > self.room() {
                    self.stop(Ended::OutputCut);
                }
            }
            Report::File(path) => {
                let bytes = path.len() + self.pieces.len();
                if bytes > self.room() || self.files.len() == FILES_MAX || !is_valid_path(&path) {
                    return self.stop(Ended::OutputCut);
                }
                self.bytes_max -= bytes;
                self.files.insert(path, std::mem::take(&mut self.pieces));
            }
            Report::Exit(0) => self.stop(Ended::Finished),
            Report::Exit(code) => self.end = Some((Ended::Raised, code.into())),
            Report::OutOfMemory => self.stop(Ended::OutOfMemory),
        }
    }

    fn died(&mut self, status: Status) {
        const SIGSEGV: i32 = 11;
        match status {
            Status::Code(code) => self.report(Report::Exit(code as u8)),
            Status::OutOfMemory => self.stop(Ended::OutOfMemory),
            // Parsers are recursive, and overflow their stack.
            Status::Signal(SIGSEGV) if self.parsed.is_none() => {
                self.report(Report::Syntax(SyntaxError::at_start("the code is nested too deeply")));
            }
            Status::Signal(signal) => self.end = Some((Ended::Crashed, 128 + signal)),
            Status::OutOfDisk => {
                self.print(Stream::Stderr, format!("the code {status}\n").as_bytes());
                self.stop(Ended::Crashed);
            }
        }
    }

    pub(super) fn done(self, runtime: &str) -> (Done, Files) {
        let (ended, exit_code) = self.end.expect("an execution is returned after its end");
        let [stdout, stderr] =
            self.outputs.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let done = Done {
            stdout,
            stderr,
            ret_val: self.value,
            ended,
            exit_code,
            duration: self.duration,
            runtime: runtime.into(),
        };
        (done, self.files)
    }

    pub(super) fn syntax_error(self) -> Option<SyntaxError> {
        self.parsed
            .unwrap_or_else(|| {
                Err(SyntaxError::at_start("the code cannot be parsed within the limits"))
            })
            .err()
    }
}

/// Writes the standard input, and closes it. Ends early if the code has closed its end.
async fn feed(
    mut stdin: pipe::Sender,
    text: &str,
    more: Option<mpsc::Receiver<Vec<u8>>>,
) -> Option<()> {
    stdin.write_all(text.as_bytes()).await.ok()?;
    let mut more = more?;
    loop {
        stdin.write_all(&more.recv().await?).await.ok()?;
    }
}
