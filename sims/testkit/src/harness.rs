//! The benchmark harness of all crates: options, rounds, clocks and the output of results.
//!
//! A benchmark is a list of [`Case`]s. Cases with the same name and parameters are peers. They run
//! in turn, round after round, so that other load on the machine affects all of them equally.

mod options;

use std::fmt;
use std::process::{Command, Stdio, exit};
use std::time::Duration;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio::time::Instant;

use options::ALONE;
pub use options::{Options, OwnOption};

/// The highest latency that is recorded exactly.
const LATENCY_MAX: Duration = Duration::from_secs(100);

/// A measurement of one operation with one implementation.
pub struct Case {
    bench: &'static str,
    peer: &'static str,
    params: Map<String, Value>,
    /// Parameters of this peer only.
    variant: Map<String, Value>,
    /// The conditions of the measurement. They are part of the output but not of the case's name.
    conditions: Map<String, Value>,
    ops: u64,
    apart: bool,
    run: Box<dyn FnMut(u64) -> Sample>,
}

impl Case {
    /// Creates a case. `run` gets the number of operations to measure, which is `ops` in a full
    /// run. `params` is a JSON object.
    pub fn new(
        bench: &'static str,
        peer: &'static str,
        params: Value,
        ops: u64,
        run: impl FnMut(u64) -> Sample + 'static,
    ) -> Self {
        Self {
            bench,
            peer,
            params: object(params),
            variant: Map::new(),
            conditions: Map::new(),
            ops,
            apart: false,
            run: Box::new(run),
        }
    }

    /// Runs each round in a process of its own, so that no round uses the heap that another one
    /// left behind. With much memory, that alone can make a round twice as fast.
    pub fn apart(mut self) -> Self {
        self.apart = true;
        self
    }

    /// Adds parameters (a JSON object) that distinguish this case from others of the same peer.
    /// They are ignored when cases are grouped for comparison.
    pub fn variant(mut self, params: Value) -> Self {
        self.variant = object(params);
        self
    }

    /// Adds the conditions of the measurement (a JSON object).
    pub fn under(mut self, conditions: Value) -> Self {
        self.conditions = object(conditions);
        self
    }

    fn subject(&self) -> String {
        listed(self.bench, &self.params)
    }

    fn label(&self) -> String {
        listed(self.peer, &self.variant)
    }

    fn line(&self) -> String {
        format!("{} {}", self.subject(), self.label())
    }

    fn round(&mut self, ops: u64) -> Sample {
        if !self.apart {
            return (self.run)(ops);
        }
        let program = std::env::current_exe().expect("the benchmark has a path");
        let mut command = Command::new(program);
        command.args([ALONE, &self.line(), &ops.to_string()]).stderr(Stdio::inherit());
        let output = command.output().expect("the benchmark can be run once more");
        assert!(output.status.success(), "a round ended with {}", output.status);
        let data = serde_json::from_slice(&output.stdout).expect("a round prints only its sample");
        Sample::from_data(data)
    }
}

fn object(mut value: Value) -> Map<String, Value> {
    value.sort_all_objects();
    let Value::Object(members) = value else { panic!("params must be an object: {value}") };
    members
}

fn listed(name: &str, params: &Map<String, Value>) -> String {
    let mut text = name.to_owned();
    for (name, value) in params {
        text += &format!(" {name}={}", value.to_string().trim_matches('"'));
    }
    text
}

/// The result of one round.
#[derive(Debug)]
pub struct Sample {
    ops: u64,
    elapsed: Duration,
    /// The CPU time of all processes that took part, or `None` if the system does not provide it.
    cpu: Option<Duration>,
    latencies: Latencies,
}

/// The serialized form of a sample, which one process sends to another.
#[derive(Serialize, Deserialize)]
struct SampleData {
    ops: u64,
    elapsed: Duration,
    cpu: Option<Duration>,
    /// Each latency with its number of occurrences.
    latencies: Vec<(u64, u64)>,
}

impl Sample {
    fn to_data(&self) -> SampleData {
        let latencies = self.latencies.0.iter_recorded();
        let latencies =
            latencies.map(|value| (value.value_iterated_to(), value.count_at_value())).collect();
        SampleData { ops: self.ops, elapsed: self.elapsed, cpu: self.cpu, latencies }
    }

    fn from_data(SampleData { ops, elapsed, cpu, latencies: counts }: SampleData) -> Self {
        let mut latencies = Latencies::new();
        for (value, times) in counts {
            latencies.0.saturating_record_n(value, times);
        }
        Self { ops, elapsed, cpu, latencies }
    }

