use std::path::Path;

use tempfile::tempdir;
use umbel_cluster::{Identity, MemoryNetwork, NodeBuilder};

use crate::app::App;
use crate::builder::AppBuilder;
use crate::closing::Closing;
use crate::process::Process;

/// An address on a network in memory.
const ADDRESS: &str = "127.0.0.1:7400";

/// Returns a development application whose node opens no socket.
fn development(folder: &Path) -> AppBuilder {
    let identity = Identity::new("dev".parse().unwrap(), "shop".parse().unwrap());
    let transport = MemoryNetwork::new().transport(identity);
    App::builder("shop").isolated(folder).with_node(|it| it.transport(transport))
}

/// Starts only the node. It keeps its place in the folder until the `Closing` is dropped.
async fn start(mut app: AppBuilder) -> (Process, Closing) {
    let (settings, closing) = (app.take_settings().unwrap(), Closing::default());
    let (process, _) = app.node.start(&settings, &closing).await.unwrap();
    (process, closing)
}

async fn is_alone(app: AppBuilder) -> bool {
    let (process, _closing) = start(app).await;
    process.peers.are_absent()
}

#[tokio::test(start_paused = true)]
async fn a_single_production_process_is_alone_unless_its_program_adds_an_address_or_a_seed() {
    let folder = tempdir().unwrap();
    let app = || App::builder("shop").isolated(&folder).setting("app.mode", "production");
    assert!(is_alone(app()).await);
    assert!(!is_alone(app().with_node(|it| it.listen("127.0.0.1:0"))).await);
    assert!(!is_alone(app().with_node(|it| it.join([ADDRESS]))).await);
}

#[tokio::test(start_paused = true)]
async fn a_development_node_is_alone_only_while_no_neighbour_runs() {
    let folder = tempdir().unwrap();
    let (first, _closing) = start(development(folder.path())).await;
    assert!(first.peers.are_absent());
    let (second, closing) = start(development(folder.path())).await;
    assert!(!first.peers.are_absent() && !second.peers.are_absent());
    drop(closing);
    assert!(first.peers.are_absent());
}

#[tokio::test(start_paused = true)]
async fn a_development_node_with_a_fixed_port_an_advertised_address_or_a_seed_is_never_alone() {
    type Change = fn(NodeBuilder) -> NodeBuilder;
    let changes: [(_, Change); 3] = [
        ("listen", |it| it.listen(ADDRESS)),
        ("advertise", |it| it.advertise(ADDRESS)),
        ("join", |it| it.join([ADDRESS])),
    ];
    for (name, change) in changes {
        let folder = tempdir().unwrap();
        assert!(!is_alone(development(folder.path()).with_node(change)).await, "{name}");
    }
}
