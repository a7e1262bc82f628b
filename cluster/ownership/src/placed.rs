//! The description of actors that the cluster places on a node.

pub(crate) mod arguments;
mod runner;
pub(crate) mod trial;

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_actors::codec::__private::check_value;
use umbel_actors::codec::EncodeError;
use umbel_actors::{Address, ChildSpec, RemoteMessage, Restart, System, ractor, simple};
use umbel_cluster::protocol::Role;

pub(crate) use self::runner::ActorRunner;
use crate::error::OwnershipError;
use crate::grants::{self as grants, Policy, RESTARTS_MAX};

/// The name and the restart policy of an actor that [`Ownership::spawn`] starts.
///
/// After a failure, the actor's node restarts it up to three times within five seconds. Then the node
/// gives up, and the cluster starts the actor on another one.
///
/// [`Ownership::spawn`]: crate::Ownership::spawn
#[derive(Clone, Debug)]
#[must_use]
pub struct Placed {
    pub(crate) name: String,
    restart: Restart,
    intensity: Option<(u32, Duration)>,
    role: Option<String>,
}

impl Placed {
    /// Describes an actor with a name that is unique in the cluster.
    pub fn named(name: impl Into<String>) -> Self {
        Self { name: name.into(), restart: Restart::Permanent, intensity: None, role: None }
    }

    /// Sets the ends after which the actor starts again. The end of its node counts as a failure.
    /// Default: [`Restart::Permanent`].
    pub fn restart(self, restart: Restart) -> Self {
        Self { restart, ..self }
    }

    /// Ends the actor for good if nodes give it up more than `restarts` times within `period`. The
    /// death of a node does not count. At most 100. Default: no limit.
    pub fn intensity(self, restarts: u32, period: Duration) -> Self {
        Self { intensity: Some((restarts, period)), ..self }
    }

    /// Runs the actor only on nodes that have this role.
    pub fn role(self, role: impl Into<String>) -> Self {
        Self { role: Some(role.into()), ..self }
    }

    pub(crate) fn policy(&self) -> Result<Policy, OwnershipError> {
        if self.intensity.is_some_and(|(restarts, _)| restarts > RESTARTS_MAX) {
            return Err(OwnershipError::invalid(
                "intensity",
                format!("at most {RESTARTS_MAX} restarts are allowed"),
            ));
        }
        let role = self.role.as_ref().map(Role::new).transpose();
        let role = role.map_err(|why| OwnershipError::invalid("role", why))?;
        let restart = match self.restart {
            Restart::Permanent => grants::Restart::Permanent,
            Restart::Transient => grants::Restart::Transient,
            Restart::Temporary => grants::Restart::Temporary,
        };
        Ok(Policy { restart, intensity: self.intensity, role })
    }
}

/// A kind of actors that are made from arguments `A` and handle messages `M`. Declare it as a
/// constant, [offer](crate::Ownership::offer) it on some nodes, and [spawn](crate::Ownership::spawn)
/// it from any.
pub struct Kind<A, M> {
    pub(crate) name: &'static str,
    pub(crate) check: Check<A>,
    types: PhantomData<fn(A, M)>,
}

/// A function that fails for arguments which would arrive changed.
type Check<A> = fn(&A) -> Result<(), EncodeError>;

impl<A, M> Kind<A, M> {
    /// Creates a kind. All nodes know it by this name.
    ///
    /// Prefer [`checked`](Self::checked) if the arguments have both of serde's traits.
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self { name, check: |_| Ok(()), types: PhantomData }
    }

    /// Creates a kind whose spawn fails if the arguments would arrive changed.
    ///
    /// The usual cause is an `untagged` enum in which an earlier variant fits too. Other nodes may create
    /// the same kind with [`new`](Self::new).
    #[must_use]
    pub const fn checked(name: &'static str) -> Self
    where
        A: Serialize + DeserializeOwned,
    {
        Self { name, check: check_value, types: PhantomData }
    }
}

impl<A, M> fmt::Debug for Kind<A, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Kind").field(&self.name).finish()
    }
}

/// An actor that the cluster can own: a [simple actor](simple::Actor), or a pair of an actor with
/// ractor's trait and its arguments. The compiler infers `Form`.
#[diagnostic::on_unimplemented(
    message = "the cluster cannot own `{Self}`",
    note = "it must be an actor whose message has `#[message(remote)]`, `Serialize` and `Deserialize`"
)]
pub trait Ownable<Form>: Sized + Send + 'static {
    /// The messages that the actor handles.
    type Message: RemoteMessage;

    /// Declares the actor for a supervisor.
    #[doc(hidden)]
    fn declare(
        system: &System,
        name: String,
        make: impl Fn() -> Self + Send + Sync + 'static,
    ) -> ChildSpec<Address<Self::Message>>;
}

impl<A: simple::Actor<Message: RemoteMessage>> Ownable<()> for A {
    type Message = A::Message;

    fn declare(
        system: &System,
        name: String,
        make: impl Fn() -> Self + Send + Sync + 'static,
    ) -> ChildSpec<Address<A::Message>> {
        system.supervised(name, make)
    }
}

impl<A: ractor::Actor<Msg: RemoteMessage>> Ownable<((), ())> for (A, A::Arguments) {
    type Message = A::Msg;

    fn declare(
        system: &System,
        name: String,
        make: impl Fn() -> Self + Send + Sync + 'static,
    ) -> ChildSpec<Address<A::Msg>> {
        system.child(name, make)
    }
}
