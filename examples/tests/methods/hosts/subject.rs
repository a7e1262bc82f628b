//! The actor under test, with the same methods on every host.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::sleep;
use umbel::ActorResult;
use umbel::methods::{Classify, Error, ErrorClass};

/// A handle to the subject. That of a durable actor has a type of its own.
#[derive(Clone)]
pub(super) enum Handle {
    Volatile(VolatileRef),
    Stored(StoredRef),
}

/// Evaluates the same expression for either type of handle.
macro_rules! on {
    ($handle:expr, $it:ident => $call:expr) => {
        match &$handle {
            Handle::Volatile($it) => $call,
            Handle::Stored($it) => $call,
        }
    };
}
pub(super) use on;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
pub(super) enum Tagged {
    Dot { x: u32 },
    Row { seats: BTreeMap<u32, bool> },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", content = "content")]
pub(super) enum Adjacent {
    Ip(std::net::IpAddr),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Untagged {
    Number(u32),
    Text(String),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Flattened {
    #[serde(flatten)]
    pub(super) rest: BTreeMap<String, u32>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Sparse {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) colour: Option<String>,
}

/// By position, serde reads `Paid` as `Refunded`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Status {
    #[serde(skip)]
    _Draft,
    Paid,
    Refunded,
}

/// A value in one of the forms that need the names of fields in their encoding.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Form {
    Value(Value),
    Status(Status),
    Tagged(Tagged),
    Adjacent(Adjacent),
    Untagged(Untagged),
    Flattened(Flattened),
    Sparse(Sparse),
    Optional(Option<Value>),
    Grid(BTreeMap<(u8, u8), Value>),
    /// The control, which needs no names.
    Plain(BTreeMap<String, Option<(i64, char)>>),
}

/// An error with a cause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Declined(pub(super) Option<Box<Declined>>, pub(super) String);

impl fmt::Display for Declined {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.1)
    }
}

impl std::error::Error for Declined {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.as_deref().map(|it| it as _)
    }
}

pub(super) fn declined() -> Declined {
    Declined(Some(Box::new(Declined(None, "the card has expired".into()))), "cannot pay".into())
}

/// An error that states its class.
#[derive(Clone, Debug, Serialize, Deserialize, thiserror::Error)]
#[error("the bank has not answered")]
pub(super) struct Silence;

impl Classify for Silence {
    fn class(&self) -> ErrorClass {
        ErrorClass::Unknown
    }
}

type Payment = Result<(), Declined>;

macro_rules! subject {
    ($name:ident, $($option:tt)*) => {
        #[derive(Default, Serialize, Deserialize)]
        pub(super) struct $name {
            count: u32,
        }

        #[umbel::actor($($option)*)]
        impl $name {
            pub fn count(&self) -> u32 {
                self.count
            }

            /// Counts one after some work.
            pub async fn add(&mut self, work: Duration) {
                sleep(work).await;
                self.count += 1;
            }

            /// Counts one, unless a call has overtaken another.
            pub fn step(&mut self, number: u32, _ballast: String) {
                self.count += u32::from(number == self.count);
            }

            /// Counts one if the importer has got its acknowledgement.
            pub async fn insert(&mut self, row: String) {
                self.count += u32::from(super::cycles::acknowledge(row).await);
            }

            pub async fn pause(&self, time: Duration) {
                sleep(time).await;
            }

            /// Returns the sum after some work.
            pub async fn plus(&self, more: u32, work: Duration) -> u32 {
                sleep(work).await;
                self.count + more
            }

            pub fn divide(&self, by: u32) -> u32 {
                self.count / by
            }

            pub fn crash(&self) {
                panic!("crashed");
            }

            pub fn pay(&mut self) -> Result<(), Declined> {
                self.pay_by_alias()
            }

            pub fn pay_by_anyhow(&mut self) -> anyhow::Result<()> {
                Ok(self.pay()?)
            }

            pub async fn pay_by_box(&mut self) -> ActorResult {
                Ok(self.pay()?)
            }

            pub fn pay_by_handle(&mut self) -> Result<(), Error<anyhow::Error>> {
                self.pay_by_anyhow().map_err(Error::Failed)
            }

            pub fn pay_by_alias(&mut self) -> Payment {
                self.count += 1;
                Err(declined())
            }

            pub fn pay_in_doubt(&self) -> Result<(), Silence> {
                Err(Silence)
            }

            pub fn echo(&self, form: Form) -> Form {
                form
            }
        }
    };
}

subject!(Volatile, entity(key = u8), service);
subject!(Stored, durable);
