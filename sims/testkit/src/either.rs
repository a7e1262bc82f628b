//! Test actors that are written once and run with either trait: ractor's in the first run of a test,
//! and Umbel's in the [second](crate::rerun).

use umbel_actors::simple::{self, ActorResult, Context};
use umbel_actors::{
    Actor, ActorRef, Address, ChildOptions, ChildSpec, Message, SpawnError, SpawnOptions, System,
};

use crate::rerun;

/// The methods of [`System`] that start actors, for either trait.
#[allow(async_fn_in_trait, reason = "the only implementation is known to all callers")]
pub trait Either {
    async fn spawn_either_with<A: Actor<Msg: Message>>(
        &self,
        options: SpawnOptions,
        actor: A,
        arguments: A::Arguments,
    ) -> Result<Address<A::Msg>, SpawnError>;

    fn child_either_with<A: Actor<Msg: Message>>(
        &self,
        name: impl Into<String>,
        options: ChildOptions,
        make: impl Fn() -> (A, A::Arguments) + Send + Sync + 'static,
    ) -> ChildSpec<Address<A::Msg>>;

    async fn spawn_either<A: Actor<Msg: Message>>(
        &self,
        actor: A,
        arguments: A::Arguments,
    ) -> Result<Address<A::Msg>, SpawnError> {
        self.spawn_either_with(SpawnOptions::default(), actor, arguments).await
    }

    fn child_either<A: Actor<Msg: Message>>(
        &self,
        name: impl Into<String>,
        make: impl Fn() -> (A, A::Arguments) + Send + Sync + 'static,
    ) -> ChildSpec<Address<A::Msg>> {
        self.child_either_with(name, ChildOptions::default(), make)
    }
}

impl Either for System {
    async fn spawn_either_with<A: Actor<Msg: Message>>(
        &self,
        options: SpawnOptions,
        actor: A,
        arguments: A::Arguments,
    ) -> Result<Address<A::Msg>, SpawnError> {
        if rerun::is_active() {
            self.start_with(options, Simple::new((actor, arguments))).await
        } else {
            self.spawn_with(options, actor, arguments).await
        }
    }

    fn child_either_with<A: Actor<Msg: Message>>(
        &self,
        name: impl Into<String>,
        options: ChildOptions,
        make: impl Fn() -> (A, A::Arguments) + Send + Sync + 'static,
    ) -> ChildSpec<Address<A::Msg>> {
        child(self, name.into(), options, Box::new(make))
    }
}

/// Declares a child. With a boxed constructor, this code is compiled once for each actor, and not for each call.
fn child<A: Actor<Msg: Message>>(
    system: &System,
    name: String,
    options: ChildOptions,
    make: Constructor<A>,
) -> ChildSpec<Address<A::Msg>> {
    if rerun::is_active() {
        system.supervised_with(name, options, move || Simple::new(make()))
    } else {
        system.child_with(name, options, make)
    }
}

type Constructor<A> = Box<dyn Fn() -> (A, <A as Actor>::Arguments) + Send + Sync>;

/// A simple actor that calls the hooks of a ractor actor.
struct Simple<A: Actor> {
    hooks: A,
    arguments: Option<A::Arguments>,
    state: Option<A::State>,
}

impl<A: Actor<Msg: Message>> Simple<A> {
    fn new((hooks, arguments): (A, A::Arguments)) -> Self {
        Self { hooks, arguments: Some(arguments), state: None }
    }

    /// Returns the actor's cell. Without a supervisor it is that of the system's root, which is good
    /// only for [`Myself`](umbel_actors::Myself).
    fn myself(context: &Context<Self>) -> ActorRef<A::Msg> {
        context.system().calling_actor().unwrap().into()
    }
}

impl<A: Actor<Msg: Message>> simple::Actor for Simple<A> {
    type Message = A::Msg;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        let state =
            self.hooks.pre_start(Self::myself(context), self.arguments.take().unwrap()).await?;
        self.hooks.post_start(Self::myself(context), self.state.insert(state)).await
    }

    async fn handle(&mut self, message: A::Msg, context: &mut Context<Self>) -> ActorResult {
        self.hooks.handle(Self::myself(context), message, self.state.as_mut().unwrap()).await
    }

    async fn stopped(&mut self, context: &mut Context<Self>) -> ActorResult {
        self.hooks.post_stop(Self::myself(context), self.state.as_mut().unwrap()).await
    }
}
