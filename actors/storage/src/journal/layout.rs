//! The file format of a journal.
//!
//! The file starts with a header of three sectors: a magic number, and two marks that store how far
//! the journal was synced. They are written in turn, so that one of them is always complete.
//!
//! The records follow, one after the other. Each consists of its length plus one (four bytes,
//! little endian, so that zeros are not a record), a checksum (four bytes) and its data.
//!
//! Each checksum continues from that of the previous record. So a record that a crash has left
//! behind lost ones does not match the records that are written in their place, and cannot
//! reappear.

use crc32c::{crc32c, crc32c_append};

/// The unit that disks write atomically.
const SECTOR_BYTES: u64 = 512;

/// The offset of the marks.
pub(super) const MARKS_AT: u64 = SECTOR_BYTES;

/// The length of the header, and the offset of the first record.
pub(super) const HEADER_BYTES: u64 = 3 * SECTOR_BYTES;

/// The number of bytes before the data of each record.
pub(super) const FRAME_BYTES: usize = 8;

/// The first bytes of a journal. The last of them is the version of the format.
const MAGIC: [u8; 8] = *b"umbljrn\x01";

/// The state of a header.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Header {
    /// A complete header.
    Whole {
        /// A position up to which the journal was synced.
        synced: u64,
        /// The mark with the lower position, which is written next.
        next: Mark,
    },
    /// A header that a crash has interrupted, possibly before its first byte. The journal never had
    /// a synced record, because the header is synced before the first record. If that sync failed,
    /// the header may be readable but not be on the disk.
    Unfinished,
    /// The header of a journal in which neither mark is readable.
    Unmarked,
    /// Not the header of a journal.
    Foreign,
}

impl Header {
    /// Checks the first [`HEADER_BYTES`] of a file of `length` bytes.
    pub(super) fn of(bytes: &[u8], length: u64) -> Self {
        let marks = [Mark::FIRST, Mark::SECOND].map(|mark| mark.read(bytes));
        let is_ours = bytes.starts_with(&MAGIC);
        match marks {
            _ if length <= HEADER_BYTES && is_part_of_new(bytes) => Self::Unfinished,
            [Some(first), second] if is_ours && second.is_none_or(|second| second < first) => {
                Self::Whole { synced: first, next: Mark::SECOND }
            }
            [_, Some(second)] if is_ours => Self::Whole { synced: second, next: Mark::FIRST },
            _ if is_ours => Self::Unmarked,
            _ => Self::Foreign,
        }
    }
}

/// Returns whether a crash can have left these bytes of a new header: each byte is either written
/// or zero.
fn is_part_of_new(bytes: &[u8]) -> bool {
    bytes.iter().zip(new_header()).all(|(byte, new)| *byte == 0 || *byte == new)
}

/// Returns the header of a journal without records.
pub(super) fn new_header() -> Vec<u8> {
    let mut bytes = vec![0; HEADER_BYTES as usize];
    bytes[..MAGIC.len()].copy_from_slice(&MAGIC);
    let (at, mark) = Mark::FIRST.at(HEADER_BYTES);
    bytes[at as usize..at as usize + mark.len()].copy_from_slice(&mark);
    bytes
}

/// A place that stores how far a journal was synced. There are two of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mark(u64);

impl Mark {
    pub(super) const FIRST: Self = Self(MARKS_AT);
    pub(super) const SECOND: Self = Self(MARKS_AT + SECTOR_BYTES);

    /// Returns the other mark.
    pub(super) fn next(self) -> Self {
        if self == Self::FIRST { Self::SECOND } else { Self::FIRST }
    }

    /// Returns the offset of the mark and the bytes to write there.
    pub(super) fn at(self, synced: u64) -> (u64, Vec<u8>) {
        let bytes = synced.to_le_bytes();
        let checksum = crc32c_append(crc32c(&MAGIC), &bytes);
        (self.0, [&bytes[..], &checksum.to_le_bytes()].concat())
    }

    fn read(self, header: &[u8]) -> Option<u64> {
        let at = self.0 as usize;
        let bytes = header.get(at..at + 12)?;
        let synced = u64::from_le_bytes(*bytes.first_chunk()?);
        (self.at(synced).1 == bytes && synced >= HEADER_BYTES).then_some(synced)
    }
}

