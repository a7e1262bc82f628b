//! The content of a file, in the page cache and on the disk.

use std::collections::VecDeque;

use rand::Rng;

use super::{FailedSync, Losses};

/// The size in bytes of what a disk writes completely or not at all: the sector size that all disks
/// support.
const SECTOR_BYTES: usize = 512;

/// Maximum number of bytes of a file that wait for a sync. Beyond it, the oldest are written, as a
/// kernel does after a while.
const DIRTY_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The size that a change without bytes counts as.
const CHANGE_BYTES: usize = 64;

#[derive(Default)]
pub(super) struct Content {
    cached: Vec<u8>,
    durable: Vec<u8>,
    dirty: VecDeque<Change>,
    dirty_bytes: usize,
}

/// A change of the cache that is not on the disk yet.
enum Change {
    Write { offset: usize, bytes: Vec<u8> },
    Length(usize),
}

impl Change {
    fn bytes(&self) -> usize {
        match self {
            Self::Write { bytes, .. } => CHANGE_BYTES + bytes.len(),
            Self::Length(_) => CHANGE_BYTES,
        }
    }

    fn apply(&self, to: &mut Vec<u8>) {
        match self {
            Self::Write { offset, bytes } => write(to, *offset, bytes),
            Self::Length(length) => to.resize(*length, 0),
        }
    }
}

fn write(to: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    if to.len() < end {
        to.resize(end, 0);
    }
    to[offset..end].copy_from_slice(bytes);
}

impl Content {
    pub(super) fn length(&self) -> u64 {
        self.cached.len() as u64
    }

    pub(super) fn read(&self, offset: u64, length: usize) -> Vec<u8> {
        let offset = usize::try_from(offset).unwrap_or(usize::MAX).min(self.cached.len());
        let end = offset.saturating_add(length).min(self.cached.len());
        self.cached[offset..end].to_vec()
    }

    /// Writes bytes to the cache. The caller has checked that there is enough room.
    pub(super) fn write(&mut self, offset: usize, bytes: Vec<u8>) {
        if !bytes.is_empty() {
            self.change(Change::Write { offset, bytes });
        }
    }

    /// Changes the length, under the same condition as [`write`](Self::write).
    pub(super) fn truncate(&mut self, length: usize) {
        if length != self.cached.len() {
            self.change(Change::Length(length));
        }
    }

    fn change(&mut self, change: Change) {
        change.apply(&mut self.cached);
        self.dirty_bytes += change.bytes();
        self.dirty.push_back(change);
        while self.dirty_bytes > DIRTY_BYTES_MAX {
            let Some(oldest) = self.dirty.pop_front() else { break };
            self.dirty_bytes -= oldest.bytes();
            oldest.apply(&mut self.durable);
        }
    }

    pub(super) fn sync(&mut self) {
        // Apply the changes one by one instead of copying the cache. After a failed sync, the cache
        // may have data that the disk never gets.
        for change in self.take_dirty() {
            change.apply(&mut self.durable);
        }
    }

    pub(super) fn fail_sync(&mut self, left: FailedSync) {
        self.take_dirty();
        if left == FailedSync::Dropped {
            self.cached = self.durable.clone();
        }
    }

    fn take_dirty(&mut self) -> VecDeque<Change> {
        self.dirty_bytes = 0;
        std::mem::take(&mut self.dirty)
    }

    pub(super) fn power_loss(&mut self, chance: &mut impl Rng, losses: &mut Losses) {
        for change in self.take_dirty() {
            let fate = chance.next_u64() % 4;
            match (fate, &change) {
                (0, _) => {
                    losses.kept += 1;
                    change.apply(&mut self.durable);
                }
                (1, Change::Write { offset, bytes }) => {
                    losses.torn += 1;
                    tear(&mut self.durable, *offset, bytes, chance);
                }
                (2, Change::Write { offset, bytes }) => {
                    // The file system has stored the new length, but not the bytes.
                    losses.lost += 1;
                    let end = offset + bytes.len();
                    if self.durable.len() < end {
                        self.durable.resize(end, 0);
                    }
                }
                _ => losses.lost += 1,
            }
        }
        self.cached = self.durable.clone();
    }

