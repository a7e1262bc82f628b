//! Signed states of a trail.

use aws_lc_rs::digest::{Context, SHA256, digest};
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use serde::{Deserialize, Serialize};

/// A signed state of a trail. All texts are hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The trail's public Ed25519 key.
    pub origin: String,
    /// Number of records so far.
    pub count: u64,
    /// The chain after these records.
    pub chain: String,
    /// The signature of `umbel-trail 1 ORIGIN COUNT CHAIN`.
    pub signature: String,
}

impl Checkpoint {
    pub(crate) fn sign(key: &Ed25519KeyPair, chain: &Chain) -> Self {
        let mut checkpoint = Self {
            origin: hex::encode(key.public_key()),
            count: chain.count,
            chain: hex::encode(chain.hash),
            signature: String::new(),
        };
        checkpoint.signature = hex::encode(key.sign(checkpoint.statement().as_bytes()));
        checkpoint
    }

    /// Returns whether the origin has signed this checkpoint.
    pub fn is_signed(&self) -> bool {
        let (Ok(key), Ok(signature)) = (hex::decode(&self.origin), hex::decode(&self.signature))
        else {
            return false;
        };
        hex::encode(&signature) == self.signature
            && UnparsedPublicKey::new(&ED25519, key)
                .verify(self.statement().as_bytes(), &signature)
                .is_ok()
    }

    fn statement(&self) -> String {
        format!("umbel-trail 1 {} {} {}", self.origin, self.count, self.chain)
    }

    pub(crate) fn line(&self) -> String {
        serde_json::to_string(self).expect("a checkpoint is JSON") + "\n"
    }

    pub(crate) fn position(&self) -> Option<Chain> {
        Some(Chain { count: self.count, hash: hex::decode(&self.chain).ok()?.try_into().ok()? })
    }
}

/// A position in a hash chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Chain {
    pub(crate) count: u64,
    hash: [u8; 32],
}

impl Chain {
    pub(crate) fn add(&mut self, line: &[u8]) {
        let mut next = Context::new(&SHA256);
        next.update(&self.hash);
        next.update(digest(&SHA256, line).as_ref());
        self.hash.copy_from_slice(next.finish().as_ref());
        self.count = self.count.saturating_add(1);
    }
}
