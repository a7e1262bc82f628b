//! The sample that a node takes of itself once a second, watched or not.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use metrics::{counter, gauge};
use tokio::time::{Instant, sleep_until};
use umbel_actors::{DeadLetter, Subscription};

use crate::observe::observer::Observer;
use crate::observe::process;
use crate::observe::rules::{self, COUNTED_MAX};
use crate::observe::schema::{Figures, Finding, Letter, Link, Severity};
use crate::observe::streak::{Held, Streak};
use crate::observe::text::{clean, count, millis, short_type};

const INTERVAL: Duration = Duration::from_secs(1);

/// Delay of the first sample. It is short, so that a new node soon has figures.
const FIRST_AFTER: Duration = Duration::from_millis(200);

/// Time for which a pause is reported after its end.
const PAUSE_SHOWN: Duration = Duration::from_secs(8);

/// Number of topics of each scope that are read.
pub(crate) const TOPICS_MAX: usize = 1024;

const LETTERS_MAX: usize = 500;

pub(crate) struct Sampler {
    observer: Arc<Observer>,
    letters: Subscription<DeadLetter>,
    letters_missed: u64,
    last: Instant,
    cpu_ms: Option<u64>,
    pause: Option<(Instant, u64)>,
    certificate_end: Option<Duration>,
    refusals: BTreeMap<&'static str, Streak>,
    losses: BTreeMap<String, Streak>,
    modules: BTreeMap<String, u64>,
    held: Held,
    rules_seen: BTreeSet<String>,
}

impl Sampler {
    pub(crate) fn new(observer: Arc<Observer>) -> Self {
        Self {
            letters: observer.system.dead_letters(),
            observer,
            letters_missed: 0,
            last: Instant::now(),
            cpu_ms: None,
            pause: None,
            certificate_end: None,
            refusals: BTreeMap::new(),
            losses: BTreeMap::new(),
            modules: BTreeMap::new(),
            held: Held::default(),
            rules_seen: BTreeSet::new(),
        }
    }

    pub(crate) async fn run(mut self) {
        let mut due = Instant::now() + FIRST_AFTER;
        loop {
            sleep_until(due).await;
            self.sample(millis(due.elapsed())).await;
            due = (due + INTERVAL).max(Instant::now() + INTERVAL / 2);
        }
    }

    async fn sample(&mut self, late_ms: u64) {
        let observer = self.observer.clone();
        let (me, elapsed) =
            (observer.me.as_str(), std::mem::replace(&mut self.last, Instant::now()).elapsed());
        let Some(peering) = observer.node.peering().await else { return };
        observer.state.lock().contacts.sample(&peering, elapsed);
        let links = observer.links(&peering);
        observer.forget_answers();
        observer.sample_actors().await;

        let mut conditions = observer.sample_trees().await;
        conditions.extend(rules::alone(me, &peering.view.seeds, &links));
        conditions.extend(observer.state.lock().contacts.findings(me));
        conditions.extend(self.sample_views());
        conditions.extend(observer.sample_ownership());
        conditions.extend(observer.sample_durable());
        let mut unhealthy: Vec<_> = observer
            .state
            .lock()
            .unhealthy
            .iter()
            .take(COUNTED_MAX)
            .map(|key| clean(key.name.as_str()))
            .collect();
        unhealthy.dedup();
        conditions.extend(unhealthy.iter().map(|name| rules::unhealthy(me, name)));
        self.held.sample(observer.now(), conditions);

        // These are facts, or already rest on two samples.
        let mut findings = self.sample_counters();
        if late_ms >= rules::PAUSE_MS {
            self.pause = Some((Instant::now(), late_ms));
        }
        findings.extend(
            self.pause
                .filter(|(at, _)| at.elapsed() < PAUSE_SHOWN)
                .map(|(_, ms)| rules::paused(me, ms)),
        );
        findings.extend(observer.node.lateness().map(|it| rules::late(me, &it)));
        findings.extend(self.sample_certificate());
        findings.extend(self.held.confirmed());
        findings.extend(observer.state.lock().actor_findings.confirmed());

        let figures = Figures {
            pause_ms: late_ms,
            links: peering.links.len() as u64,
            ..self.figures(elapsed)
        };
        self.export(&figures, &links, &findings);
        rules::limit(&mut findings);
        self.keep(figures, findings);
    }