    pub(super) fn decay(&mut self, offset: u64, mask: u8) -> bool {
        let Ok(offset) = usize::try_from(offset) else { return false };
        if let Some(byte) = self.cached.get_mut(offset) {
            *byte ^= mask;
        }
        self.durable.get_mut(offset).map(|byte| *byte ^= mask).is_some()
    }
}

/// Writes some of the sectors: the first ones, or any.
fn tear(to: &mut Vec<u8>, offset: usize, bytes: &[u8], chance: &mut impl Rng) {
    let sectors = sectors(offset, bytes.len());
    let in_order = chance.next_u64().is_multiple_of(2);
    let first = chance.next_u64() % (sectors.len() as u64 + 1);
    for (index, (from, until)) in (0_u64..).zip(sectors) {
        let kept = if in_order { index < first } else { chance.next_u64().is_multiple_of(2) };
        if kept {
            write(to, from, &bytes[from - offset..until - offset]);
        }
    }
}

/// Splits a range into parts that lie in one sector each.
fn sectors(offset: usize, length: usize) -> Vec<(usize, usize)> {
    let (mut parts, mut from, end) = (Vec::new(), offset, offset + length);
    while from < end {
        let until = ((from / SECTOR_BYTES + 1) * SECTOR_BYTES).min(end);
        parts.push((from, until));
        from = until;
    }
    parts
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use rand::TryRng;

    use super::*;
    use crate::chance::Chance;

    /// The generator of a run, for functions that take one of `rand`.
    struct Seeded(Chance);

    impl TryRng for Seeded {
        type Error = Infallible;

        fn try_next_u32(&mut self) -> Result<u32, Infallible> {
            Ok(self.0.next() as u32)
        }

        fn try_next_u64(&mut self) -> Result<u64, Infallible> {
            Ok(self.0.next())
        }

        fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
            bytes.fill_with(|| self.0.next() as u8);
            Ok(())
        }
    }

    #[test]
    fn a_range_is_split_at_sector_boundaries() {
        assert_eq!(sectors(0, 0), []);
        assert_eq!(sectors(10, 20), [(10, 30)]);
        assert_eq!(sectors(500, 600), [(500, 512), (512, 1024), (1024, 1100)]);
        assert_eq!(sectors(512, 512), [(512, 1024)]);
    }

    #[test]
    fn an_unsynced_write_over_synced_bytes_leaves_each_sector_old_or_new() {
        let mut outcomes = std::collections::BTreeSet::new();
        for seed in 0..2000 {
            let mut content = Content::default();
            content.write(0, vec![b'o'; 2048]);
            content.sync();
            content.write(100, vec![b'n'; 1500]);
            content.power_loss(&mut Seeded(Chance::new(seed)), &mut Losses::default());
            assert_eq!(content.length(), 2048);
            let kept = sectors(100, 1500).into_iter().map(|(from, until)| {
                let part = content.read(from as u64, until - from);
                assert!(part.iter().all(|byte| *byte == part[0]), "seed {seed}: half a sector");
                part[0] == b'n'
            });
            outcomes.insert(kept.collect::<Vec<_>>());
            let around = [content.read(0, 100), content.read(1600, 448)].concat();
            assert!(around.iter().all(|byte| *byte == b'o'), "seed {seed}: past what was written");
        }
        assert_eq!(outcomes.len(), 16, "each of four sectors can be either");
    }

    #[test]
    fn the_amount_of_unsynced_data_is_limited() {
        let mut content = Content::default();
        for _ in 0..40 {
            content.write(0, vec![1; 1 << 20]);
            content.truncate(0);
        }
        assert!(content.dirty_bytes <= DIRTY_BYTES_MAX, "{} bytes", content.dirty_bytes);
        assert!(!content.dirty.is_empty());
    }
}
