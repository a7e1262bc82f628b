//! Frames between the application and its workers: a little-endian `u32` length, then JSON.
//!
//! Both ends are the same binary, so frames have no version. The application reads with a bound,
//! because untrusted code may have taken over the worker.

use std::io::{self, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

fn encode(value: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; 4];
    serde_json::to_writer(&mut bytes, value)?;
    let length = u32::try_from(bytes.len() - 4).map_err(io::Error::other)?;
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    Ok(bytes)
}

/// Writes a frame, and blocks until it is written.
pub fn write(mut to: impl Write, value: &impl Serialize) -> io::Result<()> {
    to.write_all(&encode(value)?)
}

/// Reads a frame of the application, and blocks until it is complete.
pub fn read<T: DeserializeOwned>(mut from: impl Read) -> io::Result<T> {
    let (mut length, mut bytes) = ([0; 4], Vec::new());
    from.read_exact(&mut length)?;
    from.take(u32::from_le_bytes(length).into()).read_to_end(&mut bytes)?;
    Ok(serde_json::from_slice(&bytes)?)
}

/// Sends a frame. Not cancel safe.
pub async fn send(to: &mut (impl AsyncWrite + Unpin), value: &impl Serialize) -> io::Result<()> {
    to.write_all(&encode(value)?).await
}

/// Receives a frame. Not cancel safe.
///
/// # Errors
/// Returns [`io::ErrorKind::FileTooLarge`] for a frame of more than `bytes_max`, without reading it.
pub async fn receive<T: DeserializeOwned>(
    from: &mut (impl AsyncRead + Unpin),
    bytes_max: usize,
) -> io::Result<T> {
    let length = from.read_u32_le().await?;
    if length as usize > bytes_max {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut bytes = Vec::new();
    from.take(length.into()).read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_frame_over_the_bound_or_cut_short_is_refused() {
        let bytes = encode(&"abc").unwrap();
        assert_eq!(receive::<String>(&mut &bytes[..], 5).await.unwrap(), "abc");
        let error = receive::<String>(&mut &bytes[..], 4).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
        assert!(receive::<String>(&mut &bytes[..7], 5).await.is_err());
    }
}
