//! A program whose manifest calls Umbel `actors`.

extern crate actors as umbel;

mod shop {
    #[derive(actors::Message)]
    struct Ping;

    #[derive(Default)]
    struct Cart;

    #[actors::actor(entity(key = String), service)]
    impl Cart {
        pub fn start(&self, #[default] note: String) -> actors::ActorResult {
            Ok(())
        }
    }
}
