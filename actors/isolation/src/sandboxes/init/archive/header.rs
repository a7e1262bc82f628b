//! The headers of an archive: the pax format of POSIX, with version 1.0 of GNU's sparse files.

use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::Stat;

pub(super) const BLOCK_BYTES: usize = 512;

#[derive(Clone, Copy)]
pub(super) enum Kind<'a> {
    Directory,
    /// A file of this size.
    File(u64),
    /// A file of which only these parts follow.
    Sparse(&'a [Range<u64>]),
    Link(&'a [u8]),
    /// A further name of the file at this path.
    HardLink(&'a Path),
    Pipe,
}

/// Returns all blocks that precede the content of an entry.
pub(super) fn of(path: &Path, stat: &Stat, kind: Kind<'_>) -> Vec<u8> {
    let dotted = |path: &Path| [b"./", path.as_os_str().as_bytes()].concat();
    let (path, mut map) = (dotted(path), Vec::new());
    let nanoseconds = if stat.st_mtime < 0 { 0 } else { stat.st_mtime_nsec };
    let mut records = record("mtime", format!("{}.{nanoseconds:09}", stat.st_mtime).as_bytes());
    let key = if let Kind::Sparse(_) = kind { "GNU.sparse.name" } else { "path" };
    records.extend(record(key, &path));
    let (flag, size) = match kind {
        Kind::Directory => (b'5', 0),
        Kind::Pipe => (b'6', 0),
        Kind::File(size) => (b'0', size),
        Kind::Link(target) => {
            records.extend(record("linkpath", target));
            (b'2', 0)
        }
        Kind::HardLink(first) => {
            records.extend(record("linkpath", &dotted(first)));
            (b'1', 0)
        }
        Kind::Sparse(parts) => {
            let size = stat.st_size as u64;
            for (key, value) in [("major", 1), ("minor", 0), ("realsize", size)] {
                records.extend(record(&format!("GNU.sparse.{key}"), value.to_string().as_bytes()));
            }
            map = sparse_map(parts, size);
            (b'0', map.len() as u64 + parts.iter().map(|part| part.end - part.start).sum::<u64>())
        }
    };
    let records_bytes = records.len() as u64;
    let (extension, entry) =
        (block(b"./pax", 0o644, records_bytes, b'x'), block(&path, stat.st_mode, size, flag));
    [&extension[..], &records, padding(records_bytes), &entry, &map].concat()
}

/// Returns the zeros that fill the last block of some bytes.
pub(super) fn padding(bytes: u64) -> &'static [u8] {
    &[0; BLOCK_BYTES][..(bytes.next_multiple_of(BLOCK_BYTES as u64) - bytes) as usize]
}

/// Returns the list of a file's parts. An empty last part gives the file its size.
fn sparse_map(parts: &[Range<u64>], size: u64) -> Vec<u8> {
    let mut map = format!("{}\n", parts.len() + 1).into_bytes();
    for part in parts.iter().chain([&(size..size)]) {
        map.extend(format!("{}\n{}\n", part.start, part.end - part.start).bytes());
    }
    map.extend(padding(map.len() as u64));
    map
}

/// Returns a record of an extended header. Its length includes the digits of that length.
fn record(key: &str, value: &[u8]) -> Vec<u8> {
    let (rest, digits) = (key.len() + value.len() + 3, |n: usize| n.ilog10() as usize + 1);
    let length = rest + digits(rest + digits(rest));
    [format!("{length} {key}=").as_bytes(), value, b"\n"].concat()
}

fn block(name: &[u8], mode: u32, size: u64, flag: u8) -> [u8; BLOCK_BYTES] {
    let mut block = [0; BLOCK_BYTES];
    let mut put = |at: usize, bytes: &[u8]| block[at..at + bytes.len()].copy_from_slice(bytes);
    put(0, &name[..name.len().min(100)]);
    put(100, format!("{:07o}\x000000000\x000000000", mode & 0o7777).as_bytes());
    if size < 1 << 33 {
        put(124, format!("{size:011o}").as_bytes());
    } else {
        put(124, &[0x80]);
        put(128, &size.to_be_bytes());
    }
    // The time is in the extended header, and the checksum counts itself as spaces.
    put(136, b"00000000000\0        ");
    put(156, &[flag]);
    put(257, b"ustar\x0000");
    let sum: u32 = block.iter().copied().map(u32::from).sum();
    block[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    block
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_of_any_size_begins_with_its_own_length() {
        for size in 0..1_100 {
            let record = String::from_utf8(record("k", &vec![b'v'; size])).unwrap();
            assert_eq!(record.split_once(' ').unwrap().0, record.len().to_string());
        }
    }
}
