//! The runner of singletons, claimed names and spawned actors.

use std::any::TypeId;
use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use umbel_actors::__private::owned::{Grant, Stamp, wind_down};
use umbel_actors::__private::rendezvous;
use umbel_actors::codec::{DecodeError, Reader};
use umbel_actors::supervision::__private::contained;
use umbel_actors::{Address, ChildSpec, RemoteMessage, Restart, System};

use super::{Ownable, arguments};
use crate::clean_up::on_drop;
use crate::grants::{self as grants, Purpose};
use crate::holding::{Fate, Holding, Outcome, Runner, Transfer};
use crate::probe::Safeguard;
use crate::supervised::{STOP_TIME_MIN, Supervised};

/// A function that declares an actor, from its name and its encoded arguments.
type Declare<M> =
    dyn Fn(&System, String, Vec<u8>) -> Result<ChildSpec<Address<M>>, DecodeError> + Send + Sync;

/// The runner of one kind of actors.
pub(crate) struct ActorRunner<M: RemoteMessage> {
    declare: Box<Declare<M>>,
    arguments: Reader,
    /// The outcome of the first start, for the caller of a claim.
    pub(crate) first_start: OnceLock<Result<(), String>>,
}

impl<M: RemoteMessage> ActorRunner<M> {
    pub(crate) fn new<A: DeserializeOwned, O: Ownable<Form, Message = M>, Form>(
        make: impl Fn(A) -> O + Send + Sync + 'static,
    ) -> Arc<Self> {
        let make = Arc::new(make);
        let declare = move |system: &System, name, arguments: Vec<u8>| {
            let (make, decode) = (make.clone(), move || arguments::decode(&arguments));
            decode()?;
            Ok(O::declare(system, name, move || make(decode().expect("they were decoded before"))))
        };
        Arc::new(Self {
            declare: Box::new(declare),
            arguments: Reader::of::<A>(),
            first_start: OnceLock::new(),
        })
    }

    async fn hold(&self, holding: &Holding) -> Outcome {
        let Holding { shared, key, row, epoch, lease, .. } = holding;
        // Another group counts its epochs anew.
        let group = shared.state.lock().table.group().unwrap_or_default();
        let group = if shared.omits(Safeguard::Fence) { *epoch } else { group };
        let name = rendezvous::place(key.name.as_str().as_bytes()) ^ rendezvous::mixed(group);
        let stamp = Stamp { name, epoch: *epoch };
        shared.node.fence(stamp);
        let grant = Grant::new(lease.clone(), Some(stamp));
        let _revoke = on_drop(|| grant.revoke());
        let arguments = match &row.purpose {
            Purpose::Claimed { .. } => Vec::new(),
            Purpose::Placed { arguments, .. } => arguments.clone(),
        };
        let restart = match row.policy.restart {
            grants::Restart::Permanent => Restart::Permanent,
            grants::Restart::Transient => Restart::Transient,
            grants::Restart::Temporary => Restart::Temporary,
        };
        let system = shared.node.system();
        let child = contained::run(|| (self.declare)(system, format!("{key}@{epoch}"), arguments))?;
        let child = child.map_err(|why| format!("its arguments cannot be decoded: {why}"))?;
        let address = child.handle().clone();
        holding.resists_freeze.get_or_init(|| Box::new(move || address.has_linked_children()));
        let started = tokio::select! {
            biased;
            _ = holding.next_order() => return Ok(Fate::Stopped),
            started = Supervised::start(system, child, restart, grant.clone()) => started,
        };
        self.first_start.get_or_init(|| started.as_ref().map(drop).map_err(String::clone));
        shared.changed.send_replace(());
        let (actor, events) = started?;
        let wound_down = async {
            let usual = holding.serve(actor.id).await;
            let deadline = if shared.is_move_within_set { usual } else { shared.extend(usual) };
            grant.depart(deadline - STOP_TIME_MIN, deadline);
            // Local senders can keep an open mailbox busy for ever, so any further time is for the drain.
            let since = Instant::now();
            let time = (usual - STOP_TIME_MIN).saturating_duration_since(since);
            let is_idle = lease.timeout(time, wind_down(&actor.address)).await.is_some();
            // The time begins anew at a thaw.
            let delay = lease.thawed_at().unwrap_or(since).saturating_duration_since(since);
            (deadline.max(usual + delay), shared.move_within + (deadline - usual), is_idle)
        };
        let (deadline, within, is_idle) = tokio::select! {
            biased;
            ended = actor.ended(events) => {
                grant.losses().inspect(|losses| holding.report_loss(losses));
                return ended.map(|()| Fate::Stopped);
            }
            wound_down = wound_down => wound_down,
        };
        match (actor.stop(deadline).await, grant.losses()) {
            (true, None) => {}
            (true, Some(losses)) if is_idle => holding.report_loss(&losses),
            _ => holding.report_loss(&format!("it has not finished its work within {within:.0?}")),
        }
        Ok(Fate::Released)
    }
}

impl<M: RemoteMessage> Runner for ActorRunner<M> {
    fn run<'a>(&'a self, holding: &'a Holding, _: Transfer) -> BoxFuture<'a, Outcome> {
        Box::pin(self.hold(holding))
    }

    fn arguments(&self) -> Option<Reader> {
        Some(self.arguments)
    }

    fn messages(&self) -> TypeId {
        TypeId::of::<M>()
    }
}
