//! Hibernation: the state of a sandbox in files of the host.

mod kept;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;
use umbel_confine::frame;

use super::{Instance, Output, Plan, STEP_WITHIN};
use crate::init::modes::LIST_BYTES_MAX;
use crate::link::{Item, Program, Request};
use crate::{Exit, Keep, SandboxError};

const ARCHIVE: &str = "files.tar";
/// The list of the files that are more readable in the archive than they were in the sandbox.
const MODES: &str = "modes";
/// The file that names the layout of an image, and its content.
const VERSION_FILE: &str = "version";
const VERSION: &str = "umbel-image 1\n";
/// The flag with which tar goes on after files that change, vanish or cannot be read.
const LENIENT: &str = " --ignore-failed-read";

/// The state of a hibernated sandbox. Only the sandbox and `runsc` parse its content.
pub(crate) struct Image {
    pub(super) keep: Keep,
    /// The reason why it has only the files, although the memory was wanted.
    pub(crate) loss: Option<SandboxError>,
    path: PathBuf,
    /// The owner of its files, which removes them. An image in the state directory has none.
    temporary: Option<TempDir>,
    /// The size that the archive must have, if it is known.
    archive_bytes: Option<u64>,
}

impl Image {
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn check(&self) -> Result<(), SandboxError> {
        let archive = self.path.join(ARCHIVE);
        if let Some(bytes) = self.archive_bytes.filter(|_| self.keep == Keep::Files)
            && !archive.metadata().is_ok_and(|found| found.len() == bytes)
        {
            let why = format!("cannot resume: {} must have {bytes} bytes", archive.display());
            return Err(SandboxError::Failed(why));
        }
        let path = self.path().join(VERSION_FILE);
        let why = match fs::read(&path) {
            Ok(version) if version == VERSION.as_bytes() => return Ok(()),
            Ok(_) => "unknown version".into(),
            Err(why) => why.to_string(),
        };
        Err(SandboxError::Failed(format!("cannot resume: {}: {why}", path.display())))
    }

    /// Removes a checkpoint that has failed, and leaves the archive.
    fn fall_back(&mut self, why: &SandboxError) {
        for entry in fs::read_dir(self.path()).into_iter().flatten().flatten() {
            if ![ARCHIVE, MODES, VERSION_FILE].iter().any(|name| entry.file_name() == *name) {
                let _ = fs::remove_file(entry.path());
            }
        }
        self.keep = Keep::Files;
        self.loss = Some(SandboxError::Failed(format!(
            "the checkpoint has failed and ended the sandbox's processes; its files are kept for a resume: {why}"
        )));
    }
}

impl Instance {
    /// Saves the sandbox and ends its processes. After an error they continue, if they are alive.
    pub(crate) async fn hibernate(&self, plan: &Plan, keep: Keep) -> Result<Image, SandboxError> {
        let mut builder = tempfile::Builder::new();
        builder.prefix("image-").permissions(Permissions::from_mode(0o700));
        let base = plan.slot.as_ref().map(|slot| slot.store.unfinished());
        let base = base.unwrap_or(plan.shared.host.directory().into());
        let unwritable =
            |why| SandboxError::Failed(format!("cannot hibernate: {}: {why}", base.display()));
        let directory = builder.tempdir_in(&base).map_err(unwritable)?;
        fs::write(directory.path().join(VERSION_FILE), VERSION).map_err(unwritable)?;
        let (path, temporary) = (directory.path().into(), Some(directory));
        let mut image = Image { keep, loss: None, path, temporary, archive_bytes: None };
        let disk_bytes = plan.template.resources.quota().disk_bytes;
        let (mut saved, undo) = match keep {
            Keep::Files => (self.save_files(&image, disk_bytes).await, Request::Continue),
            Keep::Memory => (self.save_memory(&mut image, disk_bytes).await, Request::Ping),
        };
        if let (Ok(()), Some(slot)) = (&saved, &plan.slot) {
            (image, saved) = image.store(plan, slot).await;
            // The checkpoint has ended the processes, so the image is all that is left.
            if let (Keep::Memory, Err(why)) = (keep, &saved) {
                let earlier = image.loss.take().map(|loss| format!("{loss}; ")).unwrap_or_default();
                let loss = format!(
                    "{earlier}the image can be resumed, but will not survive a restart: {why}"
                );
                (image.loss, saved) = (Some(SandboxError::Failed(loss)), Ok(()));
            }
        } else if saved.is_ok() && image.keep == Keep::Memory {
            // The same binary will restore the memory, and so it does not need the files.
            let _ = tokio::fs::remove_file(image.path().join(ARCHIVE)).await;
        }
        if let Err(why) = saved {
            let _ = self.ask(undo).await;
            return Err(SandboxError::Failed(format!("cannot hibernate: {why}")));
        }
        self.kill().await;
        let directory = image.path().to_owned();
        // The image is complete, so a failure to free its cache must not discard it.
        let _ = tokio::task::spawn_blocking(move || evict(&directory)).await;
        Ok(image)
    }

