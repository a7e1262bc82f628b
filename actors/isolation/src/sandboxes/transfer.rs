//! The files of a sandbox as one stream, from which another host creates the sandbox again.
//!
//! The stream has the length of the list of modes in eight bytes, that list, and the archive of a hibernation.

use std::io::Cursor;

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::oneshot;

use crate::sandboxes::init::modes::LIST_BYTES_MAX;
use crate::sandboxes::sandbox::SandboxMessage;
use crate::sandboxes::sandbox::actor::Event;
use crate::sandboxes::{Keep, SandboxError, SandboxRef, Sandboxes};

/// Hibernates a sandbox of this node, and returns the size of its stream with the stream.
///
/// # Errors
/// Returns the errors of [`SandboxRef::hibernate`], and [`SandboxError::Failed`] if the image cannot be read.
pub async fn export(
    sandbox: &SandboxRef,
) -> Result<(u64, impl AsyncRead + Send + Unpin + use<>), SandboxError> {
    let image = async || {
        let (answer, answered) = oneshot::channel();
        let asked = sandbox.address.tell(SandboxMessage::Event(Event::Image(answer))).await;
        asked.map_err(SandboxError::failed)?;
        answered.await.map_err(SandboxError::failed)
    };
    let image = match image().await? {
        Some(image) if image.has_files() => image,
        _ => {
            sandbox.resume().await?;
            sandbox.hibernate(Keep::Files).await?;
            image().await?.ok_or_else(|| SandboxError::failed("a caller has resumed it"))?
        }
    };
    let (modes, archive) = image.open_files().await?;
    let head = [&(modes.len() as u64).to_be_bytes()[..], &modes].concat();
    let size_bytes = head.len() as u64 + archive.metadata().await?.len();
    Ok((size_bytes, Cursor::new(head).chain(archive)))
}

/// Fills a new sandbox of this node with the stream of [`export`].
///
/// # Errors
/// Returns [`SandboxError::Failed`] if the stream is invalid, or its files do not fit.
pub async fn import(
    sandboxes: &Sandboxes,
    sandbox: &SandboxRef,
    mut stream: impl AsyncRead + Unpin,
) -> Result<(), SandboxError> {
    let length = usize::try_from(stream.read_u64().await?).ok();
    // The list may exceed its limit by its last chunk.
    let length = length.filter(|it| *it <= 2 * LIST_BYTES_MAX);
    let mut modes = vec![0; length.ok_or_else(|| SandboxError::failed("the files are damaged"))?];
    stream.read_exact(&mut modes).await?;
    sandbox.resume().await?;
    let instance =
        sandboxes.shared.table.lock().entries.get(sandbox.id()).map(|it| it.instance.upgrade());
    let instance =
        instance.flatten().ok_or_else(|| SandboxError::failed("the sandbox has ended"))?;
    instance.load_files(stream, modes).await
}
