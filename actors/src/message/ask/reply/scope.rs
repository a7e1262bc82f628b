//! The facts that a reply needs about the message around it. `Deserialize` and `Drop` have no argument for them.

use std::any::TypeId;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::mem::take;
use std::sync::{Arc, OnceLock};

use crate::codec::{Reader, pass};
use crate::mailbox::envelope::RemoteAsk;
use crate::wire::{Encode, Unanswered};

thread_local! {
    static SCOPE: Scope = const { Scope::new() };
    static TABLES: RefCell<Tables> =
        const { RefCell::new(Tables { asks: Vec::new(), readers: BTreeMap::new() }) };
}

/// The message that this thread decodes or drops. It has no destructor, which would make each access slower.
struct Scope {
    /// The reason that the callers of dropped replies get.
    drop_reason: Cell<&'static Unanswered>,
    /// The number of remote asks so far, or `None` if no message is being decoded.
    ask_count: Cell<Option<usize>>,
    /// True if a reply was decoded whose type has no reader yet.
    lacks_reader: Cell<bool>,
}

impl Scope {
    const fn new() -> Self {
        Self {
            drop_reason: Cell::new(&Unanswered::Dropped),
            ask_count: Cell::new(None),
            lacks_reader: Cell::new(false),
        }
    }
}

/// The part of the scope that only a message with a reply needs.
struct Tables {
    asks: Vec<Arc<dyn RemoteAsk>>,
    /// The reader of each type of answers.
    readers: BTreeMap<TypeId, Reader>,
}

/// The reader of the answer to a remote ask.
pub(super) enum AnswerReader {
    Known(Reader),
    /// [`find_readers`] sets it.
    Late(OnceLock<Reader>),
}

/// Drops a value that contains replies. Their callers get `why` as the reason.
pub(crate) fn drop_with_reason<T>(why: &'static Unanswered, holding: T) {
    let _restore = DropReason::set(why);
    drop(holding);
}

pub(super) fn drop_reason() -> Unanswered {
    SCOPE.with(|scope| scope.drop_reason.get()).clone()
}

/// A guard that restores the previous reason.
struct DropReason(&'static Unanswered);

impl DropReason {
    fn set(why: &'static Unanswered) -> Self {
        Self(SCOPE.with(|scope| scope.drop_reason.replace(why)))
    }
}

impl Drop for DropReason {
    fn drop(&mut self) {
        SCOPE.with(|scope| scope.drop_reason.set(self.0));
    }
}

/// A guard that collects the remote asks in the message that this thread decodes.
pub(crate) struct DecodedAsks(());

impl DecodedAsks {
    #[inline]
    pub(crate) fn begin() -> Self {
        SCOPE.with(|scope| scope.ask_count.set(Some(0)));
        Self(())
    }

    /// Decodes a part of the message without collecting its asks.
    pub(crate) fn ignoring<R>(decode: impl FnOnce() -> R) -> R {
        let count = SCOPE.with(|scope| scope.ask_count.take());
        let decoded = decode();
        SCOPE.with(|scope| scope.ask_count.set(count));
        decoded
    }

    /// Returns the asks, and collects no more.
    #[inline]
    pub(crate) fn take(&self) -> Vec<Arc<dyn RemoteAsk>> {
        if SCOPE.with(|scope| scope.ask_count.take()) > Some(0) {
            TABLES.with_borrow_mut(|tables| take(&mut tables.asks))
        } else {
            Vec::new()
        }
    }
}

impl Drop for DecodedAsks {
    #[inline]
    fn drop(&mut self) {
        // Asks are left if the decoding has failed or panicked.
        if SCOPE.with(|scope| scope.ask_count.get()).is_some() {
            self.take();
        }
    }
}

pub(super) fn collect(ask: Arc<dyn RemoteAsk>) {
    let Some(found) = SCOPE.with(|scope| scope.ask_count.get()).filter(|_| !pass::is_trial())
    else {
        return;
    };
    SCOPE.with(|scope| scope.ask_count.set(Some(found + 1)));
    TABLES.with_borrow_mut(|Tables { asks, .. }| {
        // These belong to untagged variants that did not fit.
        while asks.pop_if(|discarded| Arc::strong_count(discarded) == 1).is_some() {}
        asks.push(ask);
    });
}

/// Gives the replies in a decoded message the readers of their answers. `encode` encodes that message.
///
/// The form of an answer depends on its `Deserialize`, but only the `Serialize` of a reply has that bound.
/// So a thread serializes the first message with each type of answers, in a trial.
#[inline]
pub(crate) fn find_readers(encode: Encode<'_>) {
    if SCOPE.with(|scope| scope.lacks_reader.take()) {
        pass::trial(|| encode(&mut Vec::new(), usize::MAX / 2));
    }
}

impl AnswerReader {
    pub(super) fn of(answer: TypeId) -> Self {
        if !pass::is_trial() {
            match TABLES.with_borrow(|tables| tables.readers.get(&answer).copied()) {
                Some(reader) => return Self::Known(reader),
                None => SCOPE.with(|scope| scope.lacks_reader.set(true)),
            }
        }
        Self::Late(OnceLock::new())
    }

    pub(super) fn learn(&self, answer: TypeId, reader: Reader) {
        if matches!(self, Self::Late(late) if late.set(reader).is_ok()) {
            TABLES.with_borrow_mut(|tables| tables.readers.insert(answer, reader));
        }
    }

    pub(super) fn get(&self) -> Option<Reader> {
        match self {
            Self::Known(reader) => Some(*reader),
            Self::Late(late) => late.get().copied(),
        }
    }
}
