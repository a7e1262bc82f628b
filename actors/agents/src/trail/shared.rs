//! A trail that all nodes of a cluster write, in a store that they share.
//!
//! Each batch is a segment of its own. The store takes only one segment for each position, so the nodes build one chain.
//! The store has the key only in sealed form, so whoever can write it cannot sign.

mod comparison;

use std::sync::Arc;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

pub(crate) use self::comparison::{Comparison, compare};
use crate::trail::checkpoint::Chain;
use crate::trail::segment::{Batches, HEADER, Segments, SharedSegments};
use crate::trail::{Anchor, Checkpoint, Entry, Reader, Record, TrailError, digest};

/// The beginning of each line of a sealed key, and the salt of the derivations.
const KEY_FORMAT: &str = "umbel-sealed-trail-key 1";

/// Number of secrets that keep opening the key, beside those of the node that has started last.
const OTHER_SECRETS_MAX: usize = 8;

/// The place of a shared trail, and the secrets that its nodes have.
#[derive(Clone)]
pub struct SharedTrail {
    /// The name, which differs between the trails of one cluster.
    pub name: String,
    /// The store.
    pub segments: Arc<dyn SharedSegments>,
    /// At least one secret. Any of them opens the key.
    pub secrets: Vec<Vec<u8>>,
}

/// One node's end of a shared trail.
pub(crate) struct SharedWriter {
    segments: Arc<dyn SharedSegments>,
    key: Ed25519KeyPair,
    /// The last checkpoint that this node has written or found.
    pub(crate) checkpoint: Checkpoint,
    /// The loss that a write has found, until the caller takes it.
    pub(crate) loss: Option<Loss>,
    /// The segment whose insertion has failed, and may have taken effect.
    in_doubt: Option<Signed>,
}

/// A checkpoint that a node has seen, and that the store no longer has.
pub(crate) struct Loss {
    pub(crate) checkpoint: Checkpoint,
    pub(crate) why: TrailError,
}

/// A segment that is ready to be stored.
struct Signed {
    count: u64,
    text: String,
    end: Checkpoint,
}

impl SharedWriter {
    /// Opens the key, finds the end of the trail, and creates both if the store has neither.
    pub(crate) async fn open(
        trail: SharedTrail,
        mut anchors: Vec<Arc<dyn Anchor>>,
        now_ms: u64,
    ) -> Result<(Self, Reader), TrailError> {
        let segments = trail.segments.clone();
        // The key is stored after the first segment, so it is read before it.
        let sealed = segments.key().await?;
        let last = segments.at(u64::MAX).await?;
        let last = last.map(|(count, text)| end_of(text.as_bytes(), count)).transpose()?;
        let seed = match (&sealed, &last) {
            (Some(_), None) => return Err(TrailError::Missing { from: 1, to: 1 }),
            (Some(sealed), Some(_)) => trail.unseal(sealed),
            (None, _) => trail
                .seeds()
                .find(|seed| last.as_ref().is_none_or(|it| it.origin == origin_of(&key_of(seed)))),
        };
        let seed = seed.ok_or_else(|| {
            TrailError::Unavailable(
                "no secret of this node opens its key; add the former secret, or archive the trail"
                    .into(),
            )
        })?;
        let key = key_of(&seed);
        let (origin, checkpoint) = (origin_of(&key), Checkpoint::sign(&key, &Chain::default()));
        anchors.push(Arc::new(LastSeen::default()));
        let reader = Reader { segments: Segments::Shared(segments.clone()), origin, anchors };
        // Other nodes move the anchors on, so they are read before the end.
        let anchored = reader.anchored().await?.iter().map(|it| it.count).max().unwrap_or(0);
        let mut writer = Self { segments, key, checkpoint, loss: None, in_doubt: None };
        writer.checkpoint = writer.next_start().await?;
        let count = writer.checkpoint.count;
        if anchored > count {
            return Err(TrailError::Missing { from: count + 1, to: anchored });
        }
        if count == 0 {
            let entry = Entry::new("create", &trail.name, "done");
            writer.write(&mut [Record { number: 1, time_ms: now_ms, entry }]).await?;
        }
        writer
            .segments
            .set_key(trail.seal(&seed) + &trail.lines_of_others(sealed.as_deref()))
            .await?;
        Ok((writer, reader))
    }

    /// Gives records their numbers, and stores them. After an error, the next call must have the same records.
    pub(crate) async fn write(&mut self, records: &mut [Record]) -> Result<(), TrailError> {
        loop {
            let is_repeated = self.in_doubt.is_some();
            let signed = match self.in_doubt.take() {
                Some(signed) => signed,
                None => {
                    let start = self.next_start().await?;
                    self.sign(&start, records)
                }
            };
            let Signed { count, text, end } = self.in_doubt.insert(signed);
            let is_stored = self.segments.insert(*count, text.clone()).await?
                || (is_repeated && self.segments.at(*count).await?.is_some_and(|it| it.1 == *text));
            let end = end.clone();
            self.in_doubt = None;
            if is_stored {
                self.checkpoint = end;
                return Ok(());
            }
        }
    }

