//! A service whose executions the tests can observe and block.

pub mod guide;
pub mod suite;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::sleep;
use umbel_actors::System;
use umbel_services::{
    CallContext, CallOptions, Failure, Handle, HandleBatch, HostOptions, Method, Methods, Service,
    ServiceHost, ServiceManager,
};

/// Returns its text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Echo(pub String);

impl Method for Echo {
    const NAME: &'static str = "echo";
    const IDEMPOTENT: bool = true;
    type Answer = String;
}

/// Waits for a permit of the gate, and returns the number of its attempt.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Wait;

impl Method for Wait {
    const NAME: &'static str = "wait";
    type Answer = u32;
}

/// Like `Wait`, but idempotent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WaitAgain;

impl Method for WaitAgain {
    const NAME: &'static str = "wait_again";
    const IDEMPOTENT: bool = true;
    type Answer = u32;
}

/// Works for this number of milliseconds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Work(pub u64);

impl Method for Work {
    const NAME: &'static str = "work";
    type Answer = ();
}

/// Fails in different ways.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Fail {
    Panic,
    Sold,
    /// Fails this number of times, and then succeeds.
    Locked(u64),
    /// Waits forever, and panics when it is dropped.
    Cling,
}

impl Method for Fail {
    const NAME: &'static str = "fail";
    type Answer = u64;
}

/// Squares a number, in batches. Returns the square and the size of the batch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Square(pub i64);

impl Method for Square {
    const NAME: &'static str = "square";
    type Answer = (i64, usize);
}

/// Counters and controls through which the tests observe and steer a service.
#[derive(Debug)]
pub struct Book {
    pub starts: AtomicUsize,
    pub stops: AtomicUsize,
    pub executed: AtomicUsize,
    pub running: AtomicUsize,
    pub running_max: AtomicUsize,
    /// Number of executions that were dropped before they finished.
    pub dropped: AtomicUsize,
    pub health: Mutex<Result<(), &'static str>>,
    /// `Wait` takes one permit for each execution.
    pub gate: Semaphore,
    pub headers: Mutex<BTreeMap<String, String>>,
}

impl Default for Book {
    fn default() -> Self {
        Self {
            starts: AtomicUsize::default(),
            stops: AtomicUsize::default(),
            executed: AtomicUsize::default(),
            running: AtomicUsize::default(),
            running_max: AtomicUsize::default(),
            dropped: AtomicUsize::default(),
            health: Mutex::new(Ok(())),
            gate: Semaphore::new(0),
            headers: Mutex::default(),
        }
    }
}

impl Book {
    pub fn executed(&self) -> usize {
        self.executed.load(Ordering::SeqCst)
    }

    pub fn running(&self) -> usize {
        self.running.load(Ordering::SeqCst)
    }

    pub fn dropped(&self) -> usize {
        self.dropped.load(Ordering::SeqCst)
    }

    pub fn starts(&self) -> usize {
        self.starts.load(Ordering::SeqCst)
    }
}

/// One execution. The flag is set when it finishes; otherwise it counts as dropped.
struct Execution<'a>(&'a Book, bool);

impl<'a> Execution<'a> {
    fn begin(book: &'a Book) -> Self {
        book.executed.fetch_add(1, Ordering::SeqCst);
        let running = book.running.fetch_add(1, Ordering::SeqCst) + 1;
        book.running_max.fetch_max(running, Ordering::SeqCst);
        Self(book, false)
    }

    fn end(mut self) {
        self.1 = true;
    }
}

impl Drop for Execution<'_> {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, Ordering::SeqCst);
        if !self.1 {
            self.0.dropped.fetch_add(1, Ordering::SeqCst);
        }
    }
}

pub struct Desk {
    book: Arc<Book>,
    /// How often `Locked` was executed since the last restart.
    locked: AtomicUsize,
}

impl Service for Desk {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods
            .on::<Echo>()
            .on::<Wait>()
            .on::<WaitAgain>()
            .on::<Work>()
            .on::<Fail>()
            .on_batch::<Square>(4)
    }

    async fn on_stop(&self) {
        self.book.stops.fetch_add(1, Ordering::SeqCst);
    }

    async fn health(&self) -> Result<(), Failure> {
        (*self.book.health.lock()).map_err(Failure::new)
    }
}

impl Handle<Echo> for Desk {
    async fn handle(&self, Echo(text): Echo, context: &CallContext) -> Result<String, Failure> {
        Execution::begin(&self.book).end();
        self.book.headers.lock().clone_from(&context.headers);
        Ok(text)
    }
}

impl Desk {
    async fn wait(&self, context: &CallContext) -> Result<u32, Failure> {
        let execution = Execution::begin(&self.book);
        self.book.gate.acquire().await?.forget();
        execution.end();
        Ok(context.attempt)
    }
}

impl Handle<Wait> for Desk {
    async fn handle(&self, _: Wait, context: &CallContext) -> Result<u32, Failure> {
        self.wait(context).await
    }
}

impl Handle<WaitAgain> for Desk {
    async fn handle(&self, _: WaitAgain, context: &CallContext) -> Result<u32, Failure> {
        self.wait(context).await
    }
}

impl Handle<Work> for Desk {
    async fn handle(&self, Work(millis): Work, _: &CallContext) -> Result<(), Failure> {
        let execution = Execution::begin(&self.book);
        sleep(Duration::from_millis(millis)).await;
        execution.end();
        Ok(())
    }
}

struct PanicOnDrop;

impl Drop for PanicOnDrop {
    fn drop(&mut self) {
        panic!("panic on drop");
    }
}

impl Handle<Fail> for Desk {
    async fn handle(&self, fail: Fail, _: &CallContext) -> Result<u64, Failure> {
        Execution::begin(&self.book).end();
        match fail {
            Fail::Panic => panic!("the desk has collapsed"),
            Fail::Cling => {
                let _panic_on_drop = PanicOnDrop;
                std::future::pending().await
            }
            Fail::Sold => Err(Failure::new("all are sold").code("sold_out")),
            Fail::Locked(times) => {
                let before = self.locked.fetch_add(1, Ordering::SeqCst) as u64;
                if before < times {
                    return Err(Failure::new("it is locked").transient());
                }
                Ok(before)
            }
        }
    }
}

impl HandleBatch<Square> for Desk {
    async fn handle_batch(&self, squares: Vec<Square>) -> Vec<Result<(i64, usize), Failure>> {
        let (execution, count) = (Execution::begin(&self.book), squares.len());
        sleep(Duration::from_millis(10)).await;
        execution.end();
        if squares.iter().any(|square| square.0 == -13) {
            panic!("thirteen");
        }
        squares.into_iter().map(|Square(number)| Ok((number * number, count))).collect()
    }
}

/// Returns a host for the service `desk`, and its counters and controls.
pub fn desk(options: HostOptions) -> (ServiceHost<Desk>, Arc<Book>) {
    let book = Arc::new(Book::default());
    let seen = book.clone();
    let make = move || {
        seen.starts.fetch_add(1, Ordering::SeqCst);
        Desk { book: seen.clone(), locked: AtomicUsize::new(0) }
    };
    (ServiceHost::new("desk", make).options(options), book)
}

pub fn system() -> System {
    System::builder("test").seed(7).start()
}

pub fn manager() -> ServiceManager {
    ServiceManager::new(&system())
}

/// Options for a single attempt.
pub fn once() -> CallOptions {
    CallOptions::new().retries(0)
}

/// Waits until `condition` holds, while other tasks run.
pub async fn until(what: &str, condition: impl Fn() -> bool) {
    crate::until(Duration::from_secs(120), what, async || condition()).await;
}
