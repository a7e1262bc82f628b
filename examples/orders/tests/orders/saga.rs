//! Each way in which an order can end, on a paused clock.

use std::sync::Arc;
use std::time::Duration;

use orders::{OrderRef, Refusal, Shop, Status};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use umbel::System;
use umbel::durable::{Durables, MemoryStore};
use umbel::methods::Error;

use crate::ledger::{Books, Ledger, PAY_WITHIN};

/// A shop with five pieces of tea at 250 cents, of which one order has reserved two.
struct Scene {
    shop: Shop,
    order: OrderRef,
    books: Arc<Mutex<Books>>,
}

impl Scene {
    async fn new() -> Self {
        let durables = Durables::start(&System::new("test"), MemoryStore::new()).await.unwrap();
        let books = Arc::<Mutex<Books>>::default();
        let shop = Shop::run(&durables, Arc::new(Ledger(books.clone())), PAY_WITHIN).await.unwrap();
        shop.stocks.get("tea").deliver(5, 250).await.unwrap();
        let order = shop.orders.get("1");
        order.place("tea".into(), 2).await.unwrap();
        reaches(&order, Status::Unpaid).await;
        Self { shop, order, books }
    }

    /// Returns the available, reserved and sold pieces and the provider's cents, long after any deadline.
    async fn totals(&self) -> ([u64; 3], i64) {
        sleep(PAY_WITHIN * 10).await;
        let tea = self.shop.stocks.get("tea").show().await.unwrap();
        ([tea.available, tea.reserved, tea.sold], self.books.lock().cents())
    }
}

async fn reaches(order: &OrderRef, status: Status) {
    let reached = async {
        while order.show().await.unwrap().status != status {
            sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(timeout(PAY_WITHIN * 10, reached).await.is_ok(), "{:?}", order.show().await);
}

#[tokio::test(start_paused = true)]
async fn when_the_provider_loses_answers_a_card_is_charged_once() {
    let scene = Scene::new().await;
    scene.order.pay("visa".into()).await.unwrap();
    let again = scene.order.pay("visa".into()).await.unwrap_err();
    assert_eq!(again, Error::Failed(Refusal::NotNow(Status::Paying)));
    assert_eq!(scene.totals().await, ([3, 0, 2], 500));
    reaches(&scene.order, Status::Paid).await;
}

#[tokio::test(start_paused = true)]
async fn after_a_declined_card_another_one_pays_the_order() {
    let scene = Scene::new().await;
    scene.order.pay("declined".into()).await.unwrap();
    reaches(&scene.order, Status::Unpaid).await;
    scene.order.pay("visa".into()).await.unwrap();
    assert_eq!(scene.totals().await, ([3, 0, 2], 500));
}

#[tokio::test(start_paused = true)]
async fn an_unpaid_order_keeps_its_pieces_from_others_until_it_is_cancelled() {
    let scene = Scene::new().await;
    let other = scene.shop.orders.get("2");
    other.place("tea".into(), 4).await.unwrap();
    reaches(&other, Status::SoldOut).await;
    assert_eq!(scene.totals().await, ([5, 0, 0], 0));
    let late = scene.order.pay("visa".into()).await.unwrap_err();
    assert_eq!(late, Error::Failed(Refusal::NotNow(Status::Cancelled)));
}

#[tokio::test(start_paused = true)]
async fn a_charge_that_succeeds_after_the_cancellation_is_refunded() {
    let scene = Scene::new().await;
    scene.order.pay("slow".into()).await.unwrap();
    reaches(&scene.order, Status::Cancelled).await;
    reaches(&scene.order, Status::Refunded).await;
    assert_eq!(scene.totals().await, ([5, 0, 0], 0));
    assert_eq!(scene.books.lock().charges.len(), 1);
}
