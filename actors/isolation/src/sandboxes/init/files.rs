//! Transfers of files, as the init process makes them. They need no further process.
//!
//! The init process can open what commands cannot, such as its own memory. So each path is walked
//! one name at a time, and no link is followed. gVisor lacks `openat2`, which would do the same.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{self, AtFlags, Dir, FileType, Mode, OFlags, Stat};
use rustix::io::Errno;

use super::Init;
use crate::sandboxes::files::{ENTRIES_MAX, LISTING_BYTES_MAX};
use crate::sandboxes::link::{CHUNK_BYTES, Item, Stream};
use crate::sandboxes::{FileEntry, FileKind};

/// Without `NONBLOCK`, the opening of a pipe would wait for its other end.
pub(super) const OPEN: OFlags = OFlags::NOFOLLOW.union(OFlags::CLOEXEC).union(OFlags::NONBLOCK);
/// Maximum depth of a tree. Each level holds a descriptor.
const DEPTH_MAX: usize = 100;

impl Init {
    /// Receives a file. Its end is the sign that the file has its name.
    pub(super) async fn upload(&self, path: &str, stream: &Stream) -> io::Result<Item> {
        let mut names = self.names(path)?;
        let name = names.pop().filter(|_| !path.ends_with('/')).ok_or(Errno::ISDIR)?;
        let directory =
            self.walk(&names, |parent, name| match fs::mkdirat(parent, name, Mode::from(0o755)) {
                Err(Errno::EXIST) => Ok(()),
                created => created,
            })?;
        let mode = match fs::statat(&directory, &name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => 0o644,
            stat => regular(stat?)?.st_mode & 0o777,
        };
        let mut draft = Draft::create(directory, || self.started.replace(self.started.get() + 1))?;
        stream.send(Item::Opened(None));
        loop {
            match stream.receive().await {
                Some(Item::Data(bytes)) => draft.file.write_all(&bytes)?,
                Some(Item::End) => break,
                _ => return Err(io::ErrorKind::UnexpectedEof.into()),
            }
        }
        fs::fchmod(&draft.file, Mode::from(mode))?;
        fs::renameat(&draft.directory, &draft.name, &draft.directory, &name)?;
        Ok(Item::End)
    }

    /// Sends as many bytes as a file has now.
    pub(super) async fn download(&self, path: &str, stream: &Stream) -> io::Result<Item> {
        let mut names = self.names(path)?;
        let name = names.pop().ok_or(Errno::ISDIR)?;
        let directory = self.walk(&names, |_, _| Ok(()))?;
        let mut file = File::from(fs::openat(directory, &name, OPEN, Mode::empty())?);
        let mut missing = regular(fs::fstat(&file)?)?.st_size as u64;
        stream.send(Item::Opened(Some(missing)));
        let mut buffer = vec![0; CHUNK_BYTES];
        while missing > 0 {
            let chunk = &mut buffer[..missing.min(CHUNK_BYTES as u64) as usize];
            file.read_exact(chunk).map_err(|why| match why.kind() {
                io::ErrorKind::UnexpectedEof => io::Error::other("the file has become shorter"),
                _ => why,
            })?;
            stream.write(Item::Data, chunk).await?;
            missing -= chunk.len() as u64;
        }
        Ok(Item::End)
    }

    /// Sends the entries of a directory as JSON.
    pub(super) async fn list(&self, path: &str, depth: Depth, stream: &Stream) -> io::Result<Item> {
        let directory = self.walk(&self.names(path)?, |_, _| Ok(()))?;
        let prefix: PathBuf =
            Path::new(path).components().filter(|name| *name != Component::CurDir).collect();
        let mut listing = Listing::default();
        listing.add(&directory, &prefix, depth)?;
        listing.entries.sort();
        let json = serde_json::to_vec(&listing.entries)?;
        drop(listing);
        stream.send(Item::Opened(Some(json.len() as u64)));
        stream.write(Item::Data, &json).await.map(|()| Item::End)
    }

    /// Returns the names that lead from the sandbox's home to a path.
    fn names(&self, path: &str) -> io::Result<Vec<PathBuf>> {
        let path = self.resolve(path)?;
        let names = path.strip_prefix(self.inside.home()).map_err(|_| Errno::XDEV)?.components();
        let name = |component| match component {
            Component::Normal(name) => Ok(name.into()),
            _ => Err(Errno::XDEV.into()),
        };
        names.map(name).collect()
    }

