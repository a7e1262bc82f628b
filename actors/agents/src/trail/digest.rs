//! Digests and random keys, as hexadecimal text.

use aws_lc_rs::{digest, hmac};

/// Returns the SHA-256 of `bytes`.
pub fn plain(bytes: impl AsRef<[u8]>) -> String {
    hex::encode(digest::digest(&digest::SHA256, bytes.as_ref()))
}

/// Returns the first half of the HMAC-SHA-256 of `text`.
pub fn keyed(key: &str, text: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
    hex::encode(&hmac::sign(&key, text.as_bytes()).as_ref()[..16])
}

/// Returns `N` random bytes from the operating system. A system's seeded generator is unfit for keys.
pub fn random<const N: usize>() -> String {
    let mut bytes = [0; N];
    getrandom_03::fill(&mut bytes).expect("the operating system has random numbers");
    hex::encode(bytes)
}
