//! Mistakes that the attribute sees by itself.

mod borrowed {
    struct Book(String);
    #[umbel::actor]
    impl Book {
        pub fn write(&mut self, text: &str) {} //~ an argument travels in a message, so it cannot borrow: use an owned type
        pub fn read(&self) -> &str { &self.0 } //~ an answer travels in a message
        pub fn words(&self) -> impl Iterator<Item = u8> { 0..1 } //~ needs a named type
        pub fn show<T: ToString>(&self, it: T) {} //~ a message cannot be generic
        pub fn close(self) {}
        pub fn pages(&self) -> u8 { 1 }
    }
    async fn call(book: BookRef) {
        let _ = book.pages().await;
        let _ = book.write("text").await;
        let _ = book.read().await;
        let _ = book.show(1).await;
    }
}

mod no_pub {
    struct Counter(u8);
    #[umbel::actor]
    impl Counter {
        fn get(&self) -> u8 { self.0 } //~ write `pub` before the methods
    }
    async fn call(counter: CounterRef) {
        let _ = counter.get().await;
    }
}

mod on_the_struct {
    #[umbel::actor] //~ above the `impl` block
    struct Counter(u8);
}

mod on_impl_actor {
    #[derive(umbel::Message)]
    struct Add;
    struct Counter(u8);
    #[umbel::actor]
    impl umbel::Actor for Counter { //~ write it above a plain `impl`
        type Message = Add;
        async fn handle(&mut self, _: Add, _: &mut umbel::Context<Self>) -> umbel::ActorResult { Ok(()) }
    }
}

mod misspelt {
    struct Counter(u8);
    #[umbel::actor(remot, service)] //~ expected `remote`
    impl Counter {
        #[idempotnt] //~ write `#[idempotent]`
        pub fn get(&self) -> u8 { self.0 }
        pub fn add(&mut self, #[defualt] step: u8) {} //~ expected `#[default]`
        #[name("reset")] //~ write `#[name = "the_former_name"]`
        pub fn clear(&mut self) {}
        #[local(always)] //~ write `#[local]`
        pub fn tick(&mut self) {}
    }
    type Get = counter::Get;
}

mod entity_without_key {
    #[derive(Default)]
    struct Cart(u8);
    #[umbel::actor(entity)] //~ write `entity(key = String)`
    impl Cart {
        pub fn get(&self) -> u8 { self.0 }
    }
}

mod context_in_an_entity {
    #[derive(Default)]
    struct Cart(u8);
    #[umbel::actor(entity(key = String))]
    impl Cart {
        pub fn get(&self, context: &mut umbel::Context<Self>) {} //~ `&mut EntityContext<'_, Self>`
    }
    async fn call(cart: CartRef) {
        let _ = cart.get().await;
    }
}

mod generic_and_remote {
    struct Cell<T>(T);
    #[umbel::actor(remote)]
    impl<T: Send + 'static> Cell<T> { //~ put the methods in a trait
        pub fn set(&mut self, to: T) {}
    }
}

mod borrowed_state {
    struct Parser<'a>(&'a str);
    #[umbel::actor]
    impl<'a> Parser<'a> { //~ an actor cannot borrow
        pub fn len(&self) -> usize { self.0.len() }
    }
}

mod hooks {
    struct Counter(u8);
    #[umbel::actor]
    impl Counter {
        fn started(&mut self, first: u8) {} //~ takes only `&mut Context<Self>`
        fn stopped(self) {} //~ a hook takes `&self` or `&mut self`
        fn failed(&mut self, why: String) {} //~ write `why: &str`
    }
}

mod renamed {
    struct Counter;
    #[umbel::actor(crate = actors)] //~ expected string literal
    impl Counter {}
}
