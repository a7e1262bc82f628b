//! The encoding of calls for other nodes.
//!
//! A call has four parts: the method's name, a map from the names of the arguments to their values, the
//! kind of answer that the caller expects, and its reply. A node stops reading at the first name that it
//! does not know, and refuses the call before it reaches a mailbox. So no value needs a length.

mod by_name;

use std::fmt;
use std::marker::PhantomData;

use serde::de::{DeserializeOwned, Error as _, SeqAccess, Visitor};
use serde::ser::{Error as _, SerializeTuple};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use self::by_name::ByName;
use super::responder::{Caller, Evaluation, OtherVersion, Watcher};
use super::returns::name;
use super::watchers::Signal;
use super::{Fallible, Interface, Invocation, Method, MethodError, Responder, Returns, Value};
use crate::codec;
use crate::message::ask::reply::DecodedAsks;
use crate::message::{Codec, Encodable, name_of};

const PARTS: usize = 4;

/// Maximum length of an encoded default.
const DEFAULT_BYTES_MAX: usize = 1 << 20;

/// The kinds of answer that a caller expects: none, a value, or a `Result`.
const TOLD: u8 = 0;
const VALUE: u8 = 1;
const FALLIBLE: u8 = 2;

/// Added to the kind for the evaluation of a watch. Its last part is a pair of the reply and the signal.
const WATCHED: u8 = 16;

const OTHER_KIND: &str = "the caller expects another kind of answer";

const NOT_WATCHABLE: &str = "this version of the method cannot be watched";

/// The encoding of an interface's calls: [`Encoding::LOCAL`] or [`Encoding::REMOTE`].
pub struct Encoding<A: Interface>(pub(super) Option<Codec<Invocation<A>>>);

/// An interface whose methods other nodes can call.
#[diagnostic::on_unimplemented(
    message = "other nodes cannot call the methods of `{Self}`",
    note = "write `#[umbel::actor(remote)]`"
)]
pub trait Remote: Interface {
    /// Encodes a call by [`RemoteMethod::write`]. Returns `None` if its method is local.
    fn write<S: Serializer>(call: &Self::Calls, to: S) -> Option<Result<S::Ok, S::Error>>;

    /// Decodes a call by [`RemoteMethod::read`]. Returns `None` if no method has this name.
    fn read<'de, S: SeqAccess<'de>>(
        method: &[u8],
        rest: S,
    ) -> Option<Result<Self::Calls, S::Error>>;

    /// Shows each method that crosses nodes to `signatures`.
    fn describe(signatures: &mut impl Signatures<Self>);
}

/// A reader of the methods of `A`.
pub trait Signatures<A: Interface> {
    /// Reads one method.
    fn method<M: RemoteMethod<A>>(&mut self);
}

/// The arguments of a method that other nodes can call. serde must see them as a struct with named
/// fields, which denies unknown ones.
pub trait RemoteMethod<A: Interface>:
    Method<A, Returns: RemoteReturns> + Serialize + DeserializeOwned
{
    /// Returns the arguments that a caller leaves out while they have their default, each with its
    /// [`encoded_default`].
    #[must_use]
    fn defaults() -> Vec<(&'static str, Vec<u8>)> {
        Vec::new()
    }

    /// Encodes a call.
    ///
    /// # Errors
    /// Returns the error of the serializer.
    #[inline]
    fn write<S: Serializer>(
        &self,
        responder: &Responder<A, Self>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        let mut parts = to.serialize_tuple(PARTS)?;
        parts.serialize_element(Self::NAME)?;
        parts.serialize_element(&ByName(self))?;
        match &responder.0 {
            Caller::Told => end(parts, TOLD, &()),
            Caller::Asked(reply) => end(parts, kind::<Self::Returns>(), reply),
            Caller::Other(caller) => match &**caller {
                OtherVersion::Value(reply) => end(parts, VALUE, reply),
                OtherVersion::Fallible(reply) => end(parts, FALLIBLE, reply),
            },
            Caller::Watching(_) if const { !Self::ONLY_READS } => {
                Err(S::Error::custom(NOT_WATCHABLE))
            }
            Caller::Watching(it) => {
                let signal = it.signal.lock();
                let signal = signal.as_ref();
                match &it.watcher {
                    Watcher::Same(reply) => {
                        end_watched(parts, kind::<Self::Returns>(), reply, signal)
                    }
                    Watcher::Other(OtherVersion::Value(reply)) => {
                        end_watched(parts, VALUE, reply, signal)
                    }
                    Watcher::Other(OtherVersion::Fallible(reply)) => {
                        end_watched(parts, FALLIBLE, reply, signal)
                    }
                }
            }
        }
    }

    /// Decodes the parts of a call after its name.
    ///
    /// # Errors
    /// Returns an error if the arguments are not those of this method.
    #[inline]
    fn read<'de, S: SeqAccess<'de>>(mut rest: S) -> Result<A::Calls, S::Error> {
        let refusal =
            |why: &dyn fmt::Display| S::Error::custom(format_args!("{}: {why}", name::<A, Self>()));
        let ByName::<Self>(arguments) = next(&mut rest).map_err(|why| refusal(&why))?;
        let other = |caller| Caller::Other(Box::new(caller));
        let caller = match next(&mut rest)? {
            TOLD => next(&mut rest).map(|()| Caller::Told)?,
            expected if expected == kind::<Self::Returns>() => Caller::Asked(next(&mut rest)?),
            VALUE if !Self::TAKES_REPLY => other(OtherVersion::Value(next(&mut rest)?)),
            FALLIBLE if !Self::TAKES_REPLY => other(OtherVersion::Fallible(next(&mut rest)?)),
            WATCHED.. if const { !Self::ONLY_READS } => return Err(refusal(&NOT_WATCHABLE)),
            watched @ WATCHED.. if const { Self::ONLY_READS } => {
                Caller::Watching(match watched - WATCHED {
                    expected if expected == kind::<Self::Returns>() => {
                        evaluation(&mut rest, Watcher::Same)?
                    }
                    VALUE => evaluation(&mut rest, |it| Watcher::Other(OtherVersion::Value(it)))?,
                    FALLIBLE => {
                        evaluation(&mut rest, |it| Watcher::Other(OtherVersion::Fallible(it)))?
                    }
                    _ => return Err(refusal(&OTHER_KIND)),
                })
            }
            _ => return Err(refusal(&OTHER_KIND)),
        };
        Ok(arguments.call(Responder(caller)))
    }
}

