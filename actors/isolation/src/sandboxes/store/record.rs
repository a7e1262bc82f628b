//! The files that describe a stored sandbox and a stored template: a version line, then JSON.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::sandboxes::create::Settings;
use crate::sandboxes::error::require;
use crate::sandboxes::options::check_agent_id;
use crate::sandboxes::{Bandwidth, SandboxError, Template};

const FILE: &str = "record";
const SANDBOX_VERSION: &str = "umbel-sandbox 1\n";
const TEMPLATE_VERSION: &str = "umbel-template 1\n";
/// A size that the limits of templates and settings never reach, even if JSON escapes every byte.
const BYTES_MAX: u64 = 8 << 20;

/// The description of a hibernated sandbox.
#[derive(Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) id: String,
    pub(crate) agent_id: String,
    pub(crate) hostname: String,
    pub(crate) created_at: String,
    pub(crate) template_name: String,
    /// The template as it was at the creation, with the sandbox's own level and addresses.
    pub(crate) template: Template,
    /// The limits of traffic. The stored template has none.
    #[serde(default, skip_serializing_if = "Bandwidth::is_unlimited")]
    pub(crate) bandwidth: Bandwidth,
    pub(crate) settings: Settings,
    /// The Unix times at which the agent got the sandbox, and at which it hibernated.
    pub(crate) assigned_at_us: u64,
    pub(crate) hibernated_at_us: u64,
    /// The size of the archive. `tar` does not notice every truncation.
    pub(crate) archive_bytes: u64,
    /// The identity of the binary that can restore the memory, if the image has that.
    pub(crate) memory_of: Option<String>,
    /// The reason why the image lacks the memory, if that was wanted.
    pub(crate) notice: Option<String>,
}

impl Record {
    pub(super) fn write(&self, image: &Path) -> io::Result<()> {
        let file =
            File::options().write(true).create_new(true).mode(0o600).open(image.join(FILE))?;
        write(&file, SANDBOX_VERSION, self)
    }

    pub(super) fn read(id: &str, image: &Path) -> Result<Self, SandboxError> {
        let mut record: Self = read(&image.join(FILE), SANDBOX_VERSION)?;
        record.template.bandwidth = record.bandwidth;
        require(record.id == id, "its record has another id")?;
        check_agent_id(&record.agent_id)?;
        record.settings.check()?;
        record.template.check().map(|()| record)
    }
}

pub(super) fn write_template(file: &File, template: &Template) -> io::Result<()> {
    write(file, TEMPLATE_VERSION, template).and_then(|()| file.sync_all())
}

pub(super) fn read_template(name: &str, path: &Path) -> Result<Template, SandboxError> {
    require(crate::sandboxes::template::is_name(name), "this is not the name of a template")?;
    let template: Template = read(path, TEMPLATE_VERSION)?;
    template.check().map(|()| template)
}

fn write(mut file: &File, version: &str, value: &impl Serialize) -> io::Result<()> {
    file.write_all(format!("{version}{}\n", serde_json::to_string(value)?).as_bytes())
}

fn read<T: DeserializeOwned>(path: &Path, version: &str) -> Result<T, SandboxError> {
    // Opening a pipe would wait for ever.
    require(path.is_file(), "its record is missing, or is not a file")?;
    let mut bytes = Vec::new();
    File::open(path)?.take(BYTES_MAX).read_to_end(&mut bytes)?;
    let json = bytes.strip_prefix(version.as_bytes()).ok_or_else(|| {
        SandboxError::failed("its record has an unknown version, and may need a newer Umbel")
    })?;
    // The parser's own text can repeat a value of `env`, which may be a secret.
    serde_json::from_slice(json).map_err(|why| {
        SandboxError::Failed(format!("its record is damaged at column {}", why.column()))
    })
}

/// Returns the identity of the running binary. Its first page has the linker's build id, if there is one.
pub(super) fn binary() -> io::Result<String> {
    let (file, mut page) = (File::open("/proc/self/exe")?, Vec::new());
    let found = file.metadata()?;
    file.take(4096).read_to_end(&mut page)?;
    let hash: String = Sha256::digest(page).iter().map(|byte| format!("{byte:02x}")).collect();
    Ok(format!("{} {} {hash}", found.len(), found.mtime()))
}
