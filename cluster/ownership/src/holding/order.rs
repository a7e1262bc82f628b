//! The instructions that a node gives to the task of a holding.

use std::future::pending;

use tokio::sync::watch;

use crate::grants::Move;

/// The instruction for a holding.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    Run,
    Move(Move),
    Stop,
    /// Stop, because the session is about to close.
    Close,
}

impl Order {
    /// Waits for an order to end.
    ///
    /// The end of a grant drops the sender, and then aborts the task. Another thread can poll the task in between, and
    /// must not act on that: a close would stop the stored mail of the whole node for good.
    pub(super) async fn next(mut orders: watch::Receiver<Self>) -> Self {
        let order = orders.wait_for(|it| *it != Self::Run).await.map(|it| *it).ok();
        match order {
            Some(order) => order,
            None => pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn the_end_of_a_grant_is_no_order_and_hides_no_earlier_one() {
        for (last, next) in [(Order::Run, None), (Order::Stop, Some(Order::Stop))] {
            let (sender, orders) = watch::channel(last);
            drop(sender);
            assert!(Order::next(orders).now_or_never() == next);
        }
    }
}
