//! The archive of a sandbox's files, which `tar` unpacks at the resume.
//!
//! `tar` itself cannot write it. It finds no holes in a container, where they count as allocated, and
//! it packs paths that it cannot unpack. This code refuses all files that a resume could not create.

mod header;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rustix::fs::{self, AtFlags, Dir, FileType, Mode, SeekFrom, Stat};
use rustix::io::Errno;

use self::header::{BLOCK_BYTES, Kind};
use super::files::OPEN;
use crate::sandboxes::link::{CHUNK_BYTES, Item, Packing, Stream};

/// The longest path that the kernel takes.
const PATH_BYTES_MAX: usize = 4095;
const PAGE_BYTES: usize = 4096;
const READ_BYTES: usize = 256 << 10;
/// Maximum size of all holes that are found by reading them. It limits the time of the search.
const SEARCHED_BYTES_MAX: u64 = 16 << 30;
/// The number of searched bytes after which the application gets a sign of progress.
const SIGN_EVERY_BYTES: u64 = 64 << 20;

/// Sends the files below `home`. Skips those that vanish meanwhile, and sockets.
pub(super) async fn send(home: &Path, packing: Packing, stream: &Stream) -> io::Result<()> {
    let home = fs::open(home, OPEN, Mode::empty())?;
    let mut archive = Archive {
        stream,
        packing,
        unsent: Vec::new(),
        buffer: vec![0; READ_BYTES],
        data_bytes: 0,
        searched_bytes: 0,
        linked: BTreeMap::new(),
        unvisited: Vec::new(),
    };
    archive.add_entries(&home, Path::new("")).await?;
    // `tar` gives a directory its mode and time when it leaves it, so the order is depth first.
    while let Some((path, stat)) = archive.unvisited.pop() {
        let opened = match fs::openat(&home, &path, OPEN, Mode::empty()) {
            Err(Errno::NOENT) => continue,
            opened => opened.map_err(|why| at(&path, &why.into()))?,
        };
        // A process may have put a link into the path, to something that only this process can read.
        if identity(&fs::fstat(&opened)?) == identity(&stat) {
            archive.write(&header::of(&path, &stat, Kind::Directory)).await?;
            archive.add_entries(&opened, &path).await?;
        }
    }
    archive.unsent.extend([0; 2 * BLOCK_BYTES]);
    stream.write(Item::Data, &archive.unsent).await
}

struct Archive<'a> {
    stream: &'a Stream,
    packing: Packing,
    unsent: Vec<u8>,
    buffer: Vec<u8>,
    /// The size of all files so far, without their holes.
    data_bytes: u64,
    /// The size of all files that were searched for holes.
    searched_bytes: u64,
    /// The first path of each file that has several.
    linked: BTreeMap<(u64, u64), PathBuf>,
    unvisited: Vec<(PathBuf, Stat)>,
}

