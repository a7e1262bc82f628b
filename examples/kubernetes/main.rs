//! A service for Kubernetes that counts the visits of pages. Each pod is a voter, and holds a part
//! of the counters.
//!
//! ```sh
//! cargo build --release -p umbel-examples --example kubernetes
//! ```
//!
//! The program runs in the pods of `visits.yaml`, which gives it its arguments, its address, its
//! certificate and its disk. `docs/operations/kubernetes.md` has the steps.

use std::error::Error;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel::actors::storage::DirStorage;
use umbel::cluster::Dns;
use umbel::hosting::{CertificateFiles, Host};
use umbel::http::axum::extract::{Path, State};
use umbel::http::axum::{Router, http::StatusCode, routing::post};
use umbel::http::{HttpServer, Routes};
use umbel::ownership::{Entities, Entity, EntityContext, EntityOptions, Ownership};
use umbel::{Message, Node, Reply};

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Visit(Reply<u64>);

#[derive(Default, Serialize, Deserialize)]
struct Page {
    visits: u64,
}

impl Entity for Page {
    type Key = String;
    type Message = Visit;

    fn handle(&mut self, Visit(reply): Visit, _: &mut EntityContext<'_, Self>) {
        self.visits += 1;
        reply.send(self.visits);
    }
}

async fn visit(
    State(pages): State<Entities<Page>>,
    Path(page): Path<String>,
) -> (StatusCode, String) {
    match pages.ask(page, Visit).await {
        Ok(visits) => (StatusCode::OK, format!("{visits}\n")),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_env_filter("info,openraft=off").with_ansi(false).init();
    let arguments: Vec<_> = std::env::args().collect();
    let (Ok(ip), [_, service, voters @ ..]) = (std::env::var("POD_IP"), &arguments[..]) else {
        return Err("set POD_IP, and give the headless Service and the first voters".into());
    };
    let ip: IpAddr = ip.parse()?;
    let at = |port| SocketAddr::new(ip, port).to_string();

    // Pods that start together enter DNS one after the other, so ask it often.
    let seeds = Dns::new(service).every(Duration::from_secs(2));
    let node = Node::builder().listen(at(7401)).discover(seeds).version(env!("CARGO_PKG_VERSION"));
    let host = Host::builder(node)
        .certificates(CertificateFiles::in_directory("/certs"))
        .probes(at(7402))
        .leave_within(Duration::from_secs(45))
        .start()
        .await?;

    // A pod that gives up restarts ever more rarely, and would then miss the other voters.
    let owned = Ownership::builder(host.node())
        .voters(voters)
        .storage(Arc::new(DirStorage::open("/data/voter").await?))
        .start_within(Duration::from_secs(3600))
        .start()
        .await?;
    let pages = owned.entities_with::<Page>("pages", EntityOptions::new().move_states()).await?;

    let routes = Routes::new();
    let _mounted =
        routes.mount("/visits", Router::new().route("/{page}", post(visit)).with_state(pages))?;
    let server = HttpServer::builder(routes).listen(at(8080)).start().await?;

    let report = host.run().await?; // ready from here on, until SIGTERM
    server.shutdown(Duration::from_secs(5)).await;
    println!("left the cluster: {report}");
    Ok(())
}
