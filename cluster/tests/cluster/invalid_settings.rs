//! Invalid settings are refused before anything is started, and the error says what to do.

use std::time::Duration;

use umbel_cluster::protocol::{Identity, PeersConfigError};
use umbel_cluster::{
    AddressError, Authority, IssueOptions, MemoryNetwork, Node, NodeBuilder, NodeConfig,
    RegisterError, StartError,
};

use crate::echo::{Echo, EchoMessage};

fn builder() -> NodeBuilder {
    let authority = Authority::create("test".parse().unwrap()).unwrap();
    let credentials = authority.issue(&"a".parse().unwrap(), &IssueOptions::new()).unwrap();
    Node::builder().credentials(credentials).listen("127.0.0.1:0")
}

#[tokio::test]
async fn an_endpoint_that_cannot_be_dialled_is_refused_and_the_error_names_the_setting() {
    for (endpoint, expected) in [
        (":7401", AddressError::NoHost),
        ("node-2.example.org", AddressError::NoPort),
        ("127.0.0.1:0", AddressError::PortZero),
    ] {
        for (builder, named) in [
            (builder().join(["127.0.0.1:1", endpoint]), "join"),
            (builder().advertise(endpoint), "advertise"),
        ] {
            match builder.start().await {
                Err(StartError::Endpoint { setting, endpoint: told, why }) => {
                    assert_eq!((setting, &*told, why), (named, endpoint, expected.clone()));
                }
                other => panic!("{endpoint}: {other:?}"),
            }
        }
    }
    let error = builder().join(["a b"]).start().await.unwrap_err();
    assert!(matches!(error, StartError::Endpoint { why: AddressError::Endpoint(_), .. }));
}

#[tokio::test]
async fn an_endpoint_that_tcp_cannot_dial_may_be_valid_for_another_transport() {
    let transport = MemoryNetwork::new().transport(Identity::from_uri("umbel://test/a").unwrap());
    let node = Node::builder().transport(transport).join(["somewhere"]).start().await.unwrap();
    node.leave(Duration::from_secs(10)).await;
}

#[tokio::test]
async fn a_limit_of_zero_is_refused_and_the_error_names_it() {
    let zero = Duration::ZERO;
    for (config, named) in [
        (NodeConfig { handshake_deadline: zero, ..NodeConfig::default() }, "handshake_deadline"),
        (NodeConfig { handshakes_max: 0, ..NodeConfig::default() }, "handshakes_max"),
    ] {
        match builder().config(config).start().await {
            Err(StartError::Config(PeersConfigError::Zero(field))) => assert_eq!(field, named),
            other => panic!("{named}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn registering_an_empty_name_is_refused() {
    let node = builder().start().await.unwrap();
    let idle = node.system().start(Echo).await.unwrap();
    let refused = node.register("", &idle).await;
    assert!(matches!(refused, Err(RegisterError::NoName)), "{refused:?}");
    assert!(node.discover::<EchoMessage>("").is_empty());
    node.register("idle", &idle).await.unwrap();
    node.leave(Duration::from_secs(10)).await;
}
