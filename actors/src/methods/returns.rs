//! The return types of methods and hooks.

use std::fmt::Display;
use std::marker::PhantomData;

use ractor::ActorProcessingErr;

use super::{Interface, Method, Never};
use crate::simple::ActorResult;

/// The answer of the method `M`, as the method returns it.
pub type AnswerOf<A, M> = <<M as Method<A>>::Returns as Returns>::Answer;

/// The value of a successful call of the method `M`.
pub type OkOf<A, M> = <<M as Method<A>>::Returns as Returns>::Ok;

/// The error of the method `M`.
pub type ErrOf<A, M> = <<M as Method<A>>::Returns as Returns>::Err;

/// The kind of a method's answer: [`Value`] or [`Fallible`].
#[diagnostic::on_unimplemented(
    message = "this answer has the name of a `Result`, but it is another type",
    note = "the attribute knows a result by its name: import this type under another one"
)]
pub trait Returns: 'static {
    /// True if the answer is a `Result`.
    const CAN_FAIL: bool;

    /// The type that the method returns.
    type Answer: Send + 'static;

    /// The value of a successful call.
    type Ok: Send + 'static;

    /// The method's own error.
    type Err: Display + Send + 'static;

    /// Converts an answer to a result.
    ///
    /// # Errors
    /// Returns the method's own error.
    fn split(answer: Self::Answer) -> Result<Self::Ok, Self::Err>;

    /// Returns whether an answer is the method's error.
    fn is_error(answer: &Self::Answer) -> bool;

    /// Converts a result to an answer.
    fn join(result: Result<Self::Ok, Self::Err>) -> Self::Answer;
}

/// The answer of a method that returns `T`, and cannot fail.
#[derive(Debug)]
pub struct Value<T>(PhantomData<T>);

/// The answer of a method that returns the `Result` type `R`.
#[derive(Debug)]
pub struct Fallible<R>(PhantomData<R>);

/// The error of a method: any type that implements `Display`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the error of a method, because it does not implement `Display`",
    note = "the error of a method that was told is logged: implement `Display`, or return a `String`"
)]
pub trait MethodError: Display {}

#[diagnostic::do_not_recommend]
impl<E: Display> MethodError for E {}

/// The return type of a hook: `()`, or a `Result` whose error fails the actor.
#[diagnostic::on_unimplemented(
    message = "a hook cannot return `{Self}`",
    note = "return nothing, or an `ActorResult`; if this is no hook, give the method another name"
)]
pub trait HookResult {
    /// Converts the value.
    ///
    /// # Errors
    /// Returns the error of the hook.
    fn into_result(self) -> ActorResult;
}

impl<T: Send + 'static> Returns for Value<T> {
    const CAN_FAIL: bool = false;
    type Answer = T;
    type Ok = T;
    type Err = Never;

    #[inline]
    fn split(answer: T) -> Result<T, Never> {
        Ok(answer)
    }

    #[inline]
    fn is_error(_: &T) -> bool {
        false
    }

    fn join(Ok(answer): Result<T, Never>) -> T {
        answer
    }
}

impl<T: Send + 'static, E: MethodError + Send + 'static> Returns for Fallible<Result<T, E>> {
    const CAN_FAIL: bool = true;
    type Answer = Result<T, E>;
    type Ok = T;
    type Err = E;

    #[inline]
    fn split(answer: Result<T, E>) -> Result<T, E> {
        answer
    }

    #[inline]
    fn is_error(answer: &Result<T, E>) -> bool {
        answer.is_err()
    }

    fn join(result: Result<T, E>) -> Result<T, E> {
        result
    }
}

impl HookResult for () {
    fn into_result(self) -> ActorResult {
        Ok(())
    }
}

impl<E: Into<ActorProcessingErr>> HookResult for Result<(), E> {
    fn into_result(self) -> ActorResult {
        self.map_err(Into::into)
    }
}

/// Returns the name of the method `M` in logs.
pub(super) fn name<A: Interface, M: Method<A>>() -> &'static str {
    A::METHODS.get(M::INDEX).unwrap_or(&M::NAME)
}
