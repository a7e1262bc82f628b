//! Streams that a method cannot return, and a method that cannot be watched.

use umbel::live::{Feed, Stream, stream};

struct Borrows(Vec<u8>);
#[rustfmt::skip]
#[umbel::actor]
impl Borrows {
    pub fn hidden(&self) -> impl Stream<Item = u8> {
        stream::iter(self.0.iter().copied()) //~ a_stream_cannot_borrow_self
    }
    pub fn declared(&self) -> impl Stream<Item = u8> + '_ { stream::empty() } //~ it cannot borrow
    pub fn take(&mut self) -> u8 { 0 }
}

fn watch(it: BorrowsRef) {
    let _ = it.take().watch(); //~ cannot be watched
}

struct Served;
#[rustfmt::skip]
#[umbel::actor(service)]
impl Served {
    pub fn all(&self) -> impl Stream<Item = u8> { stream::empty() } //~ return a `Vec`
    #[local]
    pub fn local(&self) -> impl Stream<Item = u8> { stream::empty() }
}

mod news {
    pub type Feed = Vec<String>;
}

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Stored;
#[rustfmt::skip]
#[umbel::actor(durable)]
impl Stored {
    pub fn all(&self) -> impl Stream<Item = u8> { stream::empty() } //~ record events
    pub fn feed(&self) -> Result<Feed<u8>, String> { Err(String::new()) } //~ record events
    pub fn own(&self) -> news::Feed { Vec::new() }
}