    fn figures(&mut self, elapsed: Duration) -> Figures {
        let observer = &self.observer;
        let (cpu_ms, memory_bytes) =
            (!observer.options.is_without_socket).then(process::read).flatten().unzip();
        let cost_ns = observer.cost_ns.swap(0, Ordering::Relaxed);
        let used = cpu_ms.zip(std::mem::replace(&mut self.cpu_ms, cpu_ms));
        let state = observer.state.lock();
        let [actors, rate, waiting] = state.pass.totals();
        Figures {
            node: observer.me.clone(),
            at: observer.now(),
            actors,
            rate,
            waiting,
            counted_ms_ago: millis(state.pass.at.elapsed()),
            failures: state.failures.total,
            cpu_percent: used
                .map(|(now, before)| now.saturating_sub(before) * 100 / millis(elapsed).max(1)),
            memory_bytes,
            observer_us: used.map(|_| cost_ns / millis(elapsed).max(1)),
            ..Figures::default()
        }
    }

    /// Stores the sample, and records the findings that have begun or ended.
    fn keep(&self, figures: Figures, mut findings: Vec<Finding>) {
        let (now, state) = (figures.at, &mut *self.observer.state.lock());
        state.history.push(figures);
        state.kind_rates.sample(&state.pass);
        state.events.end_bursts(now);
        for new in &mut findings {
            let old = state.findings.iter().find(|old| old.is_same(new));
            new.since = old.map_or(now, |old| old.since);
            if old.is_none() {
                state.events.push(
                    now,
                    ("attention", new.severity),
                    [&new.subject, "needs attention", &new.rule.replace('_', " ")],
                );
            }
        }
        for old in state.findings.iter().filter(|old| !findings.iter().any(|new| old.is_same(new)))
        {
            state.events.push(
                now,
                ("attention", Severity::Normal),
                [&old.subject, "no longer needs attention", &old.rule.replace('_', " ")],
            );
        }
        state.findings = findings;
    }

    fn sample_certificate(&mut self) -> Option<Finding> {
        let (observer, dates) = (&self.observer, self.observer.node.certificate_dates()?);
        let (end, time) = (dates.end, |at| crate::observe::schema::Time(millis(at)));
        if self.certificate_end.replace(end).is_some_and(|before| before != end) {
            observer.record(
                ("certificate", Severity::Normal),
                [&observer.me, "has a new certificate", ""],
            );
        }
        rules::certificate(&observer.me, time(dates.start)..time(end), observer.now())
    }

    fn sample_views(&mut self) -> Vec<Finding> {
        let (observer, mut findings) = (&self.observer, Vec::new());
        let before = std::mem::take(&mut self.modules);
        for (kind, view) in observer.system.views() {
            findings.extend(
                view.troubles()
                    .into_iter()
                    .map(|trouble| rules::trouble(&observer.me, kind, trouble)),
            );
            let tasks = view.failing_tasks().into_iter().take(COUNTED_MAX);
            findings.extend(tasks.map(|task| rules::failing_task(&observer.me, &task)));
            if kind == "modules" {
                view.rows(&mut |row| _ = self.modules.insert(row.name, row.epoch));
            }
        }
        for (name, instance) in
            self.modules.iter().filter(|(name, it)| before.get(*name) != Some(*it))
        {
            observer.record(
                ("module", Severity::Normal),
                [name, &format!("runs as instance {instance}"), ""],
            );
        }
        for name in before.keys().filter(|name| !self.modules.contains_key(*name)) {
            observer.record(("module", Severity::Normal), [name, "was unloaded", ""]);
        }
        findings
    }

