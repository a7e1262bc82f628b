//! The renewal of loans on the control thread and lane, which a busy application cannot delay.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use futures_util::StreamExt;
use futures_util::stream::{self, FuturesUnordered};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use super::{RENEWALS, Terms};
use crate::grants::SessionId;
use crate::holding::shared::{Shared, State};
use crate::table::packet::{Packet, Path, Renewal};

/// Maximum number of loans in one packet.
const LOANS_MAX: usize = 2048;

/// Maximum number of requests that wait for their answers. Borrowers repeat further ones.
const REQUESTS_MAX: usize = 256;

/// Renews the loans that this node has taken and given, for ever.
pub(crate) async fn run(shared: &Shared) {
    tokio::join!(answer(shared), request(shared));
}

async fn answer(shared: &Shared) {
    let (sender, mut requests) = mpsc::channel(REQUESTS_MAX);
    shared.links.receivers.write().renewals = Some(sender);
    while let Some((from, Renewal { id, lender, epochs })) = requests.recv().await {
        let renewed = (shared.state.lock().holdings.as_mut())
            .filter(|it| it.session == lender)
            .map(|it| it.loans.renew(&epochs));
        if let Some(renewed) = renewed {
            // The borrower asks again.
            let _ = shared.links.send(&from, Packet::Renewed { id, renewed });
        }
    }
}

async fn request(shared: &Shared) {
    let mut requests = FuturesUnordered::new();
    loop {
        let lease = shared.until(|state| taken(state).map(|it| it.lease).min()).await;
        // A lender that does not answer must not delay the next round.
        requests
            .by_ref()
            .chain(stream::pending())
            .take_until(sleep(lease / RENEWALS))
            .count()
            .await;
        // The turns of such a node do not end, so its lenders must not wait for them.
        if shared.node.is_hung() || shared.state.lock().lease().is_none() {
            continue;
        }
        let mut by_lender = BTreeMap::<_, Vec<_>>::new();
        for terms in taken(&shared.state.lock()) {
            by_lender.entry((terms.lender, terms.lease)).or_default().push(Arc::downgrade(&terms));
        }
        for ((lender, lease), loans) in by_lender {
            let parts = loans.chunks(LOANS_MAX);
            requests.extend(parts.map(|it| timeout(lease, renew(shared, lender, it.to_vec()))));
        }
    }
}

fn taken(state: &State) -> impl Iterator<Item = Arc<Terms>> {
    state.holdings.iter().flat_map(|it| &it.loans.taken).filter_map(Weak::upgrade)
}

/// Sends one request.
async fn renew(shared: &Shared, lender: SessionId, loans: Vec<Weak<Terms>>) -> Option<()> {
    let links = &shared.links;
    let node = shared.state.lock().table.sessions().get(&lender)?.enrolment.node.name.clone();
    let epochs = loans.iter().filter_map(Weak::upgrade).map(|it| it.epoch).collect();
    let packet = |id| Packet::Renewal(Renewal { id, lender, epochs });
    let since = Instant::now();
    let renewed =
        links.renewals.call(|id| links.send(&Path::direct(node), packet(id)).is_ok()).await?;
    for terms in loans.iter().filter_map(Weak::upgrade) {
        if renewed.epochs.contains(&terms.epoch) {
            terms.confirm(since, renewed.time);
        }
    }
    Some(())
}
