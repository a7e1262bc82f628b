//! The expansion of `#[umbel::actor]`, written by hand against public traits.

use umbel::methods::{
    Call, Dispatch, Interface, Invocation, Method, Responder, Target, Timed, Value,
};
use umbel::{Actor, ActorResult, Context, System};

struct Counter(u64);

impl Counter {
    fn add(&mut self, number: u64) -> u64 {
        self.0 += number;
        self.0
    }
}

// Each method has a struct for its arguments, and a variant.
struct CounterAddArgs {
    number: u64,
}

enum CounterCalls {
    Add(CounterAddArgs, Responder<Counter, CounterAddArgs>),
}

impl Method<Counter> for CounterAddArgs {
    const NAME: &'static str = "add";
    const INDEX: usize = 0;
    type Returns = Value<u64>;

    fn call(self, responder: Responder<Counter, Self>) -> CounterCalls {
        CounterCalls::Add(self, responder)
    }
}

impl Interface for Counter {
    const NAME: &'static str = "Counter";
    const METHODS: &'static [&'static str] = &["Counter::add"];
    type Calls = CounterCalls;
    type Handle = CounterRef;

    fn index(call: &CounterCalls) -> usize {
        match call {
            CounterCalls::Add(..) => 0,
        }
    }
}

impl Timed for Counter {}

// One `match` passes each call to its method.
impl<C: Send> Dispatch<Counter, C> for Counter {
    async fn dispatch(actor: &mut Counter, call: Invocation<Self>, _: &mut C) -> ActorResult {
        match call.0 {
            CounterCalls::Add(arguments, responder) => responder.send(actor.add(arguments.number)),
        }
        Ok(())
    }
}

impl Actor for Counter {
    type Message = Invocation<Counter>;

    async fn handle(&mut self, call: Self::Message, context: &mut Context<Self>) -> ActorResult {
        Self::dispatch(self, call, context).await
    }
}

// The handle wraps a target: an address, an entity or a service.
#[derive(Clone)]
struct CounterRef(Target<Counter>);

impl CounterRef {
    fn add(&self, number: u64) -> Call<'_, Counter, CounterAddArgs> {
        Call::new(&self.0, CounterAddArgs { number })
    }
}

impl From<Target<Counter>> for CounterRef {
    fn from(target: Target<Counter>) -> Self {
        Self(target)
    }
}

impl AsRef<Target<Counter>> for CounterRef {
    fn as_ref(&self) -> &Target<Counter> {
        &self.0
    }
}

#[tokio::test]
async fn an_actor_without_the_attribute_handles_tells_and_asks() {
    let system = System::new("counting");
    let counter = CounterRef(system.start(Counter(0)).await.unwrap().into());
    counter.add(40).tell().await.unwrap();
    assert_eq!(counter.add(2).await.unwrap(), 42);
}
