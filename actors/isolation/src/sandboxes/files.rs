//! The files of a sandbox: uploads, downloads and listings.

use std::collections::BTreeSet;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};

use crate::sandboxes::access::Source;
use crate::sandboxes::channel::{Channel, Reader};
use crate::sandboxes::link::CHUNK_BYTES;
use crate::sandboxes::{Command, Done, SandboxError, SandboxRef};

/// Maximum number of entries of a listing, and its maximum size as JSON.
pub(crate) const ENTRIES_MAX: usize = 10_000;
pub(crate) const LISTING_BYTES_MAX: usize = 8 << 20;

/// An entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct FileEntry {
    /// Its path, which begins with the listed directory. Bytes that are not UTF-8 are replaced.
    ///
    /// The sandbox chooses this text, so do not use it as a path of the host.
    pub path: String,
    /// Its kind.
    pub kind: FileKind,
    /// Its size.
    pub size_bytes: u64,
    /// Its permissions, such as `0o644`.
    pub mode: u32,
    /// The time of its last change, by RFC 3339.
    pub modified_at: String,
}

/// The kind of a [`FileEntry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FileKind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link.
    Link,
    /// A pipe or a socket.
    Other,
}

/// The outcome of [`SandboxRef::run_for_files`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DoneWithFiles {
    /// The outcome of the command.
    pub done: Done,
    /// The files that are new or changed, or the reason why they could not be listed afterwards.
    pub files: Result<Vec<FileEntry>, SandboxError>,
}

/// The bytes of a file in a sandbox, as the reader asks for them.
///
/// It ends only after [`Download::size_bytes`] bytes. If the transfer breaks off, every further read
/// fails, and the error holds a [`SandboxError`].
#[derive(Debug)]
pub struct Download(Reader);

impl Download {
    /// Returns the size that the file had when it was opened.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.0.channel.size_bytes.unwrap_or_default()
    }

    /// Reads the rest of the file into memory.
    ///
    /// # Errors
    /// Returns [`SandboxError::Full`] if the file has more than `bytes_max`, and the reason if the
    /// transfer breaks off.
    pub async fn bytes(mut self, bytes_max: usize) -> Result<Vec<u8>, SandboxError> {
        if self.size_bytes() > bytes_max as u64 {
            return Err(SandboxError::full("bytes of a download", bytes_max));
        }
        let mut bytes = Vec::new();
        let read = self.read_to_end(&mut bytes).await;
        read.map(|_| bytes).map_err(|why| why.downcast().unwrap_or_else(SandboxError::failed))
    }
}

impl AsyncRead for Download {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

/// A file that is being written. Dropping it discards the file.
pub(crate) struct Upload {
    channel: Channel,
    size_bytes: u64,
}

impl Upload {
    pub(crate) async fn write(&mut self, bytes: &[u8]) -> Result<(), SandboxError> {
        for chunk in bytes.chunks(CHUNK_BYTES) {
            match self.channel.send(Some(chunk.into()), || true).await {
                // The sandbox has closed the stream, after sending its reason.
                Err(why @ SandboxError::Failed(_)) => self.channel.receive().await.and(Err(why))?,
                sent => sent?,
            }
        }
        self.size_bytes += bytes.len() as u64;
        Ok(())
    }

    pub(crate) async fn finish(self) -> Result<u64, SandboxError> {
        self.channel.send(None, || true).await?;
        let end = self.channel.receive().await?;
        end.map_or(Ok(self.size_bytes), |_| Err(SandboxError::unexpected()))
    }
}

/// A path is relative to the directory in which commands start, or absolute within the sandbox's own
/// files. It must not contain `..` or a symbolic link. Each of these methods resumes the sandbox.
impl SandboxRef {
    /// Writes a file, and returns its size. Creates the directories above it.
    ///
    /// The file gets its name only when it is whole. It replaces an earlier one, and keeps its mode.
    ///
    /// # Errors
    /// Returns [`SandboxError::Invalid`] for a path that is refused, [`SandboxError::Full`] if the
    /// sandbox's disk is full, and [`SandboxError::Failed`] if `content` fails.
    pub async fn upload(&self, path: &str, content: impl AsyncRead) -> Result<u64, SandboxError> {
        let (mut upload, mut content) = (self.begin_upload(path).await?, pin!(content));
        let unreadable = |why| SandboxError::Failed(format!("cannot read the content: {why}"));
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        while content.read_buf(&mut chunk).await.map_err(unreadable)? > 0 {
            upload.write(&chunk).await?;
            chunk.clear();
        }
        upload.finish().await
    }

    pub(crate) async fn begin_upload(&self, path: &str) -> Result<Upload, SandboxError> {
        let channel = Channel::open(self, Source::Upload(path.into())).await?;
        Ok(Upload { channel, size_bytes: 0 })
    }

    /// Opens a file for reading. The sandbox cannot hibernate until it is read or dropped.
    ///
    /// # Errors
    /// Returns [`SandboxError::NotFound`] if the file does not exist, and [`SandboxError::Invalid`]
    /// for a path that is refused or is not a regular file.
    pub async fn download(&self, path: &str) -> Result<Download, SandboxError> {
        self.fetch(Source::Download(path.into())).await
    }

    /// Returns the entries of a directory, ordered by their names.
    ///
    /// # Errors
    /// Fails as [`SandboxRef::download`] does, and with [`SandboxError::Full`] beyond 10,000 entries.
    pub async fn list(&self, directory: &str) -> Result<Vec<FileEntry>, SandboxError> {
        self.entries(Source::List(directory.into())).await
    }

    /// Runs a command, and also returns the files below a directory that were written meanwhile.
    ///
    /// The directory need not exist. Names that begin with a dot are skipped, as caches have them.
    ///
    /// # Errors
    /// Fails as [`SandboxRef::run`] does. The command does not start if the directory is refused, or
    /// has more than 10,000 entries below it.
    pub async fn run_for_files(
        &self,
        command: impl Into<Command>,
        directory: &str,
    ) -> Result<DoneWithFiles, SandboxError> {
        let tree = async || match self.entries(Source::Tree(directory.into())).await {
            Err(SandboxError::NotFound(_)) => Ok(Vec::new()),
            entries => entries,
        };
        let before = BTreeSet::from_iter(tree().await?);
        let done = self.run(command).await?;
        let is_new = |entry: &FileEntry| entry.kind == FileKind::File && !before.contains(entry);
        let files = tree().await.map(|after| after.into_iter().filter(is_new).collect());
        Ok(DoneWithFiles { done, files })
    }

    async fn fetch(&self, source: Source) -> Result<Download, SandboxError> {
        let channel = Channel::open(self, source).await?;
        channel.size_bytes.ok_or_else(SandboxError::unexpected)?;
        Ok(Download(Reader::new(channel)))
    }

    async fn entries(&self, source: Source) -> Result<Vec<FileEntry>, SandboxError> {
        let json = self.fetch(source).await?.bytes(LISTING_BYTES_MAX).await?;
        serde_json::from_slice(&json).map_err(|_| SandboxError::unexpected())
    }
}
