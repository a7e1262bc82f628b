//! Mistakes in a program that compiles.

struct Counter(u8);

#[umbel::actor]
impl Counter {
    pub fn add(&mut self) {}
}

#[umbel::actor(remote)]
trait Client {
    fn notify(&self);
}

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Room;

#[umbel::actor(durable)]
impl Room {
    pub fn join(&self, client: ClientRef) {} //~ a handle cannot be stored
    pub fn all(&self) -> Vec<ClientRef> { vec![] } //~ a handle cannot be stored
    pub fn leave(&self, name: Option<String>) {}
}

async fn call(counter: CounterRef) {
    counter.add(); //~ a call is not sent until you write `.await`
    counter.add().tell(); //~ futures do nothing unless you `.await`
}

#[derive(Default)]
struct Cart(String);

#[umbel::actor(entity(key = String))]
impl Cart {
    fn start(key: String) -> Self { Self(key) } //~ Umbel does not call this `start`
    pub fn get(&self) {}
}

#[derive(Default)]
struct Race;

#[umbel::actor(entity(key = String))]
impl Race {
    fn start() -> u8 { 0 }
    pub fn get(&self) {}
}
