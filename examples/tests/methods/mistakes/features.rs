//! Options and calls that need a feature of `umbel`, which has none here.

#[derive(Default)]
struct Cart;
#[umbel::actor(entity(key = String))] //~ needs the feature `ownership`
impl Cart {
    pub fn get(&self) {}
}

struct Catalog;
#[umbel::actor(service)] //~ needs the feature `services`
impl Catalog {
    pub fn get(&self) {}
}

struct Order;
#[umbel::actor(durable)] //~ needs the feature `durable`
impl Order {
    pub fn get(&self) {}
}

struct Weather;
#[umbel::actor(tools)] //~ needs the feature `agents`
impl Weather {
    pub fn get(&self, city: String) {}
}

async fn find(system: umbel::System) {
    let _ = CartRef::resolve(&system, "cart").await; //~ the feature `cluster`
}
