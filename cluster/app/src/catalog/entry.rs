//! One name in the catalog, with its types. Its JSON is the stored format.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use umbel_actors::__private::rendezvous::place;
use umbel_actors::shapes::shape::Type;
use umbel_actors::shapes::trace;
use umbel_durable::Durable;

use super::defaults;
use super::reading::Role;
use crate::stored::StoredEvent;

/// Maximum number of types to which a program can go back without a refusal.
const KNOWN_MAX: usize = 256;

/// A kind, a projection or a subscription.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(super) name: Name,
    /// The module that has last started with it.
    pub(super) module: String,
    /// True if that module was loaded after the start, so that a start cannot miss it.
    pub(super) is_loaded_later: bool,
    /// True if the program has since started without it.
    pub(super) is_removed: bool,
    /// The newest version that has started.
    pub(super) version: Version,
    /// The digests of the types that have started, the oldest first.
    pub(super) known: Vec<String>,
    /// The state of a kind's actors that have no row, unless it is large or varies.
    pub(super) default: Option<Value>,
    pub(super) stores_default: bool,
    /// True if two calls of the kind's `Default` have had different results.
    #[serde(skip)]
    pub(super) has_varying_default: bool,
}

/// A name under which the database has data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Name {
    Kind(String),
    Projection { kind: String, name: String },
    Subscription { module: String, topic: String },
}

/// The types in which a program reads that data.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Version {
    pub(super) format: u32,
    pub(super) state: Option<Type>,
    pub(super) message: Option<Type>,
    pub(super) event: Option<Type>,
}

impl Entry {
    pub(crate) fn kind<A: Durable>() -> Self {
        let version = Version {
            format: A::FORMAT,
            state: Some(trace::json::<A>()),
            message: Some(trace::json::<A::Message>()),
            event: A::__EVENT.map(|it| (it.trace)()),
        };
        let entry = Self::new(Name::Kind(A::KIND.to_owned()), version);
        let first = defaults::of::<A>();
        let has_varying_default = first != defaults::of::<A>();
        let default = first.filter(|_| !has_varying_default);
        Self { default, stores_default: A::STORES_DEFAULT, has_varying_default, ..entry }
    }

    pub(crate) fn projection(kind: &str, name: &str) -> Self {
        let name = Name::Projection { kind: kind.to_owned(), name: name.to_owned() };
        Self::new(name, Version::default())
    }

    pub(crate) fn subscription<E: StoredEvent>(module: &str) -> Self {
        let name = Name::Subscription { module: module.to_owned(), topic: E::TOPIC.to_owned() };
        Self::new(name, Version { event: Some(trace::json::<E>()), ..Version::default() })
    }

    fn new(name: Name, version: Version) -> Self {
        Self {
            name,
            module: String::new(),
            is_loaded_later: false,
            is_removed: false,
            known: [Role::State, Role::Message, Role::Event].map(|it| version.digest(it)).into(),
            version,
            default: None,
            stores_default: false,
            has_varying_default: false,
        }
    }

    /// Returns the value for `accept_change`. It is the same on all databases.
    pub(super) fn change(&self) -> String {
        let (Name::Kind(name)
        | Name::Projection { name, .. }
        | Name::Subscription { module: name, .. }) = &self.name;
        format!("{name}:{}", &digest(&(&self.name, &self.known))[..8])
    }

    /// Returns whether the version of `declared` has started before.
    fn knows(&self, declared: &Self) -> bool {
        declared.known.iter().all(|it| self.known.contains(it))
    }

    /// Returns this stored entry as it is after a start of `declared`.
    pub(super) fn after(&self, declared: &Self) -> Self {
        let mut next =
            Self { known: self.known.clone(), has_varying_default: false, ..declared.clone() };
        if self.knows(declared) {
            next.version = self.version.clone();
        } else {
            next.known.retain(|it| !declared.known.contains(it));
            next.known.extend(declared.known.iter().cloned());
            next.known.drain(..next.known.len().saturating_sub(KNOWN_MAX));
        }
        next
    }
}

impl Name {
    pub(super) fn is_kind(&self) -> bool {
        matches!(self, Self::Kind(_))
    }
}

impl Version {
    /// Returns the digest of one of its types.
    pub(super) fn digest(&self, role: Role) -> String {
        match role {
            Role::State => digest(&("state", self.format, &self.state)),
            Role::Message => digest(&("message", &self.message)),
            Role::Event | Role::Delivery => digest(&("event", &self.event)),
        }
    }
}

fn digest(value: &impl Serialize) -> String {
    let json = serde_json::to_vec(value).expect("names and shapes have only texts as keys");
    format!("{:016x}", place(&json))
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kind(kind) => write!(f, "the kind `{kind}`"),
            Self::Projection { kind, name } => write!(f, "the projection `{name}` of `{kind}`"),
            Self::Subscription { module, topic } => {
                write!(f, "the subscription of module `{module}` to `{topic}`")
            }
        }
    }
}