    /// Creates the result of a program in another language, which measures only the elapsed time.
    pub fn without_details(ops: u64, elapsed: Duration) -> Self {
        Self { ops, elapsed, cpu: None, latencies: Latencies::new() }
    }

    /// Sets the latencies, for a case that times only a part of each operation.
    pub fn with_latencies(self, latencies: Latencies) -> Self {
        Self { latencies, ..self }
    }

    /// Adds the CPU time of another process that took part.
    pub fn add_cpu(&mut self, other: Option<Duration>) {
        self.cpu = self.cpu.zip(other).map(|(own, other)| own + other);
    }

    fn per_s(&self) -> f64 {
        self.ops as f64 / self.elapsed.as_secs_f64()
    }

    fn cpu_ns(&self) -> Option<f64> {
        self.cpu.map(|cpu| cpu.as_nanos() as f64 / self.ops as f64)
    }
}

/// A clock that measures the time from its start to its stop.
#[derive(Debug)]
pub struct Stopwatch {
    since: Instant,
    cpu: Option<Duration>,
}

impl Stopwatch {
    pub fn start() -> Self {
        Self { cpu: cpu_time(), since: Instant::now() }
    }

    /// Returns the elapsed time. Work that follows, such as cleaning up, does not count.
    pub fn stop(self) -> Reading {
        let elapsed = self.since.elapsed();
        let cpu = cpu_time().zip(self.cpu).map(|(now, then)| now.saturating_sub(then));
        Reading { elapsed, cpu }
    }
}

/// The result of a stopwatch.
#[derive(Debug)]
pub struct Reading {
    elapsed: Duration,
    cpu: Option<Duration>,
}

impl Reading {
    pub fn sample(self, ops: u64, latencies: Latencies) -> Sample {
        Sample { ops, elapsed: self.elapsed, cpu: self.cpu, latencies }
    }
}

/// Returns the CPU time of this process, over all threads.
pub fn cpu_time() -> Option<Duration> {
    #[cfg(unix)]
    {
        use rustix::time::{ClockId, clock_gettime};
        Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).ok()
    }
    #[cfg(not(unix))]
    None
}

/// The latencies of operations.
#[derive(Clone, Debug)]
pub struct Latencies(Histogram<u64>);

impl Latencies {
    pub fn new() -> Self {
        let max = LATENCY_MAX.as_nanos() as u64;
        Self(Histogram::new_with_bounds(1, max, 2).expect("these bounds are valid"))
    }

    pub fn record(&mut self, took: Duration) {
        self.0.saturating_record(took.as_nanos() as u64);
    }

    pub fn add(&mut self, others: &Self) {
        self.0.add(&others.0).expect("both have the same bounds");
    }

    /// Runs tasks concurrently and merges their latencies.
    pub async fn of_tasks<F>(tasks: u64, task: impl Fn() -> F) -> Self
    where
        F: Future<Output = Self> + Send + 'static,
    {
        let tasks: Vec<_> = (0..tasks).map(|_| tokio::spawn(task())).collect();
        let mut all = Self::new();
        for task in tasks {
            all.add(&task.await.expect("no caller panics"));
        }
        all
    }

    fn micros(&self, quantile: f64) -> Option<f64> {
        (!self.0.is_empty()).then(|| self.0.value_at_quantile(quantile) as f64 / 1e3)
    }
}

/// The reported result of a case: its round with the median rate.
struct CaseResult {
    subject: String,
    label: String,
    bench: &'static str,
    peer: &'static str,
    params: Map<String, Value>,
    sample: Sample,
    /// umbel's rate divided by this one's: the median of the ratios of all rounds.
    ratio: Option<f64>,
}

/// A line of the `--json` output. Its fields keep this order.
#[derive(Serialize)]
struct Line<'a> {
    bench: &'a str,
    peer: &'a str,
    params: &'a Map<String, Value>,
    ops: u64,
    per_s: f64,
    p50_us: Option<f64>,
    p99_us: Option<f64>,
    cpu_ns: Option<f64>,
    ratio: Option<f64>,
}

impl CaseResult {
    fn json(&self) -> String {
        let sample = &self.sample;
        let line = Line {
            bench: self.bench,
            peer: self.peer,
            params: &self.params,
            ops: sample.ops,
            per_s: sample.per_s().round(),
            p50_us: sample.latencies.micros(0.5),
            p99_us: sample.latencies.micros(0.99),
            cpu_ns: sample.cpu_ns().map(f64::round),
            ratio: self.ratio.map(|ratio| (ratio * 100.0).round() / 100.0),
        };
        serde_json::to_string(&line).expect("a line consists of plain data")
    }
}

