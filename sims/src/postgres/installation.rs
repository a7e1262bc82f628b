//! The programs of PostgreSQL on the real machine, and the empty database that they make.

use std::ffi::OsStr;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs, io};

/// The oldest release that can be simulated.
const MAJOR_MIN: u32 = 15;

/// The folders in which Debian and Red Hat have one for each release.
const PACKAGES: [&str; 2] = ["/usr/lib/postgresql", "/usr"];

/// The user and the group `nobody`. PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

/// The folders of `template1` and `template0`, which have two thirds of all files.
const TEMPLATES: [&str; 2] = ["base/1", "base/4"];

/// An installation of PostgreSQL.
pub(super) struct Installation {
    folder: PathBuf,
    pub(super) major: u32,
    /// The user of the server, unless it is that of the test.
    user: Option<u32>,
}

impl Installation {
    /// Returns the first installation on the search path, or else the newest one of a Linux distribution.
    pub(super) fn find() -> Result<Self, String> {
        let packaged = || {
            let entries = PACKAGES.map(fs::read_dir).into_iter().flatten().flatten().flatten();
            entries.filter_map(|it| Self::at(&it.path().join("bin"))).max_by_key(|it| it.major)
        };
        let path = env::var_os("PATH").unwrap_or_default();
        match env::split_paths(&path).find_map(|it| Self::at(&it)).or_else(packaged) {
            Some(found) if found.major >= MAJOR_MIN => Ok(found),
            Some(Self { folder, major, .. }) => Err(format!(
                "{} has release {major}: put the programs of release {MAJOR_MIN} or later first in PATH",
                folder.display()
            )),
            None => Err(format!(
                "it is not installed: install a server of release {MAJOR_MIN} or later, such as Debian's package \
                 `postgresql`, or add the folder of `initdb` and `postgres` to PATH"
            )),
        }
    }

    fn at(folder: &Path) -> Option<Self> {
        // The server finds its other files from its real place.
        let server = folder.join("postgres").canonicalize().ok()?;
        let folder = server.parent().filter(|it| it.join("initdb").exists())?.to_owned();
        // It prints, for example, "postgres (PostgreSQL) 15.4 (Debian 15.4-1)".
        let output = Command::new(&server).arg("--version").output().ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        let major =
            text.split_whitespace().nth(2)?.split(|it: char| !it.is_ascii_digit()).next()?;
        let user = rustix::process::geteuid().is_root().then_some(NOBODY);
        Some(Self { folder, major: major.parse().ok()?, user })
    }

    /// Returns a command that runs as the server's user, without the test's environment.
    pub(super) fn command(&self, program: &str, folder: &Path) -> Command {
        let mut command = Command::new(self.folder.join(program));
        command.env_clear().envs(env::vars_os().filter(|(name, _)| name == "LD_LIBRARY_PATH"));
        command.current_dir(folder).stdin(Stdio::null());
        if let Some(user) = self.user {
            command.uid(user).gid(user);
        }
        command
    }

    /// Gives a file to the server's user.
    pub(super) fn give(&self, path: &Path) -> io::Result<()> {
        self.user.map_or(Ok(()), |user| chown(path, Some(user), Some(user)))
    }

    /// Creates an empty database in `data`. The first one is kept beside the test's program, and copied from then on.
    pub(super) fn create(&self, data: &Path) -> io::Result<()> {
        let built = fs::metadata(self.folder.join("postgres"))?;
        let name = format!("umbel-postgres-{}-{}", self.major, built.len());
        let kept = env::current_exe()?.with_file_name(name);
        if kept.exists() {
            return copy(&kept, data, &|it| self.give(it));
        }
        self.initdb(data)?;
        // Another run may have been faster, and the folder may be read-only.
        if let Some(Ok(new)) = kept.parent().map(tempfile::tempdir_in) {
            let new = new.path().join("data");
            let _ = copy(data, &new, &|_| Ok(())).and_then(|()| fs::rename(&new, &kept));
        }
        Ok(())
    }

    fn initdb(&self, data: &Path) -> io::Result<()> {
        let options = "--username=postgres --auth=trust --encoding=UTF8 --no-locale --no-sync --wal-segsize=1";
        let mut initdb = self.command("initdb", data.parent().unwrap_or(data));
        let output = initdb.args(options.split(' ').map(OsStr::new)).arg(data).output()?;
        if !output.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).into_owned()));
        }
        TEMPLATES.iter().try_for_each(|it| fs::remove_dir_all(data.join(it)))
    }
}

/// Copies a folder of data, and passes each new path to `adapt`.
pub(super) fn copy(
    from: &Path,
    to: &Path,
    adapt: &dyn Fn(&Path) -> io::Result<()>,
) -> io::Result<()> {
    if from.is_dir() {
        fs::create_dir(to)?;
        fs::set_permissions(to, PermissionsExt::from_mode(0o700))?;
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            copy(&entry.path(), &to.join(entry.file_name()), adapt)?;
        }
    } else {
        fs::copy(from, to)?;
    }
    adapt(to)
}
