//! Two blocks for one type, in two modules.

pub struct Counter(u8);

#[umbel::actor] //~
impl Counter { //~
    pub fn get(&self) -> u8 { self.0 }
}

mod more {
    use super::Counter;

    #[umbel::actor] //~
    impl Counter { //~ MergeTheActorBlocksIntoOne
        pub fn add(&mut self) {} //~
    }
}
