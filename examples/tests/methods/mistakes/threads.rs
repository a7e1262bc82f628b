//! Values that cannot move to another thread.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Mutex;

async fn wait() {}

struct Argument;
#[umbel::actor]
impl Argument { //~
    pub fn set(&self, it: Rc<u8>) {} //~ use `Arc` for `Rc`
    pub fn other(&self) {}
}

struct Answer;
#[umbel::actor]
impl Answer { //~
    pub fn get(&self) -> Result<(), Box<dyn std::error::Error>> { Ok(()) } //~ `dyn Error + Send + Sync`
}

struct State(Rc<u8>);
#[umbel::actor]
impl State { //~ all its fields must be `Send`
    fn started(&mut self) {} //~
    pub fn get(&self) {}
}

struct Guard(Mutex<u8>);
#[umbel::actor]
impl Guard {
    pub async fn add(&mut self) { //~ End the block of a guard or an `Rc`
        let guard = self.0.lock();
        wait().await;
    }
}

struct Hook;
#[umbel::actor]
impl Hook {
    async fn started(&mut self) { //~ End the block of a guard or an `Rc`
        let shared = Rc::new(1);
        wait().await;
    }
}

struct Shared(Cell<u8>);
#[umbel::actor]
impl Shared {
    pub async fn get(&self) -> u8 { self.0.get() } //~ take `&mut self`
}
