//! An actor for the tests that only need one to find or to ask.

pub(crate) struct Echo;

#[umbel::actor(remote)]
impl Echo {
    pub fn say(&self, number: u64) -> u64 {
        number
    }
}
