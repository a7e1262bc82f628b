//! A disk of a process's own: ext4 on a loop device. The kernel cannot slow down files in memory.
//!
//! Its file has no name, and its device detaches with its last user. So even a crash leaves neither.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::mount::MountFlags;

use crate::confine::error::{At, Lack};
use crate::confine::sys;

/// The link to the device, in the process's directory.
const LINK: &str = "disk";
const CONTROL: &str = "/dev/loop-control";
const BLOCK_BYTES: u64 = 4096;
const INODE_BYTES: u64 = 256;
/// The kernel's own thread writes the journal, so a small write is not charged for its metadata.
const JOURNAL_MIB: u64 = 4;
/// The number of free devices to try. Another process may take one first.
const ATTEMPTS: usize = 100;

/// Fails with the thing that the host lacks for a disk, and its remedy.
pub(crate) fn check() -> Result<(), &'static str> {
    File::open(CONTROL).map_err(|_| "loop devices: modprobe loop, and permit /dev/loop-control")?;
    find_mke2fs().map(drop).ok_or("mke2fs: apt-get install e2fsprogs")
}

fn find_mke2fs() -> Option<PathBuf> {
    let paths = ["/usr/sbin", "/sbin", "/usr/bin"].map(|path| Path::new(path).join("mke2fs"));
    paths.into_iter().find(|path| path.is_file())
}

/// Creates a disk with room for nearly `bytes`. It exists while the returned device is open or mounted.
pub(crate) fn create(directory: &Path, bytes: u64) -> io::Result<File> {
    let file = tempfile::tempfile_in(directory)?;
    let inodes = bytes / BLOCK_BYTES;
    file.set_len(bytes.saturating_add(inodes * INODE_BYTES + (JOURNAL_MIB << 20)))?;
    let flags = format!(
        "-q -F -t ext4 -m 0 -b {BLOCK_BYTES} -I {INODE_BYTES} -N {inodes} -J size={JOURNAL_MIB} \
         -O ^resize_inode -E lazy_itable_init,lazy_journal_init,nodiscard /proc/self/fd/0"
    );
    let mut mke2fs = Command::new(find_mke2fs().ok_or(io::ErrorKind::NotFound).at("mke2fs")?);
    let output = mke2fs.args(flags.split(' ')).stdin(file.try_clone()?).output().at("mke2fs")?;
    if !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim()));
    }
    let control = File::open(CONTROL).at(CONTROL)?;
    for _ in 0..ATTEMPTS {
        let path = format!("/dev/loop{}", sys::free_loop_device(&control).at(CONTROL)?);
        let device = File::options().read(true).write(true).open(&path);
        match device.and_then(|device| sys::attach_loop_device(&device, &file).map(|()| device)) {
            Ok(device) => return symlink(path, directory.join(LINK)).map(|()| device),
            Err(why) if matches!(why.raw_os_error(), Some(libc::EBUSY | libc::ENXIO)) => {}
            Err(why) => return Err(why).at(path),
        }
    }
    Err(io::Error::other("no loop device is free"))
}

/// Mounts the disk of a process's directory.
pub(crate) fn mount(directory: &Path, at: &Path) -> io::Result<()> {
    fs::create_dir_all(at)?;
    // A cgroup of version 1 limits only the writes that a process itself sends to the device.
    let flags =
        MountFlags::SYNCHRONOUS | MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOATIME;
    // The files need not survive a power failure, so no write waits for the host's disk.
    let options = c"nobarrier,noinit_itable,max_batch_time=0,errors=remount-ro";
    rustix::mount::mount(fs::read_link(directory.join(LINK))?, at, "ext4", flags, options)
        .at("mounting ext4")
        .lacking(Lack::Disk)?;
    fs::remove_dir(at.join("lost+found"))?;
    fs::set_permissions(at, Permissions::from_mode(0o1777))
}

/// Returns the disk of a process's directory as `major:minor`.
pub(crate) fn number(directory: &Path) -> io::Result<String> {
    let device = directory.join(LINK).metadata().at("the disk")?.rdev();
    Ok(format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device)))
}