impl Archive<'_> {
    async fn add_entries(&mut self, directory: &OwnedFd, prefix: &Path) -> io::Result<()> {
        for entry in Dir::read_from(directory)? {
            let entry = entry?;
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            if name == "." || name == ".." {
                continue;
            }
            let path = prefix.join(name);
            match self.add(directory, name, &path).await {
                Err(why) if why.kind() == io::ErrorKind::NotFound => {}
                added => added.map_err(|why| at(&path, &why))?,
            }
        }
        Ok(())
    }

    async fn add(&mut self, directory: &OwnedFd, name: &OsStr, path: &Path) -> io::Result<()> {
        if path.as_os_str().len() > PATH_BYTES_MAX {
            let why = format!("the path has more than {PATH_BYTES_MAX} bytes; move or remove it");
            return Err(io::Error::other(why));
        }
        let stat = fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
        let header = |kind: Kind<'_>| header::of(path, &stat, kind);
        if let Some(first) = self.linked.get(&identity(&stat)) {
            return self.write(&header(Kind::HardLink(first))).await;
        }
        match FileType::from_raw_mode(stat.st_mode) {
            FileType::Directory => {
                self.unvisited.push((path.into(), stat));
                return self.stream.write(Item::Stderr, b".").await;
            }
            FileType::RegularFile if stat.st_size == 0 => {
                self.write(&header(Kind::File(0))).await?;
            }
            FileType::RegularFile => {
                let file = File::from(fs::openat(directory, name, OPEN, Mode::empty())?);
                self.add_file(&file, path).await?;
            }
            FileType::Symlink => {
                let target = fs::readlinkat(directory, name, Vec::new())?;
                self.write(&header(Kind::Link(target.as_bytes()))).await?;
            }
            FileType::Fifo => self.write(&header(Kind::Pipe)).await?,
            _ => return Ok(()),
        }
        if stat.st_nlink > 1 {
            self.linked.insert(identity(&stat), path.into());
        }
        Ok(())
    }

    async fn add_file(&mut self, file: &File, path: &Path) -> io::Result<()> {
        let stat = fs::fstat(file)?;
        let size = stat.st_size as u64;
        let parts = if self.packing.searches_holes {
            self.search_data(file, size).await?
        } else if stat.st_blocks as u64 * 512 < size {
            seek_data(file, size)?
        } else {
            Vec::from_iter(Some(0..size))
        };
        let data_bytes: u64 = parts.iter().map(|part| part.end - part.start).sum();
        self.data_bytes += data_bytes;
        if self.data_bytes > self.packing.disk_bytes {
            return Err(io::Error::other("the files are larger than disk_gb; remove some"));
        }
        let kind = if data_bytes == size { Kind::File(size) } else { Kind::Sparse(&parts) };
        self.write(&header::of(path, &stat, kind)).await?;
        for part in parts {
            for offset in part.clone().step_by(READ_BYTES) {
                let bytes = read(file, offset..part.end, &mut self.buffer)?;
                self.unsent.extend_from_slice(bytes);
                self.write(&[]).await?;
            }
        }
        self.write(header::padding(data_bytes)).await
    }

    /// Returns the parts of a file between its pages of zeros.
    async fn search_data(&mut self, file: &File, size: u64) -> io::Result<Vec<Range<u64>>> {
        self.searched_bytes += size;
        if self.searched_bytes > self.packing.disk_bytes + SEARCHED_BYTES_MAX {
            let gib = SEARCHED_BYTES_MAX >> 30;
            let why = format!("the holes of all files exceed {gib} GiB; remove sparse files");
            return Err(io::Error::other(why));
        }
        let mut parts = Vec::<Range<u64>>::new();
        for offset in (0..size).step_by(READ_BYTES) {
            let pages = read(file, offset..size, &mut self.buffer)?.chunks(PAGE_BYTES);
            for (page, start) in pages.zip((offset..).step_by(PAGE_BYTES)) {
                let end = start + page.len() as u64;
                match parts.last_mut() {
                    _ if *page == [0; PAGE_BYTES][..page.len()] => {}
                    Some(last) if last.end == start => last.end = end,
                    _ => parts.push(start..end),
                }
            }
            if offset > 0 && offset.is_multiple_of(SIGN_EVERY_BYTES) {
                self.stream.write(Item::Stderr, b".").await?;
                // The sign is sent, and the memory is watched, only while this task waits.
                tokio::task::yield_now().await;
            }
        }
        Ok(parts)
    }

    /// Adds bytes, and sends the whole chunks.
    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.unsent.extend_from_slice(bytes);
        let whole = self.unsent.len() / CHUNK_BYTES * CHUNK_BYTES;
        self.stream.write(Item::Data, &self.unsent[..whole]).await?;
        self.unsent.drain(..whole);
        Ok(())
    }
}

/// Returns the parts of a file between the holes that the kernel reports.
fn seek_data(file: &File, size: u64) -> io::Result<Vec<Range<u64>>> {
    let (mut parts, mut end) = (Vec::new(), 0);
    loop {
        let start = match fs::seek(file, SeekFrom::Data(end)) {
            Ok(start) if start < size => start,
            Ok(_) | Err(Errno::NXIO) => return Ok(parts),
            Err(why) => return Err(why.into()),
        };
        end = fs::seek(file, SeekFrom::Hole(start))?.min(size);
        parts.push(start..end);
    }
}

/// Reads as much of a range as fits. If the file has become shorter, the rest is zeros.
fn read<'a>(file: &File, range: Range<u64>, buffer: &'a mut [u8]) -> io::Result<&'a [u8]> {
    let wanted = (range.end - range.start).min(buffer.len() as u64) as usize;
    let mut filled = 0;
    while filled < wanted {
        match file.read_at(&mut buffer[filled..wanted], range.start + filled as u64)? {
            0 => break,
            length => filled += length,
        }
    }
    buffer[filled..wanted].fill(0);
    Ok(&buffer[..wanted])
}

fn identity(stat: &Stat) -> (u64, u64) {
    (stat.st_dev, stat.st_ino)
}

/// Puts the beginning of a path before an error.
fn at(path: &Path, why: &io::Error) -> io::Error {
    io::Error::other(format!("{:.200}: {why}", path.to_string_lossy()))
}
