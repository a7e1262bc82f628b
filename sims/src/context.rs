//! The simulation that runs on this thread.
//!
//! The functions of libc, the panic hook and `sometimes!` get no argument that names their world, so they look here.
//!
//! **Invariant:** the context has no destructor, so it can be read at any time: before `main`, from an allocator, and
//! while its thread ends. The code that puts a value into it must take that value out again.

use std::cell::{Cell, RefCell};
use std::mem::ManuallyDrop;

use crate::ambient::Ambient;
use crate::assertions::Assertions;
use crate::kernel::Caller;

/// The state of a simulated thread. It is empty on all other threads.
pub(crate) struct Context {
    pub(crate) ambient: Cell<Option<Ambient>>,
    pub(crate) assertions: RefCell<Assertions>,
    /// The process that this thread runs. `None` while its kernel answers a call.
    pub(crate) caller: Cell<Option<Caller>>,
    /// The readings of the monotonic clock since it was set.
    pub(crate) readings: Cell<u64>,
    /// On the thread of a test, its calls of [`search`](crate::search()). Its processes count them too, to find their own.
    pub(crate) searches: Cell<u64>,
    pub(crate) threads_started: Cell<u64>,
    pub(crate) wall_clock_reads: Cell<u64>,
}

thread_local! {
    pub(crate) static CONTEXT: ManuallyDrop<Context> = const { ManuallyDrop::new(Context::empty()) };
}

/// The part of the context that belongs to the whole world, on its way to the thread that runs next.
#[derive(Default)]
pub(crate) struct Handover {
    ambient: Option<Ambient>,
    assertions: Assertions,
}

impl Context {
    const fn empty() -> Self {
        Self {
            ambient: Cell::new(None),
            assertions: RefCell::new(Assertions::NONE),
            caller: Cell::new(None),
            readings: Cell::new(0),
            searches: Cell::new(0),
            threads_started: Cell::new(0),
            wall_clock_reads: Cell::new(0),
        }
    }
}

impl Handover {
    /// Takes the world from this thread.
    pub(crate) fn take() -> Self {
        CONTEXT.with(|it| Self { ambient: it.ambient.take(), assertions: it.assertions.take() })
    }

    /// Lets this thread go on with the world.
    pub(crate) fn resume(self) {
        CONTEXT.with(|context| {
            context.ambient.set(self.ambient);
            context.assertions.replace(self.assertions);
            context.readings.set(0);
        });
    }
}
