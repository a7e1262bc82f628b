//! Hibernation: the state of a sandbox in files of the host.

mod kept;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use tempfile::TempDir;
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncWriteExt, BufReader, BufWriter};
use tokio::time::timeout;

use super::progress::{self, Counted};
use super::{Instance, Output, Plan, STEP_WITHIN};
use crate::confine::frame;
use crate::sandboxes::init::modes::LIST_BYTES_MAX;
use crate::sandboxes::link::{Item, Packing, Program, Request};
use crate::sandboxes::{Exit, Keep, SandboxError, Template};

const ARCHIVE: &str = "files.tar";
/// The list of the files that are more readable in the archive than they were in the sandbox.
const MODES: &str = "modes";
/// The file that names the layout of an image, and its content.
const VERSION_FILE: &str = "version";
const VERSION: &str = "umbel-image 1\n";
/// The flags of `tar`. Large records save system calls, which are slow in a container.
const EXTRACT: &str = "--extract --file=- --blocking-factor=512 --same-permissions \
    --no-same-owner --strip-components=1";
const BUFFER_BYTES: usize = 256 << 10;
/// The least room that a message counts as, so that signs of progress cannot go on for ever.
const ITEM_BYTES_MIN: usize = 512;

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

    /// Returns whether the image has its files in an archive. A checkpoint may be all that it has.
    pub(crate) fn has_files(&self) -> bool {
        self.path.join(ARCHIVE).exists()
    }

    /// Returns the list of modes, which is mostly empty, and the archive.
    pub(crate) async fn open_files(&self) -> Result<(Vec<u8>, File), SandboxError> {
        let modes = match tokio::fs::read(self.path.join(MODES)).await {
            Err(why) if why.kind() == std::io::ErrorKind::NotFound => Vec::new(),
            modes => modes?,
        };
        Ok((modes, File::open(self.path.join(ARCHIVE)).await?))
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
        let template = &plan.template;
        let (mut saved, undo) = match keep {
            Keep::Files => (self.save_files(&image, template).await, Request::Continue),
            Keep::Memory => (self.save_memory(&mut image, template).await, Request::Ping),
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

    async fn save_files(&self, image: &Image, template: &Template) -> Result<(), SandboxError> {
        self.ask(Request::Stop).await?;
        self.pack(image, template).await?;
        // Some file systems report a full disk only now. The sandbox must still be alive then.
        Ok(File::open(image.path().join(ARCHIVE)).await?.sync_data().await?)
    }

    /// Writes a checkpoint. Copies the files first, because runsc ends the sandbox even after a failure.
    async fn save_memory(
        &self,
        image: &mut Image,
        template: &Template,
    ) -> Result<(), SandboxError> {
        self.ask(Request::MaySleep).await?;
        self.pack(image, template).await?;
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
        let failure: Option<String> = tokio::select! {
            failure = frame::receive(&mut *launcher, 4096) => failure?,
            never = self.watch_growth(image.path()) => never,
        };
        failure.map_or(Ok(()), |why| Err(SandboxError::Failed(why)))
    }

    /// Counts the growth of a directory as progress. Never returns.
    async fn watch_growth<T>(&self, directory: &Path) -> T {
        let (before, mut ticks) = (self.progress(), tokio::time::interval(Duration::from_secs(1)));
        loop {
            ticks.tick().await;
            let files = fs::read_dir(directory).into_iter().flatten().flatten();
            let bytes: u64 = files.filter_map(|file| Some(file.metadata().ok()?.len())).sum();
            self.progress.fetch_max(before + bytes, Ordering::Relaxed);
        }
    }

    pub(crate) fn progress(&self) -> u64 {
        self.progress.load(Ordering::Relaxed)
    }

    /// Writes the archive. Before a checkpoint the processes go on, because they would notice a stop.
    async fn pack(&self, image: &Image, template: &Template) -> Result<(), SandboxError> {
        let archive = File::create(image.path().join(ARCHIVE)).await?;
        let modes =
            timeout(STEP_WITHIN, self.unlock()).await.map_err(|_| progress::stalled())??;
        let packed = self.receive_archive(archive, template).await;
        if !modes.is_empty() {
            self.ask(Request::Relock(modes.clone())).await?;
            tokio::fs::write(image.path().join(MODES), modes).await?;
        }
        packed
    }

    async fn receive_archive(&self, to: File, template: &Template) -> Result<(), SandboxError> {
        let quota = template.resources.quota();
        let searches_holes = template.is_on_gvisor();
        // The kernel rounds the size of the disk up to whole pages.
        let disk_bytes = quota.disk_bytes.next_multiple_of(rustix::param::page_size() as u64);
        let packing = Packing { disk_bytes, searches_holes };
        let stream = self.link.open(Request::Pack(packing));
        let mut to = BufWriter::with_capacity(BUFFER_BYTES, to);
        // In a container, only the memory limits the number of empty files, and each has a header.
        let bytes_max = 2 * (quota.disk_bytes + quota.memory_bytes);
        let end = self.progress() + bytes_max;
        while self.progress() <= end {
            let item = timeout(STEP_WITHIN, stream.receive()).await;
            let bytes = match item.map_err(|_| progress::stalled())? {
                Some(Item::Data(bytes)) => bytes,
                Some(Item::Stderr(_)) => Vec::new(),
                Some(Item::Done) => return Ok(to.flush().await?),
                other => return Err(self.failure(other).await),
            };
            to.write_all(&bytes).await?;
            self.progress.fetch_add(bytes.len().max(ITEM_BYTES_MIN) as u64, Ordering::Relaxed);
        }
        Err(SandboxError::Failed(format!(
            "the archive exceeds {bytes_max} bytes, because there are too many files; remove some"
        )))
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

    /// Waits until a new instance has the content of its image, for as long as that makes progress.
    pub(crate) async fn load(&self, image: &Image) -> Result<(), SandboxError> {
        if image.keep == Keep::Memory {
            let restored_bytes = || self.usage().memory_bytes;
            return progress::follow(restored_bytes, self.await_answer(Request::Ping)).await;
        }
        let (modes, archive) = image.open_files().await?;
        self.load_files(archive, modes).await
    }

    /// Unpacks an archive, and gives its files their earlier modes.
    pub(crate) async fn load_files(
        &self,
        archive: impl AsyncRead + Unpin,
        modes: Vec<u8>,
    ) -> Result<(), SandboxError> {
        progress::follow(|| self.progress(), self.unpack(archive)).await?;
        if modes.is_empty() { Ok(()) } else { self.ask(Request::Relock(modes)).await }
    }

    async fn unpack(&self, archive: impl AsyncRead + Unpin) -> Result<(), SandboxError> {
        let archive = Counted(BufReader::with_capacity(BUFFER_BYTES, archive), &self.progress);
        let mut output = Output { stdout: tokio::io::sink(), stderr: Vec::new(), room: usize::MAX };
        let flags = EXTRACT.split(' ').map(String::from);
        let arguments = self.tar.iter().cloned().chain(flags).collect();
        let program = Program { arguments, is_trusted: true, ..Program::default() };
        match self.execute(program, archive, &mut output).await? {
            Exit::Code(0) => Ok(()),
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
