//! The resources of a node. Only a process can count its own tasks, so the nodes of these tests are
//! the test program itself, which serves the chat's rooms and one more route.

use std::collections::BTreeMap;
use std::fs;

use axum::{Json, Router, extract::State, routing::get};
use tokio::runtime::Handle;
use umbel::App;
use umbel_testkit::site::Site;

pub(super) type Census = BTreeMap<String, i64>;

pub(super) const GAUGES: [&str; 5] = [
    "umbel_durable_feed_readers",
    "umbel_durable_feed_tails",
    "umbel_http_readers",
    "umbel_presence_members",
    "umbel_presence_rooms",
];

/// The counter of all reads for feeds, including polls.
pub(super) const READS: &str = "umbel_durable_feed_reads_total";

pub(super) async fn serve(node: &str) {
    let app = crate::board::endless_rooms().routes(Router::new().route("/census", get(count)));
    let app = app.setting("app.probes", format!("127.0.0.1:830{node}"));
    // The stalled readers must stay until the test has ended them.
    app.setting("http.stall", "1h").run().await.unwrap();
}

async fn count(app: State<App>) -> Json<BTreeMap<&'static str, usize>> {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let resident = status.split_whitespace().skip_while(|it| *it != "RssAnon:").nth(1).unwrap();
    Json(BTreeMap::from([
        ("bytes", resident.parse::<usize>().unwrap() * 1024),
        ("descriptors", fs::read_dir("/proc/self/fd").unwrap().count()),
        ("tasks", Handle::current().metrics().num_alive_tasks()),
        ("topics", app.node().topics_view().topics.len()),
    ]))
}

/// Returns the sums over all nodes.
pub(super) async fn take(site: &Site) -> Census {
    let mut sums = Census::new();
    for node in 0..site.processes {
        let counts = site.http.get(format!("http://127.0.0.1:810{node}/census")).send().await;
        let counts: Census = counts.unwrap().json().await.unwrap();
        let metrics = site.http.get(format!("http://127.0.0.1:830{node}/metrics"));
        let metrics = metrics.send().await.unwrap().error_for_status().unwrap();
        let metrics = metrics.text().await.unwrap();
        let measured = GAUGES.into_iter().chain([READS]).map(|name| {
            let lines = metrics.lines().filter(|it| it.split([' ', '{']).next() == Some(name));
            let values = lines.map(|it| it.rsplit_once(' ').unwrap().1.parse::<i64>().unwrap());
            (name.to_owned(), values.sum::<i64>())
        });
        for (name, count) in counts.into_iter().chain(measured) {
            *sums.entry(name).or_default() += count;
        }
    }
    sums
}