    /// Returns the checkpoint at which the next segment begins.
    ///
    /// After a loss, the segment follows a gap, or fits no chain if another node has written over the cut. Both stay as evidence.
    async fn next_start(&mut self) -> Result<Checkpoint, TrailError> {
        let own = &self.checkpoint;
        match compare(&self.segments, own).await? {
            Comparison::Whole(end) => Ok(end),
            Comparison::Lost { why, after_gap, count } => {
                self.loss = Some(Loss { checkpoint: own.clone(), why });
                let mut chain = own.position().expect("the key has signed a position");
                chain.count = count.max(own.count);
                Ok(after_gap.unwrap_or_else(|| Checkpoint::sign(&self.key, &chain)))
            }
        }
    }

    fn sign(&self, start: &Checkpoint, records: &mut [Record]) -> Signed {
        let mut chain = start.position().expect("the key has signed a position");
        let mut text = HEADER.to_owned() + &start.line();
        for record in records {
            record.number = chain.count + 1;
            let line = record.line();
            chain.add(line.as_bytes());
            text += &line;
        }
        let end = Checkpoint::sign(&self.key, &chain);
        Signed { count: start.count, text: text + &end.line(), end }
    }
}

/// Returns the checkpoint at the end of a segment, if the origin has signed all of it.
pub(crate) fn check(bytes: &[u8], count: u64, origin: &str) -> Result<Checkpoint, TrailError> {
    let end = end_of(bytes, count)?;
    let record = end.count;
    Some(end)
        .filter(|it| it.origin == origin && it.is_signed())
        .ok_or(TrailError::Forged { record })
}

fn end_of(bytes: &[u8], count: u64) -> Result<Checkpoint, TrailError> {
    let mut batches = Batches::new(bytes, count)?;
    match batches.advance()? {
        Some(lines) if !lines.is_empty() && batches.rest.is_empty() => Ok(batches.checkpoint),
        _ => Err(TrailError::Damaged { record: count.saturating_add(1) }),
    }
}

impl SharedTrail {
    /// Returns the keys that a new trail can have. They follow from the secrets, so that an anchor knows a removed trail.
    fn seeds(&self) -> impl Iterator<Item = [u8; 32]> {
        self.secrets.iter().map(|secret| self.derive(secret, "sign"))
    }

    /// Returns a line for each secret, so that the key outlasts a change of them.
    fn seal(&self, seed: &[u8; 32]) -> String {
        let line = |secret: &Vec<u8>| {
            let (nonce, mut data) = (digest::random::<NONCE_LEN>(), seed.to_vec());
            let bytes = hex::decode(&nonce).expect("the nonce is hexadecimal");
            let unique = Nonce::try_assume_unique_for_key(&bytes).expect("it has that length");
            let sealed =
                self.cipher(secret).seal_in_place_append_tag(unique, Aad::empty(), &mut data);
            sealed.expect("32 bytes can be sealed");
            format!("{KEY_FORMAT} {nonce}{}\n", hex::encode(data))
        };
        self.secrets.iter().map(line).collect()
    }

    /// Returns the newest lines of a sealed key that only other secrets open. Replicas with those may start next.
    fn lines_of_others(&self, text: Option<&str>) -> String {
        let others = text.unwrap_or_default().lines().filter(|it| self.unseal(it).is_none());
        others.take(OTHER_SECRETS_MAX).flat_map(|line| [line, "\n"]).collect()
    }

    fn unseal(&self, text: &str) -> Option<[u8; 32]> {
        let open = |line: &str, secret: &[u8]| {
            let mut bytes = hex::decode(line.strip_prefix(KEY_FORMAT)?.trim()).ok()?;
            let (nonce, data) = bytes.split_at_mut_checked(NONCE_LEN)?;
            let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
            let seed = self.cipher(secret).open_in_place(nonce, Aad::empty(), data).ok()?;
            (&*seed).try_into().ok()
        };
        text.lines().find_map(|line| self.secrets.iter().find_map(|secret| open(line, secret)))
    }

    fn cipher(&self, secret: &[u8]) -> LessSafeKey {
        let key = UnboundKey::new(&AES_256_GCM, &self.derive(secret, "seal"));
        LessSafeKey::new(key.expect("any 32 bytes are a key"))
    }

    fn derive(&self, secret: &[u8], purpose: &str) -> [u8; 32] {
        let root = Salt::new(HKDF_SHA256, KEY_FORMAT.as_bytes()).extract(secret);
        let (info, mut bytes) = ([purpose.as_bytes(), b" ", self.name.as_bytes()], [0; 32]);
        let derived = root.expand(&info, HKDF_SHA256).and_then(|it| it.fill(&mut bytes));
        derived.expect("HKDF yields one block");
        bytes
    }
}

fn key_of(seed: &[u8; 32]) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(seed).expect("any 32 bytes are a seed")
}

fn origin_of(key: &Ed25519KeyPair) -> String {
    hex::encode(key.public_key())
}

/// An anchor in the memory of a node. It shows a cut for as long as the node runs.
#[derive(Default)]
struct LastSeen(Mutex<Option<Checkpoint>>);

impl Anchor for LastSeen {
    fn keep(
        &self,
        checkpoint: Checkpoint,
        earlier: Vec<Checkpoint>,
    ) -> BoxFuture<'_, Result<(), TrailError>> {
        let mut last = self.0.lock();
        if last.as_ref().is_none_or(|it| earlier.contains(it)) {
            *last = Some(checkpoint);
        }
        Box::pin(async { Ok(()) })
    }

    fn last(&self, _: String) -> BoxFuture<'_, Result<Vec<Checkpoint>, TrailError>> {
        Box::pin(async { Ok(Vec::from_iter(self.0.lock().clone())) })
    }
}
