//! The gauges and warnings of a running node whose credentials expire.

use std::collections::BTreeMap;
use std::time::Duration;

use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use rcgen::{CertificateParams, date_time_ymd};
use umbel_actors::{Clock, System};
use umbel_cluster::{Credentials, Node};
use umbel_testkit::log::Warnings;

use super::company::Company;

const CERTIFICATE: &str = "umbel_certificate_expires_seconds";
const LIST: &str = "umbel_revocation_list_expires_seconds";
const NODE: &str = "umbel://shop/a";
const DAY_SECONDS: f64 = 86_400.0;

/// A clock that stands 31 days before the revocation lists of a [`Company`] expire.
#[derive(Debug)]
struct FirstOfDecember;

impl Clock for FirstOfDecember {
    fn now(&self) -> Duration {
        Duration::from_secs(date_time_ymd(2095, 12, 1).unix_timestamp().unsigned_abs())
    }
}

fn in_ten_days(certificate: &mut CertificateParams) {
    certificate.not_after = date_time_ymd(2095, 12, 11);
}

/// Runs a node for five minutes of the paused clock. Returns its gauges and its warnings.
async fn run(credentials: Credentials) -> (BTreeMap<String, f64>, String) {
    let (recorder, warnings) = (DebuggingRecorder::new(), Warnings::record());
    let _recording = metrics::set_default_local_recorder(&recorder);
    let system = System::builder("a").clock(FirstOfDecember).start();
    let node = Node::builder().credentials(credentials).system(system).listen("127.0.0.1:0");
    let node = node.start().await.unwrap();
    tokio::time::sleep(Duration::from_secs(300)).await;
    node.leave(Duration::from_secs(10)).await;
    let metrics = recorder.snapshotter().snapshot().into_vec();
    let gauges = metrics.into_iter().filter_map(|(key, _, _, value)| {
        let DebugValue::Gauge(value) = value else { return None };
        Some((key.key().name().to_owned(), value.into_inner()))
    });
    (gauges.collect(), warnings.text())
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_certificate_and_list_expire_soon_sets_gauges_and_warns_once() {
    let company = Company::new("acme");
    let list = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(list.path(), company.revoking(1.into())).unwrap();
    let credentials = company.credentials(&company.issue(&[NODE], in_ten_days), &[&company]);
    let (gauges, log) = run(credentials.unwrap().with_revocation_lists(list.path()).unwrap()).await;
    assert_eq!([gauges[CERTIFICATE], gauges[LIST]], [10.0 * DAY_SECONDS, 31.0 * DAY_SECONDS]);
    let lifetime = date_time_ymd(2095, 12, 11) - CertificateParams::default().not_before;
    assert_eq!(gauges["umbel_certificate_lifetime_seconds"], lifetime.as_seconds_f64());
    assert!(log.contains("the certificate of this node expires in 10 days"), "{log}");
    assert!(log.contains("a revocation list of this node expires in 31 days"), "{log}");
    assert_eq!(log.lines().count(), 2, "{log}");
}

#[tokio::test(start_paused = true)]
async fn an_intermediate_certificate_that_expires_first_sets_the_gauge_and_causes_a_warning() {
    let root = Company::new("acme");
    let (gauges, log) = run(root.authority_below(in_ten_days).node_below(&root, NODE)).await;
    assert_eq!(gauges[CERTIFICATE], 10.0 * DAY_SECONDS);
    assert!(log.contains("an intermediate certificate of this node expires in 10 days"), "{log}");
    assert_eq!(log.lines().count(), 1, "{log}");
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_certificates_last_long_does_not_warn() {
    let root = Company::new("acme");
    let (gauges, log) = run(root.authority_below(|_| {}).node_below(&root, NODE)).await;
    assert!(gauges[CERTIFICATE] > 365.0 * DAY_SECONDS && !gauges.contains_key(LIST), "{gauges:?}");
    assert_eq!(log, "");
}
