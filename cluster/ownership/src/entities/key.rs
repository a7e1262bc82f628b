//! The key of an entity, and the shard to which it belongs.

use std::any::Any;
use std::cell::Cell;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_actors::__private::rendezvous;
use umbel_actors::codec::{self, EncodeError};
use umbel_actors::supervision::__private::contained;

use super::encoding;

/// Maximum length of an encoded key.
pub(super) const KEY_BYTES_MAX: usize = 1024;

/// Number of characters to which a key is shortened in logs and reports.
const KEY_CHARS_MAX: usize = 200;

/// The bounds of a key.
pub(super) trait Key:
    Clone + Eq + Hash + Serialize + DeserializeOwned + Send + Sync + 'static
{
}

impl<K: Clone + Eq + Hash + Serialize + DeserializeOwned + Send + Sync + 'static> Key for K {}

/// A key of any type. It compares and hashes as its own type does.
pub(super) trait AnyKey: Any + Send + Sync {
    fn to_shared(&self) -> SharedKey;

    fn equals(&self, other: &dyn AnyKey) -> bool;

    fn hash_into(&self, hasher: &mut dyn Hasher);

    /// Returns the hash on which all nodes agree.
    fn stable_hash(&self) -> Result<u64, EncodeError>;

    fn encode(&self) -> Result<Vec<u8>, String>;

    /// Returns the key as JSON, shortened.
    fn describe(&self) -> String;
}

/// An owned key of any type.
pub(super) type SharedKey = Arc<dyn AnyKey>;

impl<K: Key> AnyKey for K {
    fn to_shared(&self) -> SharedKey {
        Arc::new(self.clone())
    }

    fn equals(&self, other: &dyn AnyKey) -> bool {
        self == other.typed::<K>()
    }

    fn hash_into(&self, mut hasher: &mut dyn Hasher) {
        self.hash(&mut hasher);
    }

    #[inline]
    fn stable_hash(&self) -> Result<u64, EncodeError> {
        hash_of(self)
    }

    fn encode(&self) -> Result<Vec<u8>, String> {
        encoding::encode_key(self)
    }

    fn describe(&self) -> String {
        shortened(&|| serde_json::to_string(self))
    }
}

impl dyn AnyKey {
    /// Returns the stable hash, or 0 if the key's `Serialize` fails or panics. That must not end a worker.
    #[inline]
    pub(super) fn hash_or_zero(&self) -> u64 {
        contained::run(|| self.stable_hash().unwrap_or(0)).unwrap_or(0)
    }

    pub(super) fn typed<K: Key>(&self) -> &K {
        <dyn Any>::downcast_ref(self).expect("the entities of one name have one type of keys")
    }
}

impl PartialEq for dyn AnyKey {
    fn eq(&self, other: &Self) -> bool {
        self.equals(other)
    }
}

impl Eq for dyn AnyKey {}

impl Hash for dyn AnyKey {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.hash_into(hasher);
    }
}

fn shortened(json: &dyn Fn() -> serde_json::Result<String>) -> String {
    let json = contained::text(|| json().unwrap_or_else(|why| why.to_string()));
    json.chars().take(KEY_CHARS_MAX).collect()
}

/// Returns the hash of a key. This must never change: all versions have to agree.
#[inline]
fn hash_of(key: &impl Serialize) -> Result<u64, EncodeError> {
    thread_local! {
        /// Saves an allocation for each message.
        static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
    }
    let mut bytes = BUFFER.take();
    bytes.clear();
    codec::encode(key, &mut bytes, KEY_BYTES_MAX)?;
    let hash = rendezvous::mixed(rendezvous::place(&bytes));
    BUFFER.set(bytes);
    Ok(hash)
}

/// Returns the top bits of a hash.
#[inline]
pub(super) fn shard_by(hash: u64, shards: usize) -> u16 {
    hash.unbounded_shr(u64::BITS - shards.ilog2()) as u16
}

/// Returns the shard of a key.
pub fn shard_of(key: &impl Serialize, shards: usize) -> Result<u16, EncodeError> {
    hash_of(key).map(|hash| shard_by(hash, shards))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shard_of_a_key_never_changes() {
        assert_eq!(shard_of(&42_u64, 256), Ok(29));
        assert_eq!(shard_of(&"ada", 4096), Ok(1589));
        assert_eq!(shard_of(&"ada", 1), Ok(0));
    }
}