/// Writes the last parts of an evaluation. Without its signal, it is a plain ask.
fn end_watched<S: SerializeTuple>(
    parts: S,
    kind: u8,
    reply: &impl Serialize,
    signal: Option<&Signal>,
) -> Result<S::Ok, S::Error> {
    match signal {
        Some(signal) => end(parts, WATCHED + kind, &(reply, signal)),
        None => end(parts, kind, reply),
    }
}

/// Reads the last part of an evaluation.
fn evaluation<'de, S: SeqAccess<'de>, R: Returns, T: Deserialize<'de>>(
    rest: &mut S,
    watcher: impl FnOnce(T) -> Watcher<R>,
) -> Result<Box<Evaluation<R>>, S::Error> {
    let (reply, Uncounted(signal)) = next(rest)?;
    Ok(Evaluation::new(watcher(reply), signal))
}

/// The answer of a method that other nodes can call.
#[diagnostic::on_unimplemented(
    message = "the answer of this method crosses nodes, so it needs `Serialize` and `Deserialize`",
    label = "derive both for the type of this answer, and for that of its error"
)]
pub trait RemoteReturns: Returns<Answer: Encodable, Ok: Encodable, Err: Encodable> {}

#[diagnostic::do_not_recommend]
impl<T: Encodable + Send + 'static> RemoteReturns for Value<T> {}

#[diagnostic::do_not_recommend]
impl<T, E> RemoteReturns for Fallible<Result<T, E>>
where
    T: Encodable + Send + 'static,
    E: Encodable + MethodError + Send + 'static,
{
}

impl<A: Interface> Encoding<A> {
    /// Calls never leave their node.
    pub const LOCAL: Self = Self(None);
}

impl<A: Remote> Encoding<A> {
    /// Calls are encoded by [`Remote`].
    pub const REMOTE: Self = Self(Some(Codec::new()));
}

impl<A: Interface> fmt::Debug for Encoding<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "REMOTE" } else { "LOCAL" })
    }
}

impl<A: Remote> Serialize for Invocation<A> {
    #[inline]
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        A::write(&self.0, to).unwrap_or_else(|| {
            Err(S::Error::custom(format_args!("{} is `#[local]`", name_of(self))))
        })
    }
}

impl<'de, A: Remote> Deserialize<'de> for Invocation<A> {
    #[inline]
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_tuple(PARTS, Parts(PhantomData))
    }
}

/// A signal. It does not count among the callers of its message, so a queue can skip that as any other ask.
struct Uncounted(Signal);

impl<'de> Deserialize<'de> for Uncounted {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        DecodedAsks::ignoring(|| Signal::deserialize(from)).map(Self)
    }
}

/// The reader of the parts of a call.
struct Parts<A>(PhantomData<A>);

impl<'de, A: Remote> Visitor<'de> for Parts<A> {
    type Value = Invocation<A>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a call of {}", A::NAME)
    }

    #[inline]
    fn visit_seq<S: SeqAccess<'de>>(self, mut parts: S) -> Result<Self::Value, S::Error> {
        let method: &[u8] = next(&mut parts)?;
        let call = A::read(method, parts).unwrap_or_else(|| {
            let method = method.escape_ascii();
            Err(S::Error::custom(format_args!("{}::{method}: there is no such method", A::NAME)))
        });
        call.map(Invocation)
    }
}

/// Returns whether an argument with `#[default]` has that value. A caller then leaves it out.
pub fn is_default<T: Default + PartialEq>(argument: &T) -> bool {
    *argument == T::default()
}

/// Returns the encoding of a type's default, or no bytes if it has none. All versions must agree on it.
#[must_use]
pub fn encoded_default<T: Default + Serialize>() -> Vec<u8> {
    let mut bytes = Vec::new();
    codec::encode(&T::default(), &mut bytes, DEFAULT_BYTES_MAX).map(|()| bytes).unwrap_or_default()
}

const fn kind<R: Returns>() -> u8 {
    if R::CAN_FAIL { FALLIBLE } else { VALUE }
}

#[inline]
fn end<S: SerializeTuple>(
    mut parts: S,
    kind: u8,
    reply: &impl Serialize,
) -> Result<S::Ok, S::Error> {
    parts.serialize_element(&kind)?;
    parts.serialize_element(reply)?;
    parts.end()
}

#[inline]
fn next<'de, T: Deserialize<'de>, S: SeqAccess<'de>>(parts: &mut S) -> Result<T, S::Error> {
    parts.next_element()?.ok_or_else(|| S::Error::custom("a part of the call is missing"))
}
