//! The files of a trail, and their parser.

use std::io::BufRead;

use umbel_actors::storage::{OpenMode, Storage};

use crate::checkpoint::Chain;
use crate::{Checkpoint, TrailError, files};

pub(crate) const HEADER: &str = "umbel-trail 1\n";

/// Maximum length of a segment: 64 MiB, and one batch beyond.
const BYTES_MAX: usize = 96 << 20;

const CHECKPOINT: &[u8] = b"{\"origin\"";

/// Returns the file of the segment that begins after `count` records.
pub(crate) fn name(count: u64) -> String {
    format!("trail/{count:020}.log")
}

/// Returns the counts at which the segments begin, in order.
pub(crate) async fn list(storage: &dyn Storage) -> Result<Vec<u64>, TrailError> {
    let entries = storage.list(&files::path("trail")).await?;
    Ok(entries.iter().filter_map(|it| it.name.strip_suffix(".log")?.parse().ok()).collect())
}

pub(crate) async fn read(storage: &dyn Storage, count: u64) -> Result<Vec<u8>, TrailError> {
    let file = storage.open(&files::path(&name(count)), OpenMode::Existing).await?;
    Ok(file.read(0, BYTES_MAX).await?)
}

/// A cursor over the batches of a segment. It checks the chain, but no signatures.
pub(crate) struct Batches<'a> {
    /// The bytes behind the last whole batch.
    pub(crate) rest: &'a [u8],
    pub(crate) checkpoint: Checkpoint,
    pub(crate) chain: Chain,
}

impl<'a> Batches<'a> {
    pub(crate) fn new(bytes: &'a [u8], count: u64) -> Result<Self, TrailError> {
        let start = || {
            let mut rest = bytes.strip_prefix(HEADER.as_bytes())?;
            let checkpoint = exact(take_line(&mut rest)?)?;
            let chain = checkpoint.position().filter(|it| it.count == count)?;
            Some(Self { rest, checkpoint, chain })
        };
        start().ok_or(TrailError::Damaged { record: count.saturating_add(1) })
    }

    /// Returns the lines of the next batch, or `None` if no checkpoint follows.
    pub(crate) fn advance(&mut self) -> Result<Option<Vec<&'a [u8]>>, TrailError> {
        let (mut rest, mut chain, mut lines) = (self.rest, self.chain, Vec::new());
        while let Some(line) = take_line(&mut rest) {
            if line.starts_with(CHECKPOINT) {
                let checkpoint = exact(line).filter(|it| it.position() == Some(chain));
                *self = Self { rest, chain, checkpoint: checkpoint.ok_or(self.damaged())? };
                return Ok(Some(lines));
            }
            chain.add(line);
            lines.push(line);
        }
        Ok(None)
    }

    /// Returns whether a crash can explain the rest: it is at most one batch.
    pub(crate) fn is_torn(&self) -> bool {
        let mut rest = self.rest;
        while let Some(line) = take_line(&mut rest) {
            if line.starts_with(CHECKPOINT) && serde_json::from_slice::<Checkpoint>(line).is_ok() {
                return rest.is_empty();
            }
        }
        true
    }

    pub(crate) fn damaged(&self) -> TrailError {
        TrailError::Damaged { record: self.chain.count.saturating_add(1) }
    }
}

/// Reads a checkpoint. Its signature covers only the known fields, so the line may have no other bytes.
fn exact(line: &[u8]) -> Option<Checkpoint> {
    serde_json::from_slice::<Checkpoint>(line).ok().filter(|it| it.line().as_bytes() == line)
}

fn take_line<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let all = *rest;
    Some(&all[..rest.skip_until(b'\n').ok()?]).filter(|line| line.ends_with(b"\n"))
}
