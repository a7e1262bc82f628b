//! The saved files of a sandbox: a journal for each part of their stream, and one that says that all are stored.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use umbel_isolation::sandboxes::__private::{export, import};
use umbel_isolation::sandboxes::{SandboxError, SandboxRef, Sandboxes};

use crate::store::{SessionStore, StoreError};

const FORMAT: &str = "umbel-sandbox-files 1\n";
const PART_BYTES: usize = 2 << 20;

/// Maximum size of the files of one sandbox.
const BYTES_MAX: u64 = 256 << 20;

/// The record that is written after all parts.
#[derive(Serialize, Deserialize)]
pub(super) struct Saved {
    sandbox: String,
    parts: usize,
}

/// Hibernates a sandbox, and stores its files.
pub(super) async fn save(
    store: &dyn SessionStore,
    owner: &str,
    sandbox: &SandboxRef,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let (size_bytes, mut stream) = export(sandbox).await?;
    if size_bytes > BYTES_MAX {
        return Err(format!("they have more than {} MiB", BYTES_MAX >> 20).into());
    }
    remove(store, owner, None).await?;
    let parts = (size_bytes as usize).div_ceil(PART_BYTES);
    for number in 0..parts {
        let mut bytes = Vec::new();
        (&mut stream).take(PART_BYTES as u64).read_to_end(&mut bytes).await?;
        write(store, &part(owner, number), STANDARD.encode(bytes)).await?;
    }
    let saved = serde_json::to_string(&Saved { sandbox: sandbox.id().into(), parts })?;
    Ok(write(store, &head(owner), format!("{FORMAT}{saved}")).await?)
}

/// Returns the saved files of the sandbox with this id, if all of them are stored.
pub(super) async fn find(
    store: &dyn SessionStore,
    owner: &str,
    id: &str,
) -> Result<Option<Saved>, StoreError> {
    let text = store.open(&head(owner)).await?.1.pop().unwrap_or_default();
    let saved = text.strip_prefix(FORMAT).and_then(|it| serde_json::from_str::<Saved>(it).ok());
    Ok(saved.filter(|it| it.sandbox == id))
}

/// Unpacks saved files into a new sandbox. The inner error would occur again.
pub(super) async fn restore(
    store: &dyn SessionStore,
    owner: &str,
    saved: &Saved,
    sandboxes: &Sandboxes,
    sandbox: &SandboxRef,
) -> Result<Result<(), SandboxError>, StoreError> {
    let (mut writer, reader) = tokio::io::duplex(PART_BYTES);
    let reading = async move {
        for number in 0..saved.parts {
            let text = store.open(&part(owner, number)).await?.1.pop();
            let Some(bytes) = text.and_then(|it| STANDARD.decode(it).ok()) else {
                return Ok(Err(SandboxError::Failed(format!("part {number} is missing"))));
            };
            // `tar` may end before the padding of its archive, and reports each other early end itself.
            if writer.write_all(&bytes).await.is_err() {
                break;
            }
        }
        Ok(Ok(()))
    };
    let (read, imported) = tokio::join!(reading, import(sandboxes, sandbox, reader));
    read.map(|it| it.and(imported))
}

/// Removes the saved files, and those of an interrupted attempt. The parts go from the last one, so none is left behind.
pub(super) async fn remove(
    store: &dyn SessionStore,
    owner: &str,
    saved: Option<&Saved>,
) -> Result<(), StoreError> {
    let mut parts = saved.map_or(0, |it| it.parts);
    while !store.open(&part(owner, parts)).await?.1.is_empty() {
        parts += 1;
    }
    if parts > 0 {
        store.remove(&head(owner)).await?;
    }
    for number in (0..parts).rev() {
        store.remove(&part(owner, number)).await?;
    }
    Ok(())
}

async fn write(store: &dyn SessionStore, name: &str, record: String) -> Result<(), StoreError> {
    let (mut log, _) = store.open(name).await?;
    log.replace(record).await?;
    log.rest(None).await
}

fn head(owner: &str) -> String {
    format!("~files/{owner}")
}

fn part(owner: &str, number: usize) -> String {
    format!("~files/{owner}/{number}")
}
