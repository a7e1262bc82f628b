//! Two blocks for one type.

struct Counter(u8);

#[umbel::actor] //~
impl Counter { //~
    pub fn get(&self) -> u8 { self.0 }
}

#[umbel::actor] //~
impl Counter { //~ merge_the_actor_blocks_of_Counter_into_one
    pub fn add(&mut self) {} //~
}
