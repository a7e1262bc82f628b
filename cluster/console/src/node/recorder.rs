//! The metrics of `umbel node`, in the text format of Prometheus.
//!
//! Such a node has only counters and gauges. `umbel-http` has a complete exporter, which would add
//! more to the build than all operators' tools.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, SharedString, Unit};
use parking_lot::Mutex;

/// The name, the type and the labels of a series.
type Series = [String; 3];

#[derive(Clone, Default)]
pub(super) struct Recorder(Arc<Mutex<BTreeMap<Series, Arc<AtomicU64>>>>);

impl Recorder {
    fn value(&self, key: &Key, kind: &str) -> Arc<AtomicU64> {
        let escape =
            |value: &str| value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
        let labels: Vec<_> =
            key.labels().map(|it| format!("{}=\"{}\"", it.key(), escape(it.value()))).collect();
        let labels =
            if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
        self.0.lock().entry([key.name().to_owned(), kind.to_owned(), labels]).or_default().clone()
    }

    pub(super) fn render(&self) -> String {
        let (all, mut text, mut last) = (self.0.lock(), String::new(), "");
        for ([name, kind, labels], value) in &*all {
            if std::mem::replace(&mut last, name) != name {
                text += &format!("# TYPE {name} {kind}\n");
            }
            let bits = value.load(Ordering::Relaxed);
            text += &format!(
                "{name}{labels} {}\n",
                if kind == "gauge" { f64::from_bits(bits) } else { bits as f64 }
            );
        }
        text
    }
}

impl metrics::Recorder for Recorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.value(key, "counter"))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.value(key, "gauge"))
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}
