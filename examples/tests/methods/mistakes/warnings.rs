//! Mistakes in a program that compiles.

struct Counter(u8);

#[umbel::actor]
impl Counter {
    pub fn add(&mut self) {}
}

async fn call(counter: CounterRef) {
    counter.add(); //~ a call is not sent until you write `.await`
    counter.add().tell(); //~ futures do nothing unless you `.await`
}