/// Returns the checksum from which that of the first record continues.
pub(super) fn chain_start() -> u32 {
    crc32c(&MAGIC)
}

/// Appends an encoded record to `bytes`, and returns its checksum. `length` is that of `record`, and
/// less than `u32::MAX`.
pub(super) fn frame(bytes: &mut Vec<u8>, chain: u32, length: u32, record: &[u8]) -> u32 {
    let length = (length + 1).to_le_bytes();
    let checksum = crc32c_append(crc32c_append(chain, &length), record);
    bytes.reserve(FRAME_BYTES + record.len());
    bytes.extend_from_slice(&length);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    bytes.extend_from_slice(record);
    checksum
}

/// The bytes before the data of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Frame {
    /// The length of the record.
    pub(super) length: u32,
    /// The expected checksum.
    pub(super) checksum: u32,
    /// The checksum of the bytes before the data.
    pub(super) begun: u32,
}

impl Frame {
    /// Reads the bytes before the data of a record. Returns `None` if there is no record.
    pub(super) fn read(chain: u32, bytes: &[u8]) -> Option<Self> {
        let (length, rest) = bytes.split_first_chunk::<4>()?;
        Some(Self {
            length: u32::from_le_bytes(*length).checked_sub(1)?,
            checksum: u32::from_le_bytes(*rest.first_chunk()?),
            begun: crc32c_append(chain, length),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_is_crc_32c() {
        // The check value of the catalogue of parametrised CRC algorithms (CRC-32/ISCSI).
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
    }

    #[test]
    fn the_format_does_not_change() {
        // The checksums were computed by another program, bit by bit.
        let mut record = Vec::new();
        let chain = frame(&mut record, chain_start(), 2, b"hi");
        assert_eq!(record[..4], [3, 0, 0, 0]);
        assert_eq!(record[8..], *b"hi");
        assert_eq!(record[4..8], chain.to_le_bytes());
        assert_eq!(chain, 0x5bc7_e532);
        let (_, mark) = Mark::FIRST.at(HEADER_BYTES);
        assert_eq!(mark, [0, 6, 0, 0, 0, 0, 0, 0, 170, 86, 255, 223]);
    }

    #[test]
    fn the_first_bytes_of_a_journal_never_change() {
        let mut header = vec![0; 1536];
        header[..8].copy_from_slice(b"umbljrn\x01");
        header[512..524].copy_from_slice(&[0, 6, 0, 0, 0, 0, 0, 0, 170, 86, 255, 223]);
        assert!(
            new_header() == header,
            "stored journals would no longer open: raise the version, and read both formats"
        );
    }

    #[test]
    fn a_new_header_is_complete_once_a_record_follows() {
        let new = new_header();
        let whole = Header::Whole { synced: HEADER_BYTES, next: Mark::SECOND };
        assert_eq!(Header::of(&new, HEADER_BYTES), Header::Unfinished);
        assert_eq!(Header::of(&new, HEADER_BYTES + 1), whole);
        for sector in 0..2 {
            let mut torn = new.clone();
            torn[sector * 512..(sector + 1) * 512].fill(0);
            assert_eq!(Header::of(&torn, HEADER_BYTES), Header::Unfinished);
        }
        for length in [0, 5, 512, 520] {
            assert_eq!(Header::of(&new[..length], length as u64), Header::Unfinished, "{length}");
        }
        assert_eq!(Header::of(b"a text of somebody's", 20), Header::Foreign);
        assert_eq!(Header::of(&[0; 1536], 5000), Header::Foreign);
        let mut unmarked = new;
        unmarked[512..].fill(0);
        assert_eq!(Header::of(&unmarked, 5000), Header::Unmarked);
    }

    #[test]
    fn the_complete_mark_with_the_higher_position_counts() {
        let mut header = new_header();
        let (at, bytes) = Mark::SECOND.at(9000);
        header[at as usize..at as usize + 12].copy_from_slice(&bytes);
        let second = Header::Whole { synced: 9000, next: Mark::FIRST };
        assert_eq!(Header::of(&header, 9000), second);
        header[at as usize] ^= 1;
        let first = Header::Whole { synced: HEADER_BYTES, next: Mark::SECOND };
        assert_eq!(Header::of(&header, 9000), first);
    }
}
