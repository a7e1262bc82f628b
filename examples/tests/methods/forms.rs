//! The forms of Rust that the attribute accepts.

use std::cell::Cell;
use std::collections::HashSet;
use std::fmt::Debug;

use umbel::System;
use umbel::methods::Error;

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
