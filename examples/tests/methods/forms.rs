//! The forms of Rust that the attribute accepts.

use std::cell::Cell;
use std::collections::HashSet;
use std::fmt::Debug;

use umbel::System;
use umbel::methods::Error;
use umbel::services::{ServiceHost, ServiceManager, serve};

struct Stack<T, const MAX: usize>(Vec<T>);

#[umbel::actor]
impl<T, const MAX: usize> Stack<T, MAX>
where
    T: Debug + Send + 'static,
{
    pub fn push(&mut self, item: T) -> Result<(), String> {
        if self.0.len() == MAX {
            return Err(format!("no room for {item:?}"));
        }
        self.0.push(item);
        Ok(())
    }

    pub fn pop(&mut self) -> Option<T> {
        self.0.pop()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn split(&mut self) -> Self {
        Self(std::mem::take(&mut self.0))
    }
}

#[tokio::test]
async fn a_generic_actor_takes_values_that_are_neither_clone_nor_sync() {
    #[derive(Debug, PartialEq)]
    struct Plate(Cell<u8>);
    let stack = StackRef::<_, 1>::start(&System::new("test"), Stack(Vec::new())).await.unwrap();
    stack.clone().push(Plate(1.into())).await.unwrap();
    let refused = stack.push(Plate(2.into())).await;
    assert_eq!(refused, Err(Error::Failed("no room for Plate(Cell { value: 2 })".into())));
    assert_eq!(stack.len().await, Ok(1));
    assert_eq!(stack.split().await.unwrap().0, [Plate(1.into())]);
    assert_eq!(stack.pop().await, Ok(None));
}

#[tokio::test]
async fn an_actor_in_a_function_may_use_any_names_patterns_and_attributes() {
    struct Order(u8);
    struct Shop(Cell<u8>);

    #[umbel::actor]
    impl Shop {
        const FIRST: u8 = 1;

        pub(crate) fn new() -> Self {
            Self(Self::FIRST.into())
        }

        /// Has the name of its argument's type.
        #[tracing::instrument(skip_all)]
        pub fn order(&self, Order(number): Order, (a, _): (u8, u8), mut actor: u8) -> Order {
            actor += self.0.get();
            Order(number + a + actor)
        }

        pub(crate) fn start(&self, r#type: u8, _context: u8) -> std::io::Result<u8> {
            Ok(r#type)
        }

        pub fn run(&self, job: Box<dyn FnOnce(&str) -> usize + Send>) -> usize {
            job("job")
        }

        pub fn check(&self, text: &'static str) -> umbel::ActorResult {
            Ok(text.parse::<u8>().map(drop)?)
        }

        #[cfg(not(test))]
        pub fn mode(&self, _: NoSuchType) {}

        #[cfg(test)]
        pub fn mode(&self) -> &'static str {
            "test"
        }

        #[deprecated = "call `mode`"]
        pub fn r#match(&self) {}
    }

    let shop = ShopRef::of(System::new("test").start(Shop::new()).await.unwrap());
    assert_eq!(shop.order(Order(1), (10, 0), 100).await.unwrap().0, 112);
    assert_eq!(shop.start(7, 0).await.unwrap(), 7);
    assert_eq!(shop.run(Box::new(str::len)).await, Ok(3));
    assert_eq!(shop.mode().await, Ok("test"));
    let copy = shop.clone();
    let checks = async move {
        copy.check("1").tell().await?;
        copy.mode().await?;
        copy.check("x").await?;
        umbel::ActorResult::Ok(())
    };
    assert_eq!(
        tokio::spawn(checks).await.unwrap().unwrap_err().to_string(),
        "invalid digit found in string"
    );
    #[expect(deprecated)]
    shop.r#match().await.unwrap();
    // The type stays a plain struct.
    assert_eq!(Shop::new().order(Order(0), (0, 0), 0).0, 1);
}

#[tokio::test]
async fn handles_are_equal_if_they_reach_the_same_actor() {
    let system = System::new("test");
    let start = || StackRef::<u8, 1>::start(&system, Stack(Vec::new()));
    let (a, b) = (start().await.unwrap(), start().await.unwrap());
    #[expect(clippy::mutable_key_type, reason = "the hash is that of the actor's id")]
    let distinct = HashSet::from([a.clone(), b, a.clone()]);
    assert_eq!(distinct.len(), 2);
    a.address().unwrap().stop();
    a.address().unwrap().until_gone().await;
    assert!(a.len().await.unwrap_err().was_not_handled());
}

/// The bounds `Send` and `'static` are implied, and `Self` in a bound is the actor.
struct Slot<T>(Option<T>);

#[umbel::actor]
impl<T: Into<Option<T>>> Slot<T>
where
    Self: Default,
    for<'a> &'a T: Debug,
{
    #[expect(clippy::needless_arbitrary_self_type)]
    pub fn swap(self: &mut Self, _actor: u8, actor: T) -> Option<T> {
        std::mem::replace(&mut self.0, actor.into())
    }

    #[cfg(any())]
    pub fn borrows(&self, _: &str) {}
}

impl<T> Default for Slot<T> {
    fn default() -> Self {
        Self(None)
    }
}

struct Silent<T>(T);

#[umbel::actor]
impl<T> Silent<T> {
    #[cfg(any())]
    pub fn removed(&self) {}

    #[expect(dead_code)]
    fn helper(&self) {}

    #[cfg(any())]
    fn started(&mut self) -> NoSuchType {}
}

#[tokio::test]
async fn a_generic_actor_needs_neither_bounds_nor_messages() {
    let system = System::new("test");
    let slot = SlotRef::start(&system, Slot(Some(1))).await.unwrap();
    assert_eq!(slot.swap(0, 2).await, Ok(Some(1)));
    let silent = SilentRef::start(&system, Silent(1)).await.unwrap();
    silent.address().unwrap().stop();
    silent.address().unwrap().until_gone().await;
}

struct Echo<T>(Vec<T>);

#[umbel::actor(tools)]
impl<T> Echo<T>
where
    T: Clone + Sync + serde::Serialize + serde::de::DeserializeOwned + schemars::JsonSchema,
{
    /// Returns all values.
    pub fn all(&self, last: T) -> Vec<T> {
        self.0.iter().cloned().chain([last]).collect()
    }
}

struct Tally(u8);

#[umbel::actor(service)]
impl Tally {
    #[expect(clippy::needless_arbitrary_self_type)]
    pub fn add(self: &mut Self) -> u8 {
        self.0 += 1;
        self.0
    }
}

#[tokio::test]
async fn a_service_may_be_generic_and_may_spell_out_the_type_of_self() {
    let system = System::new("test");
    let services = ServiceManager::new(&system);
    services.start(ServiceHost::new("echo", || Echo(vec![1_u8]))).await.unwrap();
    assert_eq!(EchoRef::<u8>::service(&services, "echo").all(2).await, Ok(vec![1, 2]));
    let tally = TallyRef::start(&system, Tally(0)).await.unwrap();
    services.start(serve("tally", move |_| tally.clone())).await.unwrap();
    assert_eq!(TallyRef::service(&services, "tally").add().await, Ok(1));
}

#[test]
fn a_model_reads_only_the_documentation_that_the_program_has() {
    let schema = schemars::schema_for!(echo::All<u8>).to_value();
    assert_eq!(schema["description"], "Returns all values.");
    assert_eq!(schema["properties"]["last"]["type"], "integer");
    assert_eq!(schema["properties"]["last"].get("description"), None);
}

struct Gauge;

#[umbel::actor(service)]
impl Gauge {
    /// The service would need an actor if it had this method.
    #[cfg_attr(test, cfg(not(test)))]
    pub fn reset(&mut self) {}

    #[cfg_attr(test, idempotent, name = "read")]
    #[cfg_attr(not(test), local)]
    pub fn level(&self, #[cfg(not(test))] _: NoSuchType, #[cfg(test)] least: u8) -> u8 {
        least
    }
}

#[tokio::test]
async fn conditions_decide_on_methods_marks_and_arguments() {
    use umbel::services::Method;
    assert_eq!((gauge::Level::NAME, gauge::Level::IDEMPOTENT), ("read", true));
    let services = ServiceManager::new(&System::new("test"));
    services.start(ServiceHost::new("gauge", || Gauge)).await.unwrap();
    assert_eq!(GaugeRef::service(&services, "gauge").level(3).await, Ok(3));
}

type Amount = u8;

macro_rules! counter {
    ($name:ident, $method:ident($step:ident: $of:ty) -> $answer:ty, $context:ty, $first:expr) => {
        #[derive(Default)]
        struct $name($of);

        #[umbel::actor(remote, service)]
        impl $name {
            #[cfg(test)]
            async fn started(&mut self, context: $context) -> umbel::ActorResult {
                let _ = context;
                self.0 = $first;
                Ok(())
            }

            pub fn $method(&mut self, $step: $of, times: $crate::forms::Amount) -> $answer {
                self.0 += $step * times;
                Ok(self.0)
            }
        }
    };
}

counter!(Steps, walk(step: u8) -> Result<u8, String>, &mut umbel::Context<Self>, 10);

#[tokio::test]
async fn a_macro_of_the_program_can_write_an_actor() {
    let steps = StepsRef::start(&System::new("test"), Steps::default()).await.unwrap();
    assert_eq!(steps.walk(2, 3).await, Ok(16));
}

/// Gives other meanings to the names of the prelude.
#[allow(dead_code)]
mod shadows {
    type Result<T> = std::result::Result<T, String>;
    struct Ok;
    struct Err;
    struct Some;
    struct None;
    struct Option;
    struct Box;
    trait Sized {}
    trait Send {}
    trait Clone {}
    trait Future {}

    #[umbel::actor(remote, service)]
    pub(super) trait Check {
        async fn check(&mut self, it: u8) -> Result<u8>;
    }

    #[derive(Default)]
    pub(super) struct Even;

    #[umbel::actor(entity(key = String))]
    impl Check for Even {
        async fn check(&mut self, it: u8) -> Result<u8> {
            it.is_multiple_of(2).then_some(it).ok_or_else(|| "odd".to_owned())
        }
    }
}

#[tokio::test]
async fn an_actor_may_stand_where_the_names_of_the_prelude_mean_other_things() {
    let check = shadows::CheckRef::start(&System::new("test"), shadows::Even).await.unwrap();
    assert_eq!(check.check(2).await, Ok(2));
    assert_eq!(check.check(3).await, Err(Error::Failed("odd".into())));
}