    async fn save_files(&self, image: &Image, disk_bytes: u64) -> Result<(), SandboxError> {
        self.ask(Request::Stop).await?;
        self.pack(image, disk_bytes).await?;
        // Some file systems report a full disk only now. The sandbox must still be alive then.
        Ok(File::open(image.path().join(ARCHIVE)).await?.sync_data().await?)
    }

    /// Writes a checkpoint. Copies the files first, because runsc ends the sandbox even after a failure.
    async fn save_memory(&self, image: &mut Image, disk_bytes: u64) -> Result<(), SandboxError> {
        self.ask(Request::MaySleep).await?;
        self.pack(image, disk_bytes).await?;
        match self.checkpoint(image).await {
            Ok(()) => {}
            Err(why) if self.ask(Request::Ping).await.is_ok() || self.is_alive() => {
                return Err(why);
            }
            Err(why) => image.fall_back(&why),
        }
        Ok(())
    }

    async fn checkpoint(&self, image: &Image) -> Result<(), SandboxError> {
        let disk = rustix::fs::statvfs(image.path()).map_err(SandboxError::failed)?;
        if disk.f_bavail.saturating_mul(disk.f_frsize) < self.usage().memory_bytes {
            return Err(SandboxError::failed(
                "the disk has no room for the image: free some, or set UMBEL_SANDBOX_DIR",
            ));
        }
        self.ask(Request::Sleep).await?;
        let mut launcher =
            self.launcher.as_ref().expect("only containers keep their memory").lock().await;
        frame::send(&mut *launcher, &image.path()).await?;
        let failure: Option<String> = frame::receive(&mut *launcher, 4096).await?;
        failure.map_or(Ok(()), |why| Err(SandboxError::Failed(why)))
    }

    async fn pack(&self, image: &Image, disk_bytes: u64) -> Result<(), SandboxError> {
        let stdout = File::create(image.path().join(ARCHIVE)).await?;
        // The headers of many small files can be as large as their content.
        let output =
            Output { stdout, stderr: Vec::new(), room: 2 * disk_bytes as usize + (1 << 20) };
        // Before a checkpoint the processes go on, because they would notice a stop.
        let lenience = if image.keep == Keep::Memory { LENIENT } else { "" };
        let flags = format!("--create --sparse --format=posix{lenience} .");
        let modes = timeout(STEP_WITHIN, self.unlock()).await.map_err(SandboxError::failed)??;
        let packed = self.tar(&flags, tokio::io::empty(), output).await;
        if !modes.is_empty() {
            self.ask(Request::Relock(modes.clone())).await?;
            tokio::fs::write(image.path().join(MODES), modes).await?;
        }
        packed
    }

    /// Makes all files readable, and returns the list of their earlier modes.
    async fn unlock(&self) -> Result<Vec<u8>, SandboxError> {
        let (stream, mut modes) = (self.link.open(Request::Unlock), Vec::new());
        loop {
            match stream.receive().await {
                Some(Item::Data(bytes)) if modes.len() < LIST_BYTES_MAX => modes.extend(bytes),
                Some(Item::Done) => return Ok(modes),
                other => return Err(self.failure(other).await),
            }
        }
    }

    pub(super) async fn unpack(&self, image: &Image) -> Result<(), SandboxError> {
        let archive = File::open(image.path().join(ARCHIVE)).await?;
        let output = Output { stdout: tokio::io::sink(), stderr: Vec::new(), room: usize::MAX };
        self.tar("--extract --same-permissions --strip-components=1", archive, output).await?;
        match tokio::fs::read(image.path().join(MODES)).await {
            Err(why) if why.kind() == std::io::ErrorKind::NotFound => Ok(()),
            modes => self.ask(Request::Relock(modes?)).await,
        }
    }

    async fn tar(
        &self,
        flags: &str,
        stdin: impl AsyncRead + Unpin,
        mut output: Output<impl AsyncWrite + Unpin>,
    ) -> Result<(), SandboxError> {
        let words = ["--file=-"].into_iter().chain(flags.split(' ')).map(String::from);
        let arguments = self.tar.iter().cloned().chain(words).collect();
        let program = Program { arguments, is_trusted: true, ..Program::default() };
        match timeout(STEP_WITHIN, self.execute(program, stdin, &mut output))
            .await
            .unwrap_or(Ok(Exit::TimedOut))?
        {
            // Status 1 reports a file that has changed, in an archive that is otherwise complete.
            Exit::Code(code @ (0 | 1)) if code == 0 || flags.contains(LENIENT) => {
                Ok(output.stdout.flush().await?)
            }
            exit => Err(SandboxError::Failed(format!(
                "tar ended with {exit:?}: {:.500}",
                String::from_utf8_lossy(&output.stderr).trim()
            ))),
        }
    }
}

/// Writes the files of a directory to the disk, and removes them from the page cache.
fn evict(directory: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let file = fs::File::open(entry?.path())?;
        file.sync_data()?;
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
    }
    Ok(())
}
