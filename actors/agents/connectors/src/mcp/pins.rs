//! The file of accepted tool definitions.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::mcp::McpError;

const FILE_BYTES_MAX: u64 = 64 << 20;

/// The accepted definitions of tools, in a TOML file that belongs in version control.
///
/// The tools of a server that the file does not have are accepted at the first connection. After that, each
/// new or changed tool is withheld until [`Mcp::approve`](crate::mcp::Mcp::approve).
///
/// Several modules or processes may share a file. Each write locks a second file, whose name ends with `.lock`.
#[derive(Debug)]
pub struct Pins {
    path: PathBuf,
    file: Mutex<File>,
}

/// Definitions as indented JSON with sorted keys, by the names of the tools.
pub(crate) type Definitions = BTreeMap<String, String>;

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    format: u32,
    #[serde(default)]
    servers: BTreeMap<String, Definitions>,
}

impl Pins {
    /// Reads the file. A missing one is created at the first connection.
    ///
    /// # Errors
    /// Returns [`McpError::Pins`] if the file cannot be read, is invalid, or has an unknown format.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, McpError> {
        let path = path.into();
        let file =
            read(&path).map_err(|why| McpError::Pins(format!("{}: {why}", path.display())))?;
        Ok(Self { path, file: Mutex::new(file) })
    }

    /// Returns whether other pins have the same file, and the same definitions for a server.
    pub(crate) fn is_like(&self, other: &Self, server: &str) -> bool {
        self.path == other.path && self.of(server) == other.of(server)
    }

    pub(crate) fn of(&self, server: &str) -> Option<Definitions> {
        self.file.lock().servers.get(server).cloned()
    }

    /// Accepts definitions once they are on disk. Blocks.
    pub(crate) fn accept(&self, server: &str, definitions: Definitions) -> Result<(), McpError> {
        self.update(server, |pinned| {
            let mut pinned = pinned.unwrap_or_default();
            pinned.extend(definitions);
            pinned
        })
    }

    /// Accepts the first definitions of a server, unless another user of the file has pinned it meanwhile. Blocks.
    pub(crate) fn accept_first(&self, server: &str, first: Definitions) -> Result<(), McpError> {
        self.update(server, |pinned| pinned.unwrap_or(first))
    }

    /// Changes the definitions of one server in the current file, which other modules or processes may have written.
    fn update(
        &self,
        server: &str,
        change: impl FnOnce(Option<Definitions>) -> Definitions,
    ) -> Result<(), McpError> {
        let update = || -> Result<(), Box<dyn Error>> {
            let _alone = lock(&self.path)?;
            let mut file = read(&self.path)?;
            let next = change(file.servers.get(server).cloned().or_else(|| self.of(server)));
            if file.servers.insert(server.into(), next.clone()).as_ref() != Some(&next) {
                write(&self.path, &file)?;
            }
            self.file.lock().servers.insert(server.into(), next);
            Ok(())
        };
        update().map_err(|why| McpError::Pins(format!("{}: {why}", self.path.display())))
    }
}

/// Excludes other writers until the result is dropped. The file itself cannot be locked, because a write replaces it.
fn lock(path: &Path) -> std::io::Result<std::fs::File> {
    let mut name = path.as_os_str().to_owned();
    name.push(".lock");
    let file = std::fs::File::options().write(true).create(true).truncate(false).open(name)?;
    match file.lock() {
        Err(why) if why.kind() != ErrorKind::Unsupported => Err(why),
        _ => Ok(file),
    }
}

fn read(path: &Path) -> Result<File, Box<dyn Error>> {
    let mut text = String::new();
    match std::fs::File::open(path) {
        Err(why) if why.kind() == ErrorKind::NotFound => text.push_str("format = 1"),
        file => _ = file?.take(FILE_BYTES_MAX).read_to_string(&mut text)?,
    }
    let file: File = toml::from_str(&text)?;
    if file.format == 1 { Ok(file) } else { Err("its format is unknown; upgrade Umbel".into()) }
}

fn write(path: &Path, file: &File) -> Result<(), Box<dyn Error>> {
    let (text, path) = (toml::to_string(file)?, std::path::absolute(path)?);
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err("it would exceed 64 MiB".into());
    }
    let mut new = tempfile::NamedTempFile::new_in(path.parent().ok_or("it is no file")?)?;
    new.write_all(text.as_bytes())?;
    new.as_file().sync_all()?;
    Ok(new.persist(path).map(drop)?)
}

/// Returns the lines between the common beginning and the common end, or `None` if there are none.
pub(crate) fn difference(old: &str, new: &str) -> Option<String> {
    let [old, new] =
        [old, new].map(|it| Vec::from_iter(it.lines().map(str::trim).filter(|it| !it.is_empty())));
    let head = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
    let tail =
        old[head..].iter().rev().zip(new[head..].iter().rev()).take_while(|(a, b)| a == b).count();
    let mut shown = String::new();
    for (mark, lines) in [("\n- ", &old), ("\n+ ", &new)] {
        for line in &lines[head..lines.len() - tail] {
            shown.push_str(mark);
            shown.extend(line.chars().map(|it| {
                if is_invisible(it) { it.escape_unicode().to_string() } else { it.into() }
            }));
        }
    }
    (old != new).then_some(shown)
}

/// Returns whether a model reads a character that a reviewer does not see.
pub(crate) fn is_invisible(it: char) -> bool {
    matches!(it.into(), 0xAD_u32 | 0x34F | 0x61C | 0x180E | 0x200B..=0x200F | 0x202A..=0x202E | 0x2060..=0x206F)
        || matches!(it.into(), 0xFE00_u32..=0xFE0F | 0xFEFF | 0xE0000..=0xE0FFF)
        || (it.is_control() && !it.is_whitespace())
}
