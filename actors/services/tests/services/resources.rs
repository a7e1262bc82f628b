//! A service whose value owns an exclusive resource.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use crate::support::manager;
use umbel_services::{
    CallContext, Failure, Handle, HostOptions, Method, Methods, Service, ServiceHost,
};

/// Owns an exclusive resource, such as a port.
struct Owner {
    owned: Arc<AtomicBool>,
}

impl Service for Owner {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Hold>()
    }

    async fn on_start(&self) -> Result<(), Failure> {
        match self.owned.swap(true, Ordering::SeqCst) {
            false => Ok(()),
            true => Err(Failure::new("another incarnation still owns it")),
        }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.owned.store(false, Ordering::SeqCst);
    }
}

/// A request that is never answered.
#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Hold;

impl Method for Hold {
    const NAME: &'static str = "hold";
    type Answer = ();
}

impl Handle<Hold> for Owner {
    async fn handle(&self, Hold: Hold, _: &CallContext) -> Result<(), Failure> {
        std::future::pending().await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resources_of_an_incarnation_are_released_before_the_next_one_starts() {
    let services = manager();
    let owned = Arc::new(AtomicBool::new(false));
    let starts = Arc::new(AtomicUsize::new(0));
    let counted = starts.clone();
    let make = move || {
        counted.fetch_add(1, Ordering::SeqCst);
        Owner { owned: owned.clone() }
    };
    let options = HostOptions { max_restarts: 1_000, ..HostOptions::default() };
    let host = ServiceHost::new("owner", make).options(options);
    let owner = services.start(host).await.unwrap().unwrap();
    for _ in 0..20 {
        let call = services.call("owner", Hold);
        let killed = async {
            while owner.figures().running == 0 {
                tokio::task::yield_now().await;
            }
            let incarnation = owner.address().watch();
            owner.supervisor().cell().get_children()[0].kill();
            incarnation.await;
        };
        let (answer, ()) = tokio::join!(call, killed);
        answer.unwrap_err();
    }
    services.call_json("owner", "nothing", serde_json::Value::Null).await.unwrap_err();
    assert_eq!(starts.load(Ordering::SeqCst), 21);
}
