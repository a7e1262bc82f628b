//! Durable actors that a program calls, but has not registered.

use serde::{Deserialize, Serialize};
use umbel::App;
use umbel_testkit::log::Warnings;

use crate::fixture::{self, stop};

#[derive(Default, Serialize, Deserialize)]
struct Cart(u32);

#[umbel::actor(durable)]
impl Cart {
    pub fn items(&self) -> u32 {
        self.0
    }
}

fn count(warnings: &Warnings) -> usize {
    warnings.text().matches("`.durable::<Type>()`").count()
}

#[tokio::test]
async fn the_first_handle_of_an_unregistered_kind_causes_one_warning() {
    for settings in ["", "app.mode = 'production'"] {
        let (folder, warnings) = (tempfile::tempdir().unwrap(), Warnings::record());
        let app = fixture::app("shop", folder.path(), settings).start().await.unwrap();
        for key in ["ada", "bo"] {
            let _cart = app.get::<Cart>(key);
            assert_eq!(count(&warnings), 1, "{}", warnings.text());
        }
        stop(&app).await;
    }
}

#[tokio::test]
async fn a_handle_from_the_start_causes_a_warning_only_if_the_kind_stays_unregistered() {
    for is_registered in [true, false] {
        let (folder, warnings) = (tempfile::tempdir().unwrap(), Warnings::record());
        let app = fixture::app("shop", folder.path(), "").register(|module| {
            let _cart = App::of(module.context())?.get::<Cart>("ada");
            Ok(())
        });
        let app = if is_registered { app.durable::<Cart>() } else { app };
        let app = app.start().await.unwrap();
        assert_eq!(count(&warnings), usize::from(!is_registered), "{}", warnings.text());
        stop(&app).await;
    }
}

#[tokio::test]
async fn a_node_that_calls_the_kind_of_a_peer_logs_no_warning() {
    let (folder, warnings) = (tempfile::tempdir().unwrap(), Warnings::record());
    let host = fixture::app("shop", folder.path(), "").durable::<Cart>().start().await.unwrap();
    let caller = fixture::app("shop", folder.path(), "").start().await.unwrap();
    assert!(caller.node().wait_for_members(1, fixture::PATIENCE).await);
    let items = caller.get::<Cart>("ada").items().within(fixture::PATIENCE).await;
    assert_eq!((items.unwrap(), count(&warnings)), (0, 0));
    stop(&caller).await;
    stop(&host).await;
}
