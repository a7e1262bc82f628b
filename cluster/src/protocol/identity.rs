//! The identity of a node: the names in its certificate, and its incarnation.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// Maximum length of the name of a cluster or a node, in bytes. It is the limit of a DNS label (RFC
/// 1035, section 2.3.4), so every name can also be a host name.
pub const NAME_BYTES_MAX: usize = 63;

/// The identity of a node in its certificate: `umbel://<cluster>/<node>`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Identity {
    /// The cluster for which the certificate is valid.
    pub cluster: ClusterName,
    /// The node's name, unique within its cluster.
    pub node: NodeName,
}

impl Identity {
    /// Creates the identity of `node` in `cluster`.
    #[must_use]
    pub fn new(cluster: ClusterName, node: NodeName) -> Self {
        Self { cluster, node }
    }

    /// Returns the URI for the subject alternative name of a certificate.
    #[must_use]
    pub fn to_uri(&self) -> String {
        format!("umbel://{}/{}", self.cluster, self.node)
    }

    /// Parses `umbel://<cluster>/<node>`.
    ///
    /// # Errors
    /// [`IdentityError`] if the text is not such a URI, or one of its names is invalid.
    pub fn from_uri(uri: &str) -> Result<Self, IdentityError> {
        let names = uri.strip_prefix("umbel://").and_then(|rest| rest.split_once('/'));
        let Some((cluster, node)) = names else {
            return Err(IdentityError::NotAnUmbelUri(uri.chars().take(256).collect()));
        };
        Ok(Self { cluster: cluster.parse()?, node: node.parse()? })
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.cluster, self.node)
    }
}

/// The error for a text that is not a valid name or identity.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
pub enum IdentityError {
    /// The name is empty or longer than 63 bytes.
    #[error("a name has 1 to {NAME_BYTES_MAX} characters, this one has {0}")]
    Length(usize),
    /// The name contains other characters than lowercase letters, digits and inner hyphens.
    #[error("the name {0:?} may contain only a-z, 0-9 and, between those, '-'")]
    Character(String),
    /// The URI has another scheme, or a part is missing.
    #[error("{0:?} is not of the form umbel://<cluster>/<node>")]
    NotAnUmbelUri(String),
}

fn checked(name: &str) -> Result<String, IdentityError> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        return Err(IdentityError::Length(name.len()));
    }
    let allowed = name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
    if !allowed || name.starts_with('-') || name.ends_with('-') {
        return Err(IdentityError::Character(name.to_owned()));
    }
    Ok(name.to_owned())
}

macro_rules! name_type {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name(std::sync::Arc<str>);

        impl $name {
            /// Creates a name from text.
            ///
            /// # Errors
            /// [`IdentityError`] if the text is empty, too long, or contains anything but `a-z`,
            /// `0-9` and inner `-`.
            pub fn new(name: impl AsRef<str>) -> Result<Self, IdentityError> {
                checked(name.as_ref()).map(|name| Self(name.into()))
            }

            /// Returns the name as text.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl FromStr for $name {
            type Err = IdentityError;

            fn from_str(name: &str) -> Result<Self, Self::Err> {
                Self::new(name)
            }
        }

        impl TryFrom<String> for $name {
            type Error = IdentityError;

            fn try_from(name: String) -> Result<Self, Self::Error> {
                Self::new(name)
            }
        }

        impl TryFrom<&str> for $name {
            type Error = IdentityError;

            fn try_from(name: &str) -> Result<Self, Self::Error> {
                Self::new(name)
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> Self {
                name.as_str().to_owned()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&*self.0, f)
            }
        }
    };
}

name_type! {
    /// The name of a cluster: 1 to 63 characters of `a-z`, `0-9` and inner `-`.
    ClusterName
}

name_type! {
    /// The name of a node, unique within its cluster: 1 to 63 characters of `a-z`, `0-9` and inner
    /// `-`.
    NodeName
}

/// The incarnation of a node: a number that grows with each start of its process. A later
/// incarnation fences all earlier ones, so other nodes refuse those.
///
/// The number is the start time in microseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Incarnation(pub u64);

/// Maximum difference between the clocks of two linked nodes. A node refuses an incarnation that
/// begins further in the future: it would fence the peer's later incarnations once its clock was
/// corrected.
pub(crate) const CLOCKS_APART_MAX: Duration = Duration::from_secs(24 * 3600);

impl Incarnation {
    /// Returns how far in the future this incarnation begins, if that is more than
    /// a day. `now` is the time since 1970 on another node's clock.
    #[must_use]
    pub fn too_far_ahead(self, now: Duration) -> Option<Duration> {
        let ahead = Duration::from_micros(self.0).saturating_sub(now);
        (ahead > CLOCKS_APART_MAX).then_some(ahead)
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A single incarnation of a node. Addresses refer to it, and fencing applies to it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId {
    /// The node's name.
    pub name: NodeName,
    /// The node's incarnation.
    pub incarnation: Incarnation,
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.name, self.incarnation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_can_be_parsed_from_its_uri() {
        let identity = Identity::new("shop".parse().unwrap(), "node-1".parse().unwrap());
        assert_eq!(identity.to_uri(), "umbel://shop/node-1");
        assert_eq!(Identity::from_uri(&identity.to_uri()), Ok(identity));
    }

    #[test]
    fn an_incarnation_more_than_a_day_ahead_is_too_far_ahead() {
        let (now, day) = (Duration::from_secs(1_800_000_000), CLOCKS_APART_MAX);
        let begun = |at: Duration| Incarnation(u64::try_from(at.as_micros()).unwrap());
        assert_eq!(begun(now + day).too_far_ahead(now), None);
        assert_eq!(begun(now + 2 * day).too_far_ahead(now), Some(2 * day));
        assert_eq!(begun(Duration::ZERO).too_far_ahead(now), None);
    }

    #[test]
    fn a_name_with_characters_that_are_special_in_a_uri_is_refused() {
        for name in ["", "-a", "a-", "A", "a/b", "a b", "ä", "a\0", &"a".repeat(64)] {
            assert!(NodeName::new(name).is_err(), "{name:?} was accepted");
        }
        assert!(NodeName::new("a".repeat(63)).is_ok());
    }

    #[test]
    fn a_uri_of_another_scheme_or_with_more_parts_is_refused() {
        for uri in ["", "spiffe://a/b", "umbel://a", "umbel:///b", "umbel://a/", "umbel://a/b/c"] {
            assert!(Identity::from_uri(uri).is_err(), "{uri:?} was accepted");
        }
    }
}
