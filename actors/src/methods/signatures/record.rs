//! The signatures of an interface, in one version or in all versions so far.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::shape::{Type, word};
use super::trace;
use crate::methods::{Remote, RemoteMethod, Returns, Signatures};

/// The methods of an interface. All names are [words](word).
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The name of the interface.
    pub interface: String,
    /// The methods by their names.
    pub methods: BTreeMap<String, Signature>,
}

/// One method.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Signature {
    pub(super) is_removed: bool,
    /// The ways in which its versions answer.
    pub(super) manners: BTreeSet<Manner>,
    /// The arguments, the answer and the error.
    pub values: BTreeMap<Role, Value>,
}

/// The way in which a method answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Manner {
    pub(super) can_fail: bool,
    pub(super) takes_reply: bool,
}

/// The part that a value plays in a call.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// An argument, with its name.
    Argument(String),
    /// The answer.
    Answer,
    /// The error.
    Error,
}

/// An argument, an answer or an error.
#[derive(Clone, Debug, PartialEq)]
pub struct Value {
    /// The type of the value.
    pub of: Type,
    /// The encoding of the default in hexadecimal, if the argument has `#[default]`.
    pub default: Option<String>,
    /// Whether only earlier versions have the value.
    pub is_removed: bool,
}

impl Record {
    /// Returns the record of this version of `A`.
    pub fn of<A: Remote>() -> Self {
        let mut record = Self { interface: word(A::NAME), methods: BTreeMap::new() };
        A::describe(&mut record);
        record
    }
}

impl<A: Remote> Signatures<A> for Record {
    fn method<M: RemoteMethod<A>>(&mut self) {
        let value = |of, default| Value { of, default, is_removed: false };
        let (mut values, defaults) = (BTreeMap::new(), M::defaults());
        for (names, of) in trace::fields::<M>() {
            let default = defaults.iter().find(|(name, _)| names.contains(name));
            let default =
                default.map(|(_, bytes)| bytes.iter().map(|it| format!("{it:02x}")).collect());
            // A caller sends only one of the names, and serde does not reveal which. So all of them count.
            let name = names.into_iter().map(word).collect::<Vec<_>>().join("|");
            values.insert(Role::Argument(name), value(of, default));
        }
        values.insert(Role::Answer, value(trace::value::<<M::Returns as Returns>::Ok>(), None));
        let manner = Manner { can_fail: M::Returns::CAN_FAIL, takes_reply: M::TAKES_REPLY };
        if manner.can_fail {
            values.insert(Role::Error, value(trace::value::<<M::Returns as Returns>::Err>(), None));
        }
        let signature = Signature { is_removed: false, manners: [manner].into(), values };
        self.methods.insert(word(M::NAME), signature);
    }
}

impl Manner {
    pub(super) const ALL: [Self; 4] = [
        Self { can_fail: false, takes_reply: false },
        Self { can_fail: true, takes_reply: false },
        Self { can_fail: false, takes_reply: true },
        Self { can_fail: true, takes_reply: true },
    ];

    /// Returns whether versions with these manners can ask each other. Umbel converts a returned answer
    /// for its caller, but not one that the method sends by its `Reply`.
    pub(super) fn fits(self, other: Self) -> bool {
        self.can_fail == other.can_fail || !(self.takes_reply || other.takes_reply)
    }
}

impl fmt::Display for Manner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.takes_reply { "late-" } else { "" })?;
        f.write_str(if self.can_fail { "result" } else { "value" })
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Argument(name) => write!(f, "argument {name}"),
            Self::Answer => f.write_str("answer"),
            Self::Error => f.write_str("error"),
        }
    }
}
