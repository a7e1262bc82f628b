//! A server that records each charge, and its client.

use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use umbel::durable::Failure;

pub(super) struct Bank {
    folder: TempDir,
    charges: Arc<Mutex<Vec<Charge>>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Charge {
    /// The idempotency key.
    pub(super) key: String,
    pub(super) customer: String,
    pub(super) period: u64,
}

/// The client of the bank at this socket.
pub(super) struct Client(pub(super) PathBuf);

impl Bank {
    pub(super) fn start() -> Self {
        let bank = Self { folder: TempDir::new().unwrap(), charges: Arc::default() };
        let listener = UnixListener::bind(bank.socket()).unwrap();
        let charges = bank.charges.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, charges.clone()));
            }
        });
        bank
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.folder.path().join("bank")
    }

    /// Returns all charges with their repetitions, in the order of their arrival.
    pub(super) fn charges(&self) -> Vec<Charge> {
        self.charges.lock().clone()
    }
}

impl Charge {
    pub(super) fn renewal(&self) -> (&str, u64) {
        (&self.customer, self.period)
    }
}

impl Client {
    pub(super) async fn charge(&self, charge: &Charge) -> Result<(), Failure> {
        let mut stream = UnixStream::connect(&self.0).await?;
        stream.write_all(&serde_json::to_vec(charge)?).await?;
        stream.shutdown().await?;
        stream.read_u8().await?;
        Ok(())
    }
}

/// Records one charge, and confirms it. Fails if the client's process ends meanwhile.
async fn serve(mut stream: UnixStream, charges: Arc<Mutex<Vec<Charge>>>) -> std::io::Result<()> {
    let mut request = Vec::new();
    stream.read_to_end(&mut request).await?;
    charges.lock().push(serde_json::from_slice(&request)?);
    stream.write_u8(1).await
}
