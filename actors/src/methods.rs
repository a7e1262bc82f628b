//! Methods as messages: the types and traits behind `#[umbel::actor]`.
//!
//! A program meets few of them. The methods of a handle return a [`Call`], which fails with an
//! [`Error`]. The attribute implements the traits, and a program could do so by hand:
//!
//! | trait | implemented for | purpose |
//! |---|---|---|
//! | [`Interface`] | the actor's type, or the handle of a trait | names the enum of all calls, and the handle |
//! | [`Method`] | the arguments of each method | names the answer, and makes a call |
//! | [`Dispatch`] | the interface | passes a call to its method |
//! | [`Remote`], [`RemoteMethod`] | the interface, the arguments | encode a call for other nodes |

mod call;
pub(crate) mod carrier;
mod chain;
pub(crate) mod class;
mod encoding;
pub(crate) mod error;
pub(crate) mod guess;
pub(crate) mod inspection;
mod interface;
mod invocation;
mod once;
mod positioned;
mod receiver;
mod responder;
mod returns;
pub(crate) mod route;
mod routed_ask;
pub(crate) mod signatures;
mod target;
mod timers;
pub(crate) mod watch;
pub(crate) mod watchers;

pub use serde;

pub use self::call::{Call, CallFuture};
pub use self::chain::ErrorChain;
pub use self::class::{Classify, ErrorClass};
pub use self::encoding::{
    Encoding, Remote, RemoteMethod, RemoteReturns, Signatures, encoded_default, is_default,
};
pub use self::error::{DurableError, Error, Never, ServiceError};
pub use self::interface::{Declares, Dispatch, Interface, Method};
pub use self::invocation::Invocation;
pub use self::once::{Deduplicates, Once};
pub use self::responder::Responder;
pub use self::returns::{AnswerOf, ErrOf, Fallible, HookResult, MethodError, OkOf, Returns, Value};
pub use self::route::{IntoKey, Keyed};
pub use self::signatures::assert_compatible;
pub use self::target::Target;
pub use self::timers::Timed;
pub use self::watch::Watchable;
pub use crate::message::Encodable;