    /// Opens a directory. Calls `prepare` before each step.
    fn walk(
        &self,
        names: &[PathBuf],
        prepare: impl Fn(&OwnedFd, &Path) -> Result<(), Errno>,
    ) -> io::Result<OwnedFd> {
        let home = fs::open(self.inside.home(), OPEN | OFlags::DIRECTORY, Mode::empty())?;
        Ok(names.iter().try_fold(home, |parent, name| {
            prepare(&parent, name)?;
            enter(&parent, name)
        })?)
    }
}

fn enter(parent: &OwnedFd, name: &Path) -> Result<OwnedFd, Errno> {
    // With the flag `DIRECTORY`, gVisor follows a link in spite of `NOFOLLOW`.
    let opened = fs::openat(parent, name, OPEN, Mode::empty())?;
    if kind(&fs::fstat(&opened)?) == FileKind::Directory { Ok(opened) } else { Err(Errno::NOTDIR) }
}

fn kind(stat: &Stat) -> FileKind {
    match FileType::from_raw_mode(stat.st_mode) {
        FileType::RegularFile => FileKind::File,
        FileType::Directory => FileKind::Directory,
        FileType::Symlink => FileKind::Link,
        _ => FileKind::Other,
    }
}

fn regular(stat: Stat) -> Result<Stat, Errno> {
    match kind(&stat) {
        FileKind::File => Ok(stat),
        FileKind::Directory => Err(Errno::ISDIR),
        FileKind::Link => Err(Errno::LOOP),
        FileKind::Other => Err(Errno::NXIO),
    }
}

/// An upload under a temporary name. Dropping it removes that name.
struct Draft {
    directory: OwnedFd,
    name: String,
    file: File,
}

impl Draft {
    fn create(directory: OwnedFd, number: impl Fn() -> u64) -> io::Result<Self> {
        loop {
            let name = format!(".umbel-upload-{}", number());
            let flags = OPEN | OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL;
            match fs::openat(&directory, &name, flags, Mode::from(0o600)) {
                Err(Errno::EXIST) => {}
                file => return Ok(Self { file: file?.into(), directory, name }),
            }
        }
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        let _ = fs::unlinkat(&self.directory, &self.name, AtFlags::empty());
    }
}

/// The extent of a listing.
#[derive(Clone, Copy)]
pub(super) enum Depth {
    Directory,
    /// All directories below it that are not hidden. The number is the level reached so far.
    Tree(usize),
}

#[derive(Default)]
struct Listing {
    entries: Vec<FileEntry>,
    path_bytes: usize,
}

impl Listing {
    fn add(&mut self, directory: &OwnedFd, prefix: &Path, depth: Depth) -> Result<(), Errno> {
        for entry in Dir::read_from(directory)? {
            let entry = entry?;
            let name = entry.file_name().to_bytes();
            if let (b"." | b"..", _) | ([b'.', ..], Depth::Tree(_)) = (name, depth) {
                continue;
            }
            let name = Path::new(OsStr::from_bytes(name));
            let stat = match fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW) {
                Err(Errno::NOENT) => continue,
                stat => stat?,
            };
            let path = prefix.join(name);
            self.path_bytes += path.as_os_str().len();
            if self.entries.len() >= ENTRIES_MAX || self.path_bytes > LISTING_BYTES_MAX / 2 {
                return Err(Errno::TOOBIG);
            }
            let modified = jiff::Timestamp::new(stat.st_mtime, stat.st_mtime_nsec as i32);
            self.entries.push(FileEntry {
                path: path.to_string_lossy().into(),
                kind: kind(&stat),
                size_bytes: stat.st_size as u64,
                mode: stat.st_mode & 0o7777,
                modified_at: modified.unwrap_or_default().to_string(),
            });
            match (kind(&stat), depth) {
                (FileKind::Directory, Depth::Tree(DEPTH_MAX)) => return Err(Errno::NAMETOOLONG),
                (FileKind::Directory, Depth::Tree(level)) => match enter(directory, name) {
                    Err(Errno::NOENT) => {}
                    below => self.add(&below?, &path, Depth::Tree(level + 1))?,
                },
                _ => {}
            }
        }
        Ok(())
    }
}
