//! Reads a journal from its start.

use crc32c::crc32c_append;

use super::super::{StorageError, StorageFile, StoragePath};
use super::JournalError;
use super::layout::{FRAME_BYTES, Frame, HEADER_BYTES, chain_start};

/// The number of bytes to read at once.
pub(super) const CHUNK_BYTES: usize = 64 * 1024;

/// A reader of the records in a file.
pub(super) struct Replay<'a> {
    file: &'a dyn StorageFile,
    path: &'a StoragePath,
    length: u64,
    /// The bytes that were read. Those before `used` are no longer needed.
    read: Vec<u8>,
    used: usize,
    /// The offset of the next bytes to read.
    at: u64,
}

/// The result of reading: the end of the last complete record.
pub(super) struct Found {
    pub(super) end: u64,
    pub(super) chain: u32,
    pub(super) records: u64,
}

impl<'a> Replay<'a> {
    pub(super) fn new(file: &'a dyn StorageFile, path: &'a StoragePath, length: u64) -> Self {
        Self { file, path, length, read: Vec::new(), used: 0, at: HEADER_BYTES }
    }

    pub(super) async fn run(
        mut self,
        record_bytes_max: u32,
        mut each: impl FnMut(&[u8]),
    ) -> Result<Found, JournalError> {
        let mut found = Found { end: HEADER_BYTES, chain: chain_start(), records: 0 };
        while let Some(frame) = Frame::read(found.chain, self.ahead(FRAME_BYTES).await?) {
            let bytes = FRAME_BYTES as u64 + u64::from(frame.length);
            if bytes > self.length - found.end {
                break;
            }
            if frame.length > record_bytes_max {
                self.refuse_whole(found.end, frame, record_bytes_max).await?;
                break;
            }
            let whole = FRAME_BYTES + frame.length as usize;
            let Some(record) = self.ahead(whole).await?.get(FRAME_BYTES..whole) else { break };
            if crc32c_append(frame.begun, record) != frame.checksum {
                break;
            }
            each(record);
            self.skip(whole);
            found =
                Found { end: found.end + bytes, chain: frame.checksum, records: found.records + 1 };
        }
        Ok(found)
    }

    /// Returns an error if a record that exceeds the limit is complete. This is checked without
    /// allocating memory for it. An incomplete record may have any length and is treated as torn.
    async fn refuse_whole(
        &mut self,
        at_bytes: u64,
        frame: Frame,
        max_bytes: u32,
    ) -> Result<(), JournalError> {
        self.skip(FRAME_BYTES);
        let (mut left, mut checksum) = (frame.length as usize, frame.begun);
        while left > 0 {
            let part = left.min(CHUNK_BYTES);
            let Some(bytes) = self.ahead(part).await?.get(..part) else { return Ok(()) };
            checksum = crc32c_append(checksum, bytes);
            self.skip(part);
            left -= part;
        }
        if checksum != frame.checksum {
            return Ok(());
        }
        let path = self.path.clone();
        Err(JournalError::RecordBeyondLimit { path, at_bytes, bytes: frame.length, max_bytes })
    }

    /// Returns the next bytes: at least `bytes` of them, or fewer at the end of the file.
    async fn ahead(&mut self, bytes: usize) -> Result<&[u8], StorageError> {
        let there = self.read.len() - self.used;
        if there < bytes {
            self.read.drain(..self.used);
            self.used = 0;
            let more = self.file.read(self.at, (bytes - there).max(CHUNK_BYTES)).await?;
            self.at += more.len() as u64;
            self.read.extend(more);
        }
        Ok(&self.read[self.used..])
    }

    fn skip(&mut self, bytes: usize) {
        self.used += bytes;
    }
}