    /// Applies the rules on counters that keep rising: refusals, lost publications, dead letters.
    fn sample_counters(&mut self) -> Vec<Finding> {
        let observer = self.observer.clone();
        let (me, now_ms, mut findings) = (observer.me.as_str(), observer.uptime_ms(), Vec::new());
        for reading in observer.node.refusals() {
            let streak = self.refusals.entry(reading.cause).or_default();
            streak.sample(now_ms, reading.total);
            findings.extend(streak.growth(now_ms).map(|times| rules::refused(me, &reading, times)));
        }
        findings.truncate(1);

        let mut totals = BTreeMap::<String, u64>::new();
        for topic in
            observer.node.topics(TOPICS_MAX).iter().chain(&observer.system.read_topics(TOPICS_MAX))
        {
            if topic.lost > 0 {
                *totals.entry(clean(&topic.name)).or_default() += topic.lost;
            }
        }
        self.losses.retain(|topic, _| totals.contains_key(topic));
        for (topic, lost) in totals {
            self.losses.entry(topic).or_default().sample(now_ms, lost);
        }
        let losing = self
            .losses
            .iter()
            .filter_map(|(topic, it)| Some(rules::topic_loses(me, topic, it.growth(now_ms)?)));
        findings.extend(losing.take(COUNTED_MAX));

        self.take_letters(now_ms);
        let state = observer.state.lock();
        let rising = state
            .letters
            .iter()
            .filter_map(|(row, it)| Some(rules::dead_letters(row, it.growth(now_ms)?)));
        findings.extend(rising.take(COUNTED_MAX));
        findings
    }

    fn take_letters(&mut self, now_ms: u64) {
        // Sum up equal letters first, so that a flood is formatted once.
        let (mut distinct, mut unlisted) = (Vec::<DeadLetter>::new(), 0);
        for letter in
            std::iter::from_fn(|| self.letters.try_recv()).take(umbel_actors::SUBSCRIPTION_CAPACITY)
        {
            let is_full = distinct.len() == 32;
            match distinct.iter_mut().find(|it| {
                it.to == letter.to && it.message == letter.message && it.why == letter.why
            }) {
                Some(same) => same.count += letter.count,
                None if is_full => unlisted += letter.count,
                None => distinct.push(letter),
            }
        }
        unlisted +=
            self.letters.lost() - std::mem::replace(&mut self.letters_missed, self.letters.lost());
        let keys = distinct.iter().map(|it| {
            ([clean(&it.to), short_type(&it.message), clean(&it.why.to_string())], it.count)
        });
        let rest = (unlisted > 0)
            .then(|| (["other receivers", "any", "too many to list"].map(str::to_owned), unlisted));
        for ([to, message, reason], added) in keys.chain(rest) {
            let (last, state) = (self.observer.now(), &mut *self.observer.state.lock());
            let known = state
                .letters
                .iter()
                .position(|(it, _)| it.to == to && it.message == message && it.reason == reason);
            let (mut row, mut streak) =
                known.map(|at| state.letters.remove(at)).unwrap_or_default();
            if streak.growth(now_ms).is_none() {
                state.events.push(
                    last,
                    ("letter", Severity::Warning),
                    [&to, &format!("missed {}", count(added, "message")), &reason],
                );
            }
            row = Letter {
                node: self.observer.me.clone(),
                to,
                message,
                reason,
                count: row.count + added,
                last,
            };
            streak.sample(now_ms, row.count);
            state.letters.truncate(LETTERS_MAX - 1);
            state.letters.insert(0, (row, streak));
        }
    }

    /// Sets the metrics. None has a peer as a label, because a recorder never forgets a label.
    fn export(&mut self, figures: &Figures, links: &[Link], findings: &[Finding]) {
        let count = |is: fn(&&Link) -> bool| links.iter().filter(is).count() as f64;
        gauge!("umbel_members", "state" => "up").set(1.0 + count(|it| it.state == "up"));
        gauge!("umbel_members", "state" => "suspect")
            .set(count(|it| it.state != "up" && !it.peer_is_down));
        gauge!("umbel_members", "state" => "down")
            .set(count(|it| it.peer_is_down && it.state != "left"));
        gauge!("umbel_links_paused").set(count(|it| it.paused_actor.is_some()));
        gauge!("umbel_link_unsent_bytes")
            .set(links.iter().map(|it| it.unsent_bytes).sum::<u64>() as f64);
        gauge!("umbel_link_seconds")
            .set(links.iter().filter_map(|it| it.round_trip_ms).fold(0.0, f64::max) / 1e3);
        gauge!("umbel_actors").set(figures.actors as f64);
        gauge!("umbel_mailbox_waiting").set(figures.waiting as f64);
        counter!("umbel_restarts_total").absolute(figures.failures);
        self.rules_seen.insert("node_paused".to_owned());
        self.rules_seen.extend(findings.iter().map(|finding| finding.rule.clone()));
        for rule in &self.rules_seen {
            gauge!("umbel_attention", "rule" => rule.clone())
                .set(findings.iter().filter(|it| it.rule == *rule).count() as f64);
        }
    }
}
