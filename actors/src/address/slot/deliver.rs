//! The interface of a slot to links.
//!
//! Decoding and delivery take 25 % of a remote tell to an actor without batches. The actor's loop
//! takes 40 to 45 %, the sender 13 %, and TLS and system calls 8 %.

use std::any::Any;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::{AnySlot, ErasedSlot, Position, Receipt, Slot};
use crate::codec::{DecodeError, Limits};
use crate::lifecycle::watch::Watch;
use crate::lifecycle::{AnyIncarnation, Phase, Request};
use crate::mailbox::envelope::{Admission, Charge, Envelope, Meta, RareMeta};
use crate::mailbox::restart_buffer::{Blocked, Rejected};
use crate::message::ask::reply::{self, DecodedAsks};
use crate::message::trace::TraceContext;
use crate::message::{Codec, Message};
use crate::wire::{Deliver, Unanswered};

/// The arguments of [`Deliver::deliver`].
pub(crate) struct Delivery<'a> {
    pub(crate) batch: &'a [&'a [u8]],
    pub(crate) schema: u32,
    pub(crate) limits: Limits,
    pub(crate) charge: Charge,
    pub(crate) trace: Option<TraceContext>,
}

impl<M: Message> Slot<M> {
    /// Decodes messages of the type `T`, converts them, and puts them into the mailbox. Returns the
    /// reason for each that could not be delivered.
    pub(crate) fn deliver_as<T: Message>(
        &self,
        Delivery { batch, schema, limits, charge, mut trace }: Delivery<'_>,
        convert: impl Fn(T) -> M,
    ) -> Vec<Unanswered> {
        let codec = match codec::<T>(schema) {
            Ok(_) if self.head.is_gone() => return vec![Unanswered::NoSuchActor; batch.len()],
            Ok(codec) => codec,
            Err(why) => return vec![why; batch.len()],
        };
        let (mut undelivered, mut bad) = (Vec::new(), Vec::new());
        let mut decoded = VecDeque::with_capacity(batch.len());
        for (place, bytes) in batch.iter().enumerate() {
            let trace = trace.take();
            let read = guarded(|| {
                let asks = DecodedAsks::begin();
                let message = (codec.decode)(bytes, limits).map_err(refusal::<T>)?;
                reply::find_readers(&mut |into, max| (codec.encode)(&message, into, max));
                decoded.push_back(Envelope { message: convert(message), meta: meta(&asks, trace) });
                Ok(())
            });
            if let Err(why) | Ok(Err(why)) = read {
                undelivered.push(why);
                bad.push(place);
            }
        }
        let good = decoded.len();
        let Some(last) = decoded.back_mut() else { return undelivered };
        last.meta.rare().charge = Some(charge);
        // The link's credit limits these messages. Waiting for room would stall the whole lane.
        if let Some(incarnation) = self.current.load().get() {
            incarnation.send_all_beyond(&mut decoded);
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

    #[cold]
    fn deliver_while_restarting(
        &self,
        envelope: Envelope<M>,
        bytes: usize,
    ) -> Result<(), Unanswered> {
        let (envelope, why) = match self.buffer(envelope, bytes.max(1)) {
            Ok(()) => return Ok(()),
            Err(Rejected::Full(envelope)) => (envelope, &Unanswered::Restarting),
            Err(Rejected::Gone(envelope)) => (envelope, &Unanswered::NoSuchActor),
        };
        // A panic in the message's `Drop` does not change the reason.
        let _ = guarded(|| drop(envelope));
        Err(why.clone())
    }

    /// Keeps a message for the next incarnation, unless one takes it by now. `bytes` is the length
    /// of its encoding, or zero if it is from this node.
    pub(super) fn buffer(
        &self,
        mut envelope: Envelope<M>,
        bytes: usize,
    ) -> Result<(), Rejected<M>> {
        let receipt = self.head.receipt(&mut envelope.meta, Position::Last);
        self.restart_buffer.deliver(envelope, bytes, |mut envelope| {
            if let Some(incarnation) = self.current.load().get() {
                let Err(refused) = incarnation.send_beyond(envelope) else { return Ok(()) };
                envelope = refused;
            }
            Err((envelope, if self.may_start() { Blocked::Restarting } else { Blocked::Gone }))
        })?;
        receipt.iter().for_each(Receipt::report);
        Ok(())
    }
}

/// Waits until an actor is ready for its next message.
fn until_progress(slot: Arc<dyn AnySlot>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            let changed = pin!(slot.head().changed.notified());
            let Some(current) = slot.any_incarnation() else {
                changed.await;
                continue;
            };
            tokio::select! {
                biased;
                () = current.lifecycle().progress.wait() => return,
                // The next incarnation may make progress.
                () = changed => {}
            }
        }
    })
}

