//! Calls to the methods of an [`#[umbel::actor]`](crate::actor), and their errors.
//!
//! The methods of a handle return a [`Call`], which fails with an [`Error`].
//! A test calls [`assert_compatible`] to check that old and new nodes still understand each other.
//!
//! Few programs meet the other names. The attribute implements [`Interface`], [`Method`], [`Dispatch`] and [`Remote`], and a
//! program could do so by hand.

pub use umbel_actors::methods::{
    AnswerOf, Call, CallFuture, Classify, Declares, Deduplicates, Dispatch, DurableError,
    Encodable, Encoding, ErrOf, Error, ErrorChain, ErrorClass, Fallible, HookResult, Interface,
    IntoKey, Invocation, Keyed, Method, MethodError, Never, OkOf, Once, Remote, RemoteMethod,
    RemoteReturns, Responder, Returns, ServiceError, Signatures, Target, Timed, Value, Watchable,
    assert_compatible, encoded_default, is_default, serde,
};
