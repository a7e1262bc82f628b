//! The load of an actor.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The number of messages in an actor's mailbox, rounded to powers of two: 0, 1, 2 to 3, 4 to 7
/// messages, and so on. Such a coarse value changes rarely, yet is precise enough to choose between
/// actors.
///
/// Every value that a peer may send is valid. Values above 64 are greater than all real loads.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Load(u8);

impl Load {
    /// Returns the load of an actor with this number of messages in its mailbox.
    ///
    /// ```
    /// use umbel::cluster::Load;
    ///
    /// assert_eq!(Load::of(5), Load::of(7));
    /// assert!(Load::of(7) < Load::of(8));
    /// ```
    #[must_use]
    pub fn of(messages: u64) -> Self {
        let bits = u64::BITS - messages.leading_zeros();
        Self(u8::try_from(bits).expect("the number of bits is at most 64"))
    }

    /// Returns the smallest number of messages with this load.
    #[must_use]
    pub fn messages_least(self) -> u64 {
        match self.0 {
            0 => 0,
            bits => 1_u64.checked_shl(u32::from(bits) - 1).unwrap_or(u64::MAX),
        }
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+", self.messages_least())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_is_rounded_to_powers_of_two_and_grows_with_the_mailbox() {
        let loads = [0, 1, 2, 3, 4, 7, 8, 1023, 1024, u64::MAX].map(Load::of);
        assert!(loads.is_sorted());
        assert_eq!(loads.map(Load::messages_least), [0, 1, 2, 2, 4, 4, 8, 512, 1024, 1 << 63]);
        assert_eq!(Load(255).messages_least(), u64::MAX);
    }
}
