//! The newest output of a job. A position counts the bytes of both outputs since the job's start.

use std::collections::VecDeque;

use crate::sandboxes::link::CHUNK_BYTES;
use crate::sandboxes::{Chunk, JobOutput};

/// Maximum memory of a backlog.
const BYTES_MAX: usize = 1 << 20;
/// The memory that a chunk costs beside its bytes.
const CHUNK_COST: usize = 64;
/// The size beyond which an answer gets no further chunk.
const ANSWER_BYTES: usize = 128 << 10;

#[derive(Default)]
pub(super) struct Backlog {
    chunks: VecDeque<Chunk>,
    /// The positions of the oldest byte, and after the newest.
    first: u64,
    next: u64,
}

impl Backlog {
    /// Returns the number of all bytes so far.
    pub(super) fn written(&self) -> u64 {
        self.next
    }

    pub(super) fn push(&mut self, chunk: Chunk) {
        self.next += chunk.bytes().len() as u64;
        match (self.chunks.back_mut(), chunk) {
            (Some(Chunk::Stdout(last)), Chunk::Stdout(bytes))
            | (Some(Chunk::Stderr(last)), Chunk::Stderr(bytes))
                if last.len() + bytes.len() <= CHUNK_BYTES =>
            {
                last.reserve_exact(bytes.len());
                last.extend(bytes);
            }
            (_, chunk) => self.chunks.push_back(chunk),
        }
        while (self.next - self.first) as usize + self.chunks.len() * CHUNK_COST > BYTES_MAX {
            self.first += self.chunks.pop_front().map_or(0, |chunk| chunk.bytes().len() as u64);
        }
    }

    /// Returns some of the output from a position on, without the job's exit.
    pub(super) fn read(&self, from: u64) -> JobOutput {
        let start = from.clamp(self.first, self.next);
        let (mut chunks, mut position, mut cost) = (Vec::new(), self.first, 0);
        for chunk in &self.chunks {
            let known = start.saturating_sub(position) as usize;
            position += chunk.bytes().len() as u64;
            let Some(new @ [_, ..]) = chunk.bytes().get(known..) else { continue };
            chunks.push(match chunk {
                Chunk::Stdout(_) => Chunk::Stdout(new.into()),
                Chunk::Stderr(_) => Chunk::Stderr(new.into()),
            });
            cost += new.len() + CHUNK_COST;
            if cost >= ANSWER_BYTES {
                break;
            }
        }
        JobOutput { missed_bytes: start.saturating_sub(from), chunks, next: position, exit: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_gets_the_bytes_from_its_position_in_their_order() {
        let mut backlog = Backlog::default();
        for chunk in [Chunk::Stdout(b"ab".into()), Chunk::Stdout(b"c".into())] {
            backlog.push(chunk);
        }
        backlog.push(Chunk::Stderr(b"d".into()));
        let read = backlog.read(1);
        assert_eq!(read.chunks, [Chunk::Stdout(b"bc".into()), Chunk::Stderr(b"d".into())]);
        assert_eq!((read.missed_bytes, read.next), (0, 4));
        assert_eq!((backlog.read(4).chunks.len(), backlog.read(4).next), (0, 4));
    }

    #[test]
    fn tiny_chunks_count_with_their_cost_and_every_dropped_byte_is_reported() {
        let mut backlog = Backlog::default();
        for _ in 0..20_000 {
            backlog.push(Chunk::Stdout(vec![1]));
            backlog.push(Chunk::Stderr(vec![2]));
        }
        assert_eq!(backlog.chunks.len(), BYTES_MAX / (CHUNK_COST + 1));
        let (mut from, mut missed, mut read) = (0, 0, 0);
        while from < backlog.written() {
            let output = backlog.read(from);
            (from, missed) = (output.next, missed + output.missed_bytes);
            read += output.chunks.len();
        }
        assert_eq!((read, missed as usize + read), (backlog.chunks.len(), 40_000));
    }
}