/// Runs the cases that the options select, and prints the results to standard output.
pub fn run(options: &Options, mut cases: Vec<Case>) {
    if let Some((line, ops)) = &options.alone {
        let case = cases.iter_mut().find(|case| case.line() == *line);
        let sample = (case.expect("the same benchmark asked for it").run)(*ops);
        println!("{}", serde_json::to_string(&sample.to_data()).expect("a sample is plain data"));
        return;
    }
    let selects = |only: &String, case: &Case| case.line().contains(only);
    for only in &options.only {
        if !cases.iter().any(|case| selects(only, case)) {
            eprintln!("error: no case matches --only {only:?}");
            exit(2);
        }
    }
    if !options.only.is_empty() {
        cases.retain(|case| options.only.iter().any(|only| selects(only, case)));
    }
    let mut subjects: Vec<(String, Vec<Case>)> = Vec::new();
    for case in cases {
        let subject = case.subject();
        // Group it with its peers. The groups keep the order of the cases.
        match subjects.iter_mut().find(|(known, _)| *known == subject) {
            Some((_, peers)) => peers.push(case),
            None => subjects.push((subject, vec![case])),
        }
    }
    let mut results = Vec::new();
    for (subject, peers) in subjects {
        eprintln!("{subject} ...");
        for result in compare(options, &subject, peers) {
            if options.json {
                println!("{}", result.json());
            }
            results.push(result);
        }
    }
    if !options.json {
        print!("{}", Table(&results));
    }
}

fn compare(options: &Options, subject: &str, mut peers: Vec<Case>) -> Vec<CaseResult> {
    let mut rounds: Vec<Vec<Sample>> = peers.iter().map(|_| Vec::new()).collect();
    for round in 0..options.rounds() {
        for turn in 0..peers.len() {
            // Each round starts with another peer, so that no peer always runs after the same one.
            let chosen = (round + turn) % peers.len();
            let case = &mut peers[chosen];
            let ops = options.ops(case.ops);
            rounds[chosen].push(case.round(ops));
        }
    }
    let rates = |samples: &Vec<Sample>| samples.iter().map(Sample::per_s).collect::<Vec<_>>();
    // The case without a variant, if there is one.
    let is_own = |case: &Case| case.peer == "umbel";
    let own = peers.iter().position(|case| is_own(case) && case.variant.is_empty());
    let own = own.or_else(|| peers.iter().rposition(is_own)).map(|own| rates(&rounds[own]));
    let results = peers.into_iter().zip(rounds).map(|(case, mut samples)| {
        let ratio = own.as_ref().map(|own| {
            let ratios = own.iter().zip(rates(&samples)).map(|(own, other)| own / other);
            let mut ratios: Vec<_> = ratios.collect();
            ratios.sort_by(f64::total_cmp);
            ratios[ratios.len() / 2]
        });
        samples.sort_by(|a, b| a.per_s().total_cmp(&b.per_s()));
        CaseResult {
            subject: subject.to_owned(),
            label: case.label(),
            bench: case.bench,
            peer: case.peer,
            params: case.params.into_iter().chain(case.variant).chain(case.conditions).collect(),
            sample: samples.swap_remove(samples.len() / 2),
            ratio,
        }
    });
    results.collect()
}

/// The output for people. `umbel/peer` is umbel's rate divided by the peer's: the median of the
/// ratios of all rounds. On a busy machine, these ratios are more reliable than the rates.
struct Table<'a>(&'a [CaseResult]);

impl fmt::Display for Table<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self.0.iter().map(|result| result.subject.len()).max().unwrap_or(0).max(5);
        let column = self.0.iter().map(|result| result.label.len()).max().unwrap_or(0).max(4);
        writeln!(
            f,
            "{:width$}  {:column$} {:>12} {:>10} {:>10} {:>10} {:>8}",
            "bench", "peer", "per second", "umbel/peer", "p50 µs", "p99 µs", "cpu ns"
        )?;
        let mut last = None;
        for result in self.0 {
            let sample = &result.sample;
            let subject = result.subject.as_str();
            if last.is_some_and(|last| last != subject) {
                writeln!(f)?;
            }
            last = Some(subject);
            writeln!(
                f,
                "{subject:width$}  {:column$} {:>12.0} {:>10} {:>10} {:>10} {:>8}",
                result.label,
                sample.per_s(),
                Figure(result.ratio, 2),
                Figure(sample.latencies.micros(0.5), 2),
                Figure(sample.latencies.micros(0.99), 2),
                Figure(sample.cpu_ns(), 0),
            )?;
        }
        Ok(())
    }
}

/// A number with this many decimal places, or a dash if there is none.
struct Figure(Option<f64>, usize);

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(number) => f.pad(&format!("{number:.*}", self.1)),
            None => f.pad("-"),
        }
    }
}
