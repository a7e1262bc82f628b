//! A service that its placement keeps from starting.

use umbel_services::{ConfigFormat, HostOptions, ServiceManager, ServicesConfig};

use crate::cached_methods::log_of;
use crate::support::{desk, system};

#[tokio::test(start_paused = true)]
async fn a_service_that_is_placed_on_other_nodes_logs_why_it_does_not_start() {
    for (placement, is_skipped) in [("remote", true), ("anywhere", false)] {
        let text = format!("services.desk.placement = '{placement}'");
        let config = ServicesConfig::parse(&text, ConfigFormat::Toml, []).unwrap();
        let services = ServiceManager::builder(&system()).config(config).build();
        let (host, _book) = desk(HostOptions::default());
        let starting = async {
            assert_eq!(services.start(host).await.unwrap().is_none(), is_skipped);
        };
        let log = log_of(starting).await;
        assert_eq!(log.contains("its `placement` is `remote`"), is_skipped, "{log}");
    }
}
