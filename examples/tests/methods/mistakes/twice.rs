//! Two blocks for one type.

struct Counter(u8);

#[umbel::actor] //~
impl Counter { //~
    pub fn get(&self) -> u8 { self.0 }
}

#[umbel::actor] //~
impl Counter { //~ takes_all_its_methods_in_one_block
    pub fn add(&mut self) {} //~
}