/// Returns the codec for messages of this schema, or the reason why they are not of the type `T`.
fn codec<T: Message>(schema: u32) -> Result<&'static Codec<T>, Unanswered> {
    let Some(codec) = &T::CODEC else {
        return Err(Unanswered::Undecodable(format!("`{}` does not cross nodes", T::NAME)));
    };
    if schema != T::FINGERPRINT {
        return Err(Unanswered::Undecodable(format!(
            "the sender's definition of the message differs from `{}` here",
            T::NAME
        )));
    }
    Ok(codec)
}

/// Returns the reason that the sender of a message gets, if it cannot be decoded as a `T`.
#[cold]
fn refusal<T: Message>(why: DecodeError) -> Unanswered {
    match why {
        why if T::METHOD_NAMES.is_empty() => Unanswered::Undecodable(why.to_string()),
        DecodeError::Malformed(why) => Unanswered::Unsupported(why),
        why => Unanswered::Unsupported(why.to_string()),
    }
}

#[inline]
fn meta(asks: &DecodedAsks, trace: Option<TraceContext>) -> Meta {
    let asks = asks.take();
    let has_rare = !asks.is_empty() || trace.is_some();
    let rare = has_rare.then(|| Box::new(RareMeta { asks, trace, ..RareMeta::default() }));
    Meta { admission: Admission::Beyond, ask: None, rare }
}

/// Runs code of the user, a `Deserialize` or a `Drop`. The peer's data may make it panic, which
/// must not end the link.
fn guarded<R>(work: impl FnOnce() -> R) -> Result<R, Unanswered> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|_| Unanswered::panicked())
}

impl<M: Message> Deliver for Slot<M> {
    fn id(&self) -> u64 {
        self.head.id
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
        trace: Option<TraceContext>,
    ) -> Vec<Unanswered> {
        self.deliver_as(Delivery { batch, schema, limits, charge, trace }, |message: M| message)
    }

    fn watch(&self) -> Watch {
        self.head.watch()
    }

    fn gets_on(self: Arc<Self>) -> BoxFuture<'static, ()> {
        until_progress(self)
    }

    fn is_frozen(&self) -> bool {
        self.head.grant.get().is_some_and(|grant| grant.lease.is_frozen())
    }

    fn depth(&self) -> u64 {
        AnySlot::depth(self)
    }

    fn takes_messages(&self) -> bool {
        self.current.load().get().is_some_and(|current| {
            let lifecycle = &current.lifecycle;
            lifecycle.state().phase() == Phase::Running && !lifecycle.gate.is_closed()
        })
    }

    fn on_takes_messages_changed(&self, then: Arc<dyn Fn() + Send + Sync>) {
        self.head.add_listener(then);
    }

    fn kill(&self) -> bool {
        self.incarnation().map(|current| current.request(Request::Kill)).is_some()
    }

    fn on_gone(&self, then: Box<dyn FnOnce() + Send>) {
        self.head.on_gone(then);
    }

    fn erased_slot(self: Arc<Self>) -> Option<ErasedSlot> {
        Some(ErasedSlot(self))
    }

    fn as_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync> {
        self
    }
}
