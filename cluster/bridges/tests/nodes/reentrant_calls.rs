//! Tests of services on two nodes that wait for each other.

use umbel_bridges::services::ClusterDirectory;
use umbel_cluster::Node;
use umbel_services::{HostOptions, ServiceManager};
use umbel_testkit::cluster::Cluster;
use umbel_testkit::services::guide::{self, Running, Visit, names};

fn services(node: &Node) -> ServiceManager {
    ServiceManager::builder(node.system()).directory(ClusterDirectory::new(node)).build()
}

#[tokio::test]
async fn a_call_that_comes_back_from_another_node_is_answered() {
    let cluster = Cluster::new();
    let a = cluster.node("a", None).await;
    let b = cluster.node("b", Some(&a)).await;
    let (on_a, on_b) = (services(&a), services(&b));
    let options = || HostOptions { workers: 2, ..HostOptions::default() };
    let _catalog = guide::start(&on_a, "catalog", options(), &Running::default()).await;
    let _pricing = guide::start(&on_b, "pricing", options(), &Running::default()).await;
    let there_and_back = Visit(names(&["pricing", "catalog", "pricing"]));
    let answers = guide::at_once(&on_a, 10, "catalog", there_and_back).await;
    assert_eq!(answers, vec![Ok(3); 10]);
}

#[tokio::test]
async fn instances_of_one_service_on_two_nodes_that_call_each_other_answer() {
    let cluster = Cluster::new();
    let a = cluster.node("a", None).await;
    let b = cluster.node("b", Some(&a)).await;
    let (on_a, on_b) = (services(&a), services(&b));
    let options = || HostOptions { workers: 2, ..HostOptions::default() };
    let first = guide::start(&on_a, "catalog", options(), &Running::default()).await;
    let second = guide::start(&on_b, "catalog", options(), &Running::default()).await;
    for services in [&on_a, &on_b] {
        while services.service("catalog").figures().await.len() != 2 {
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
    }
    let answers = guide::at_once(&on_a, 20, "catalog", Visit(names(&["catalog", "catalog"]))).await;
    assert_eq!(answers, vec![Ok(2); 20]);
    assert!(first.figures().answered > 0 && second.figures().answered > 0);
}
