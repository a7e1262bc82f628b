//! Sealed messages: signed with the sender's Ed25519 key, and then encrypted with AES-256-GCM.
//!
//! `docs/guides/agents/sealing.md` has the threat model, and `docs/reference/stored-formats.md` the format.

use std::fmt;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Prk, Salt};
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use thiserror::Error;
use umbel_actors::{DeadLetter, DeadLetterReason};
use umbel_agents::__private::digest;
use umbel_agents::{Sealing, SealingStage};

const MARK: &str = "umbel-sealed ";
const FORMAT: &str = "umbel-sealed 1";
const SIGNATURE_BYTES: usize = 64;
const SALT_BYTES: usize = 32;

/// The keys of a node. Without a [`Sealing`] it has none, and opens nothing.
pub(crate) struct Keyring {
    /// The first one seals.
    roots: Vec<Root>,
    stage: SealingStage,
}

/// A secret, from which all keys are derived.
struct Root {
    id: String,
    key: Prk,
}

/// The use of an envelope. It is authenticated but not sent, so an envelope opens for no other use.
#[derive(Clone, Copy)]
pub(crate) enum Purpose<'a> {
    /// A request to the agent with this name.
    Order(&'a str),
    /// The answer to the envelope with this digest.
    Answer(&'a str),
    /// A publication on this topic.
    Topic(&'a str),
}

/// The content of an envelope.
#[derive(Debug, PartialEq)]
pub(crate) struct Letter {
    /// The agent that has signed it. The program signs its own requests with the empty name.
    pub(crate) from: String,
    pub(crate) body: String,
}

/// The reason why a message is refused. The name of the variant appears in the dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Error)]
pub(crate) enum Flaw {
    #[error("the message is not sealed; give each node with agents the same `Sealing`")]
    Unsealed,
    #[error("the seal has an unknown version; upgrade Umbel")]
    UnknownVersion,
    #[error("the seal is of an unknown secret; give each node with agents the same `Sealing`")]
    UnknownSecret,
    #[error("the sealed message was changed, or was meant for another receiver")]
    Tampered,
    #[error("the message is not signed by its sender")]
    WrongSender,
    #[error("the sealed message is repeated or late, or its agent has moved")]
    Stale,
}

/// Returns whether a text claims to be an envelope of any version.
pub(crate) fn is_sealed(text: &str) -> bool {
    text.starts_with(MARK)
}

impl Keyring {
    pub(crate) fn new(sealing: Option<&Sealing>) -> Self {
        let (secrets, stage) = sealing.map_or((&[][..], SealingStage::Opens), Sealing::parts);
        Self { roots: secrets.iter().map(|it| Root::new(it)).collect(), stage }
    }

    pub(crate) fn seals(&self) -> bool {
        self.stage != SealingStage::Opens
    }

    /// Checks that this node takes a message without a seal.
    pub(crate) fn admit_plain(&self) -> Result<(), Flaw> {
        let is_lenient = matches!(self.stage, SealingStage::Opens | SealingStage::Seals);
        is_lenient.then_some(()).ok_or(Flaw::Unsealed)
    }

    pub(crate) fn seal(&self, purpose: Purpose<'_>, from: &str, body: &str) -> String {
        let root = self.roots.first().expect("a node that seals or has opened has a secret");
        // A system's seeded generator could repeat a salt. A simulation replaces this source instead.
        root.seal(&digest::random::<SALT_BYTES>(), purpose, (from, &root.signer(from)), body)
    }

    pub(crate) fn open(&self, purpose: Purpose<'_>, envelope: &str) -> Result<Letter, Flaw> {
        let fields = envelope.strip_prefix(MARK).ok_or(Flaw::Unsealed)?;
        let fields = fields.strip_prefix("1 ").ok_or(Flaw::UnknownVersion)?;
        let (id, rest) = fields.split_once(' ').ok_or(Flaw::Tampered)?;
        let root = self.roots.iter().find(|it| it.id == id).ok_or(Flaw::UnknownSecret)?;
        let (salt, data) =
            rest.split_once(' ').filter(|it| it.0.len() == 2 * SALT_BYTES).ok_or(Flaw::Tampered)?;
        let mut data = BASE64_STANDARD.decode(data).map_err(|_| Flaw::Tampered)?;
        let (context, (cipher, nonce)) = (root.context(salt, purpose), root.cipher(salt));
        let plain = cipher.open_in_place(nonce, Aad::from(&context), &mut data);
        let plain = plain.map_err(|_| Flaw::Tampered)?;
        let (signature, text) = plain.split_at_checked(SIGNATURE_BYTES).ok_or(Flaw::Tampered)?;
        let text = str::from_utf8(text).map_err(|_| Flaw::Tampered)?;
        let (from, body) = text.split_once('\n').ok_or(Flaw::Tampered)?;
        UnparsedPublicKey::new(&ED25519, root.signer(from).public_key())
            .verify(format!("{context}\n{text}").as_bytes(), signature)
            .map_err(|_| Flaw::WrongSender)?;
        Ok(Letter { from: from.into(), body: body.into() })
    }
}

impl Root {
    fn new(secret: &[u8]) -> Self {
        let key = Salt::new(HKDF_SHA256, FORMAT.as_bytes()).extract(secret);
        let mut root = Self { id: String::new(), key };
        root.id = root.derive("id", "")[..4].iter().map(|it| format!("{it:02x}")).collect();
        root
    }

    fn derive(&self, label: &str, name: &str) -> [u8; 32] {
        let (info, mut bytes) = ([label.as_bytes(), b" ", name.as_bytes()], [0; 32]);
        let derived = self.key.expand(&info, HKDF_SHA256).and_then(|it| it.fill(&mut bytes));
        derived.expect("HKDF yields one block");
        bytes
    }

    fn signer(&self, agent: &str) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&self.derive("agent", agent))
            .expect("any 32 bytes are a seed")
    }

    /// Returns the key of one message. No key is used twice, so the nonce is constant.
    fn cipher(&self, salt: &str) -> (LessSafeKey, Nonce) {
        let key = UnboundKey::new(&AES_256_GCM, &self.derive("message", salt));
        let key = key.expect("any 32 bytes are a key");
        (LessSafeKey::new(key), Nonce::assume_unique_for_key([0; 12]))
    }

    /// Returns the text to which both the signature and the encryption are bound.
    fn context(&self, salt: &str, purpose: Purpose<'_>) -> String {
        format!("{FORMAT} {} {salt} {purpose}", self.id)
    }

    fn seal(
        &self,
        salt: &str,
        purpose: Purpose<'_>,
        (from, signer): (&str, &Ed25519KeyPair),
        body: &str,
    ) -> String {
        let (context, (cipher, nonce)) = (self.context(salt, purpose), self.cipher(salt));
        let signed = format!("{context}\n{from}\n{body}").into_bytes();
        let mut data = [signer.sign(&signed).as_ref(), &signed[context.len() + 1..]].concat();
        let sealed = cipher.seal_in_place_append_tag(nonce, Aad::from(&context), &mut data);
        sealed.expect("a message is smaller than 64 GiB");
        format!("{FORMAT} {} {salt} {}", self.id, BASE64_STANDARD.encode(data))
    }
}

impl Flaw {
    pub(crate) const ALL: [Self; 6] = [
        Self::Unsealed,
        Self::UnknownVersion,
        Self::UnknownSecret,
        Self::Tampered,
        Self::WrongSender,
        Self::Stale,
    ];

    /// Returns the report of a refused message to a kind or a topic.
    pub(crate) fn dead_letter(self, to: &str) -> DeadLetter {
        DeadLetter::new(format!("agents/{to}"), format!("{self:?}"), 1, DeadLetterReason::Denied)
    }
}

impl fmt::Display for Purpose<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Order(agent) => write!(f, "order {agent}"),
            Self::Answer(digest) => write!(f, "answer {digest}"),
            Self::Topic(topic) => write!(f, "topic {topic}"),
        }
    }
}

#[cfg(test)]
mod tests;
