//! Types that only have the name of a feed or a stream, and a feed that no signature shows.

use serde::{Deserialize, Serialize};
use umbel::durable::{Durables, MemoryStore};
use umbel::{System, live};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Feed<T = u8>(T);

trait Stream {
    type Item;
}

impl Stream for u8 {
    type Item = u8;
}

struct News;

#[umbel::actor(service)]
impl News {
    pub fn front(&self) -> Feed<u8> {
        Feed(1)
    }

    #[local]
    pub fn boxed(&self) -> Box<dyn Stream<Item = u8> + Send> {
        Box::new(2)
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Export {
    rows: live::Feed<u8>,
}

#[derive(Default, Serialize, Deserialize)]
struct Archive {
    exports: u8,
}

#[umbel::actor(durable)]
impl Archive {
    pub fn plain(&self) -> Feed {
        Feed(self.exports)
    }

    pub fn generic(&self) -> Option<Feed<u8>> {
        Some(Feed(self.exports))
    }

    pub fn export(&mut self) -> Export {
        self.exports += 1;
        Export { rows: live::Feed::new(live::stream::empty()) }
    }
}

async fn archive() -> (Durables, ArchiveRef) {
    let durables = Durables::start(&System::new("archive"), MemoryStore::new()).await.unwrap();
    let archive = durables.run::<Archive>().await.unwrap().get("main");
    (durables, archive)
}

#[tokio::test(start_paused = true)]
async fn a_program_can_have_its_own_feed_and_stream() {
    let news = NewsRef::start(&System::new("news"), News).await.unwrap();
    assert_eq!(news.front().await.unwrap(), Feed(1));
    let _own: Box<dyn Stream<Item = u8> + Send> = news.boxed().await.unwrap();
    let (_durables, archive) = archive().await;
    assert_eq!(archive.generic().await.unwrap(), Some(Feed(0)));
}

#[tokio::test(start_paused = true)]
async fn a_feed_inside_a_durable_answer_fails_its_turn() {
    let (_durables, archive) = archive().await;
    let why = archive.export().await.unwrap_err().to_string();
    assert!(why.contains("a feed can travel only"), "{why}");
    assert_eq!(archive.plain().await.unwrap(), Feed(0));
}
