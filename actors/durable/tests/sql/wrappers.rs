//! A program's own store around one of Umbel's.

use std::sync::Arc;

use umbel::System;
use umbel::durable::{Durables, Keys, Options};

use crate::account::{Account, MAIL};
use crate::key_events::Plain;
use crate::site::{LONG, Site};

on!(sqlite: a_store_with_only_the_required_methods_has_order_pauses_and_purges);
async fn a_store_with_only_the_required_methods_has_order_pauses_and_purges(site: &Site) {
    let system = System::new("bank");
    let durables = Durables::start(&system, Plain(Arc::new(site.open().await))).await.unwrap();
    let accounts =
        durables.run_with::<Account>(Options::new().in_order()).await.unwrap().within(LONG);
    accounts.pause(Keys::One("ada")).await.unwrap();
    for key in ["ada", "bob"] {
        accounts.get(key).deposit(5).tell().await.unwrap();
    }
    assert_eq!(accounts.get("bob").balance().await, Ok(5));
    assert_eq!(site.number(MAIL).await, 1);
    accounts.purge("ada").await.unwrap();
    assert_eq!(site.number(MAIL).await, 0);
}
