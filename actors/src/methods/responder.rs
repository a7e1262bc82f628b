//! The way back from a method to its caller.

use std::fmt::{self, Display};

use parking_lot::Mutex;

use super::returns::{AnswerOf, ErrOf, OkOf, name};
use super::watchers::{Access, Signal};
use super::{Interface, Method, Returns};
use crate::live::FeedError;
use crate::message::ask::reply::Reply;
use crate::wire::Unanswered;

/// The way back from the method `M` to its caller, if that waits for the answer.
pub struct Responder<A: Interface, M: Method<A>>(pub(super) Caller<M::Returns>);

pub(super) enum Caller<R: Returns> {
    Told,
    Asked(Reply<R::Answer>),
    /// Boxed to keep all other calls small.
    Other(Box<OtherVersion<R::Ok, R::Err>>),
    Watching(Box<Evaluation<R>>),
}

/// The replies of an ask that a watch has made.
pub(super) struct Evaluation<R: Returns> {
    pub(super) watcher: Watcher<R>,
    pub(super) signal: Mutex<Option<Signal>>,
}

/// The reply for the answer of an evaluation.
pub(super) enum Watcher<R: Returns> {
    Same(Reply<R::Answer>),
    Other(OtherVersion<R::Ok, R::Err>),
}

/// A caller whose version of the method differs from ours in whether it returns a `Result`.
pub(super) enum OtherVersion<T, E> {
    Value(Reply<T>),
    Fallible(Reply<Result<T, E>>),
}

impl<A: Interface, M: Method<A>> Responder<A, M> {
    /// Answers the caller. If none waits, logs the error of the method as a warning.
    #[inline]
    pub fn send(self, answer: AnswerOf<A, M>) {
        match self.0 {
            Caller::Asked(reply) if !(M::Returns::is_error(&answer) && reply.is_cancelled()) => {
                reply.send(answer);
            }
            Caller::Told | Caller::Asked(_) => {
                if let Some(why) = M::error_in(answer) {
                    warn(name::<A, M>(), &why);
                }
            }
            Caller::Other(caller) => caller.send(M::Returns::split(answer)),
            Caller::Watching(evaluation) => match evaluation.into_watcher() {
                Watcher::Same(reply) => reply.send(answer),
                Watcher::Other(watcher) => watcher.send(M::Returns::split(answer)),
            },
        }
    }

    /// Returns the meaning of the call for watches, if its method only reads.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn __access(&self) -> Access<'_> {
        match &self.0 {
            Caller::Watching(evaluation) => Access::Evaluates(&evaluation.signal),
            _ => Access::Reads,
        }
    }

    /// Returns whether the method was told, so that no caller waits for its answer.
    #[must_use]
    pub fn is_told(&self) -> bool {
        matches!(self.0, Caller::Told)
    }

    /// Returns the caller, if it has asked.
    #[doc(hidden)]
    #[must_use]
    pub fn __caller(&self) -> Option<crate::mailbox::caller::Caller> {
        match &self.0 {
            Caller::Asked(reply) => reply.caller(),
            Caller::Told | Caller::Other(_) | Caller::Watching(_) => None,
        }
    }

    /// Answers the caller with the method's value or error.
    pub fn send_result(self, result: Result<OkOf<A, M>, ErrOf<A, M>>) {
        self.send(M::Returns::join(result));
    }

    /// Returns the reply, for a method that [answers by itself](Method::TAKES_REPLY). If the method was
    /// told, the reply discards the answer.
    #[must_use]
    pub fn into_reply(self) -> Reply<AnswerOf<A, M>> {
        match self.0 {
            Caller::Asked(reply) => reply,
            Caller::Watching(evaluation) => match evaluation.into_watcher() {
                Watcher::Same(reply) => reply,
                Watcher::Other(_) => Reply::unheard(),
            },
            Caller::Told | Caller::Other(_) => Reply::unheard(),
        }
    }

    /// Logs an error of the method that no caller gets.
    #[inline]
    pub fn log(result: Result<(), impl Display>) {
        if let Err(why) = result {
            warn(name::<A, M>(), &why);
        }
    }
}

impl<R: Returns> Evaluation<R> {
    pub(super) fn new(watcher: Watcher<R>, signal: Signal) -> Box<Self> {
        Box::new(Self { watcher, signal: Mutex::new(Some(signal)) })
    }

    /// Returns the reply. Ends the watch if no host has taken its signal.
    #[cold]
    fn into_watcher(self) -> Watcher<R> {
        if let Some(signal) = self.signal.into_inner() {
            signal.send(Err(FeedError::Failed("this kind of actor cannot be watched".into())));
        }
        self.watcher
    }
}

impl<T, E: Display> OtherVersion<T, E> {
    #[cold]
    fn send(self, result: Result<T, E>) {
        match (self, result) {
            (Self::Fallible(reply), result) => reply.send(result),
            (Self::Value(reply), Ok(value)) => reply.send(value),
            (Self::Value(reply), Err(why)) => reply.refuse(Unanswered::Unencodable(format!(
                "the caller's version of the method cannot fail, but this one has failed: {why}"
            ))),
        }
    }
}

#[cold]
fn warn(method: &str, why: &dyn Display) {
    tracing::warn!(target: "umbel", method, %why, "a method has failed, and no caller gets its error");
}

impl<A: Interface, M: Method<A>> fmt::Debug for Responder<A, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Responder").field(&name::<A, M>()).finish()
    }
}
