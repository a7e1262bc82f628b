//! The interface of a slot to links.
//!
//! Decoding and delivery take 25 % of a remote tell to an actor without batches. The actor's loop
//! takes 40 to 45 %, the sender 13 %, and TLS and system calls 8 %.

use std::any::Any;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::BoxFuture;

use super::Slot;
use crate::ask::reply;
use crate::codec::Limits;
use crate::mailbox::envelope::{Admission, Asks, Charge, Envelope, RareMeta};
use crate::mailbox::restart_buffer::{Blocked, Rejected};
use crate::message::{Codec, Message};
use crate::trace::TraceContext;
use crate::watch::{Exit, Watch};
use crate::wire::{Deliver, Unanswered};

impl<M: Message> Slot<M> {
    /// Returns the codec for messages of this schema, or the reason why the actor does not take
    /// them.
    fn codec(&self, schema: u32) -> Result<&'static Codec<M>, Unanswered> {
        let Some(codec) = &M::CODEC else {
            return Err(Unanswered::Undecodable(format!("`{}` does not cross nodes", M::NAME)));
        };
        if schema != M::FINGERPRINT {
            return Err(Unanswered::Undecodable(format!(
                "the sender's definition of the message differs from `{}` here",
                M::NAME
            )));
        }
        if self.is_gone() { Err(Unanswered::NoSuchActor) } else { Ok(codec) }
    }

    #[cold]
    fn deliver_while_restarting(
        &self,
        envelope: Envelope<M>,
        bytes: usize,
    ) -> Result<(), Unanswered> {
        let taken = self.restart_buffer.deliver(envelope, bytes, |envelope| {
            let envelope = match self.current.load().get() {
                Some(incarnation) => match incarnation.push_from_link(envelope) {
                    Ok(()) => return Ok(()),
                    Err(back) => back,
                },
                None => envelope,
            };
            let gone = self.gone.load(Ordering::Acquire);
            Err((envelope, if gone { Blocked::Gone } else { Blocked::Restarting }))
        });
        let (envelope, why) = match taken {
            Ok(()) => return Ok(()),
            Err(Rejected::Full(envelope)) => (envelope, Unanswered::Restarting),
            Err(Rejected::Gone(envelope)) => (envelope, Unanswered::NoSuchActor),
        };
        // A panic in the message's `Drop` does not change the reason.
        let _ = guarded(|| drop(envelope));
        Err(why)
    }
}

/// Decodes a message that came over a link.
fn decode<M>(
    codec: &Codec<M>,
    bytes: &[u8],
    limits: Limits,
    trace: Option<TraceContext>,
) -> Result<Envelope<M>, Unanswered> {
    let (decoded, asks) = guarded(|| reply::collect_asks(|| (codec.decode)(bytes, limits)))?;
    let message = decoded.map_err(|why| Unanswered::Undecodable(why.to_string()))?;
    let asks = (!asks.is_empty()).then(|| Asks::Remote(asks));
    let has_rare = asks.is_some() || trace.is_some();
    let rare = has_rare.then(|| Box::new(RareMeta { asks, charge: None, trace }));
    Ok(Envelope { message, admission: Admission::Link, rare })
}

/// Runs code of the user, a `Deserialize` or a `Drop`. The peer's data may make it panic, which
/// must not end the link.
fn guarded<R>(work: impl FnOnce() -> R) -> Result<R, Unanswered> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|_| Unanswered::panicked())
}

impl<M: Message> Deliver for Slot<M> {
    fn id(&self) -> u64 {
        self.id
    }

    fn schema(&self) -> (&'static str, u32) {
        (M::NAME, M::FINGERPRINT)
    }

    fn deliver(
        &self,
        batch: &[&[u8]],
        schema: u32,
        limits: Limits,
        charge: Charge,
        mut trace: Option<TraceContext>,
    ) -> Vec<Unanswered> {
        let codec = match self.codec(schema) {
            Ok(codec) => codec,
            Err(why) => return vec![why; batch.len()],
        };
        let (mut undelivered, mut bad) = (Vec::new(), Vec::new());
        let mut decoded = VecDeque::with_capacity(batch.len());
        for (place, bytes) in batch.iter().enumerate() {
            match decode(codec, bytes, limits, trace.take()) {
                Ok(envelope) => decoded.push_back(envelope),
                Err(why) => {
                    undelivered.push(why);
                    bad.push(place);
                }
            }
        }
        let good = decoded.len();
        let Some(last) = decoded.back_mut() else { return undelivered };
        last.rare.get_or_insert_default().charge = Some(charge);
        // The link's credit limits these messages. Waiting for room would stall the whole lane.
        if let Some(incarnation) = self.current.load().get() {
            incarnation.push_batch_from_link(&mut decoded);
        }
        if !decoded.is_empty() {
            let places = (0..batch.len()).filter(|place| !bad.contains(place));
            let left = places.skip(good - decoded.len()).zip(decoded);
            let taken =
                left.map(|(place, left)| self.deliver_while_restarting(left, batch[place].len()));
            undelivered.extend(taken.filter_map(Result::err));
        }
        undelivered
    }

    fn watch(&self) -> Watch {
        match self.incarnation() {
            Some(incarnation) => incarnation.watch(),
            None => Watch::ended(Exit::NoSuchActor),
        }
    }

    fn gets_on(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                let changed = self.changed.notified();
                tokio::pin!(changed);
                changed.as_mut().enable();
                let current = self.current.get();
                let Some(current) = current else {
                    changed.await;
                    continue;
                };
                tokio::select! {
                    biased;
                    () = current.progress.wait() => return,
                    // The next incarnation may make progress.
                    () = changed => {}
                }
            }
        })
    }

    fn depth(&self) -> u64 {
        self.depth()
    }

    fn takes_messages(&self) -> bool {
        self.takes_messages()
    }

    fn on_takes_messages_changed(&self, then: Arc<dyn Fn() + Send + Sync>) {
        self.listeners.add(then);
    }

    fn kill(&self) -> bool {
        self.current.load().get().map(|current| current.actor.kill()).is_some()
    }

    fn on_gone(&self, then: Box<dyn FnOnce() + Send>) {
        let mut on_gone = self.on_gone.lock();
        if !self.gone.load(Ordering::Acquire) {
            on_gone.push(then);
        } else {
            drop(on_gone);
            then();
        }
    }

    fn as_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync> {
        self
    }
}
