//! The terms on which a session offers a kind, and their stored form.
//!
//! A [revocable](Offer::is_revocable) offer has a prefix in the name of its message, which nodes do not compare.

use serde::{Deserialize, Serialize};

use crate::grants::signature::Signature;

/// The beginning of the message's name in the stored form of a revocable offer.
const REVOCABLE: &str = "$umbel/revocable/";

/// The terms on which a session offers a kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Signature", into = "Signature")]
pub(crate) struct Offer {
    /// The types of the kind.
    pub(crate) signature: Signature,
    /// True if the node's shards may move before its lease has ended, because a database fences them.
    pub(crate) is_revocable: bool,
}

impl From<Offer> for Signature {
    /// Returns the form in which commands and snapshots store an offer.
    fn from(Offer { signature, is_revocable }: Offer) -> Self {
        let message = if is_revocable {
            format!("{REVOCABLE}{}", signature.message)
        } else {
            // The name of a user's message must not make its entities run without a lease.
            signature.message.trim_start_matches(REVOCABLE).to_owned()
        };
        Self { message, ..signature }
    }
}

impl From<Signature> for Offer {
    /// Reads the stored form of an offer.
    fn from(stored: Signature) -> Self {
        match stored.message.strip_prefix(REVOCABLE).map(str::to_owned) {
            Some(message) => {
                Self { signature: Signature { message, ..stored }, is_revocable: true }
            }
            None => Self { signature: stored, is_revocable: false },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grants::tests::signature;

    #[test]
    fn the_stored_form_of_an_offer_never_changes() {
        for (is_revocable, message) in [(false, "Pay"), (true, "$umbel/revocable/Pay")] {
            let offer = Offer { signature: signature("u64"), is_revocable };
            let stored = Signature { message: message.to_owned(), ..signature("u64") };
            assert_eq!(Signature::from(offer.clone()), stored);
            assert_eq!(Offer::from(stored), offer);
        }
    }

    #[test]
    fn the_name_of_a_message_does_not_make_an_offer_revocable() {
        let signature = Signature { message: REVOCABLE.repeat(2), ..signature("") };
        let stored = Signature::from(Offer { signature, is_revocable: false });
        assert!(!Offer::from(stored).is_revocable);
    }
}
