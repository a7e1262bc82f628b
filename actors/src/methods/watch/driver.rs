//! The task of a watch: it asks, waits for a change and for a reader, and asks again.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::future::{Either, select};
use futures_util::{FutureExt, StreamExt};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use umbel_supervision::Backoff;

use super::latest::Latest;
use super::permits::{Permit, Permits};
use super::source::{Host, Source};
use crate::address::{ASK_DEADLINE, AddressKey};
use crate::error::AskError;
use crate::live::error::{FeedError, stopped};
use crate::message::ask::reply::Answer;
use crate::methods::{DurableError, Error};
use crate::runtime::clock::after;
use crate::system::System;

/// The default deadline of an evaluation. It is long, because a repetition would lose its place in the mailbox.
const EVALUATION_WITHIN: Duration = Duration::from_secs(60);

/// The bounds of the pause after an evaluation. Between them, the pause is as long as the evaluation took.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(1);

const RETRY: Backoff = Backoff::exponential(Duration::from_millis(10), Duration::from_secs(2));

/// Time after which errors that may mean the actor's end are taken as that.
const ABSENCE_MAX: Duration = Duration::from_secs(60);

/// The interval and the number of the plain asks that follow a refused signal.
const PLAIN_INTERVAL: Duration = Duration::from_secs(1);
const PLAIN_ASKS: usize = 10;

struct Driver<'a> {
    system: &'a System,
    host: &'a Host,
    source: &'a dyn Source,
    latest: &'a Latest,
    permits: &'a Permits,
    /// The earliest time of the next evaluation.
    next: Instant,
    failures: u32,
    absent_since: Option<Instant>,
}

/// Runs a watch until it fails.
pub(super) async fn run(
    system: &System,
    host: &Host,
    source: &dyn Source,
    latest: &Latest,
    permits: &Permits,
) -> Result<Infallible, FeedError> {
    let next = Instant::now();
    let mut driver =
        Driver { system, host, source, latest, permits, next, failures: 0, absent_since: None };
    if let Host::Durable(..) = host {
        return driver.follow_commits().await;
    }
    loop {
        driver.follow_signal().await?;
    }
}

impl<'a> Driver<'a> {
    async fn follow_commits(&mut self) -> Result<Infallible, FeedError> {
        let in_turn = || FeedError::Failed("the handle of a turn cannot watch its actor".into());
        let mut changes = self.source.changes().ok_or_else(in_turn)?.fuse();
        loop {
            changes.next().await.ok_or_else(stopped)?;
            loop {
                let (began, permit) = self.until_due().await?;
                // This evaluation covers the commits so far.
                changes.next().now_or_never();
                match self.ask_plainly(began, permit).await {
                    Ok(()) => break,
                    Err(why) => self.failed(&why)?,
                }
            }
        }
    }

    /// Makes one evaluation, and waits until its answer may be outdated.
    async fn follow_signal(&mut self) -> Result<(), FeedError> {
        let (began, permit) = self.until_due().await?;
        // A former holder may be frozen, and an actor that has lost its name goes on. Neither fires its signals.
        let mut moved = self.source.until_moved();
        let (signal, fired) = Answer::standing();
        let asked = self.source.ask(Some(signal), EVALUATION_WITHIN);
        let Either::Left((outcome, _)) = select(asked, &mut moved).await else {
            self.next = after(PAUSE_MIN);
            return Ok(());
        };
        drop(permit);
        match outcome {
            Ok(answer) => {
                self.succeeded(began);
                let early = fired.outcome().now_or_never();
                if let Some(Ok(Err(why))) = early {
                    return Err(why);
                }
                self.latest.publish(answer, Some(fired.ask()));
                if early.is_some() {
                    return Ok(());
                }
                tokio::select! {
                    biased;
                    outcome = fired.outcome() => outcome.unwrap_or(Ok(())),
                    () = moved => Ok(()),
                }
            }
            // A link that has too many signals fails the encoding.
            Err(Error::Ask(AskError::Unencodable(_))) => self.do_without_signal().await,
            Err(why) => {
                // A panic drops the reply before the host can report it.
                if why == Error::Ask(AskError::Dropped)
                    && let Ok(Ok(outcome)) = timeout(ASK_DEADLINE, fired.outcome()).await
                {
                    outcome?;
                }
                self.failed(&why)
            }
        }
    }

    /// Asks at intervals for a while, because the link takes no more signals.
    async fn do_without_signal(&mut self) -> Result<(), FeedError> {
        for _ in 0..PLAIN_ASKS {
            let (began, permit) = self.until_due().await?;
            match self.ask_plainly(began, permit).await {
                Ok(()) => sleep(PLAIN_INTERVAL).await,
                // If the method has panicked, each repetition would fail the actor again.
                Err(why @ Error::Ask(AskError::Dropped)) => {
                    return Err(FeedError::Interrupted(why.to_string()));
                }
                Err(why) => return self.failed(&why),
            }
        }
        Ok(())
    }

    async fn ask_plainly(&mut self, began: Instant, permit: Permit<'a>) -> Result<(), Error> {
        let answer = self.source.ask(None, EVALUATION_WITHIN).await?;
        drop(permit);
        self.latest.publish(answer, None);
        self.succeeded(began);
        Ok(())
    }

    /// Waits until the next evaluation is needed and allowed, and returns that time. Hold the permit only during
    /// the ask, which has a deadline.
    async fn until_due(&self) -> Result<(Instant, Permit<'a>), FeedError> {
        self.latest.until_wanted().await;
        if self.next > Instant::now() {
            sleep_until(self.next).await;
        }
        let permit = self.permits.take(self.latest.until_new_reader()).await;
        self.latest.begin();
        if self.system.is_stopping() { Err(stopped()) } else { Ok((Instant::now(), permit)) }
    }

    fn succeeded(&mut self, began: Instant) {
        self.next = after(began.elapsed().clamp(PAUSE_MIN, PAUSE_MAX));
        self.failures = 0;
        self.absent_since = None;
    }

    /// Plans another attempt, or returns the error that ends the watch.
    fn failed(&mut self, why: &Error) -> Result<(), FeedError> {
        let is_fixed = matches!(self.host, Host::Actor(AddressKey::Remote(_)));
        if self.source.is_gone() || (is_fixed && *why == Error::Ask(AskError::NoSuchActor)) {
            return Err(FeedError::Interrupted("the actor has ended".into()));
        }
        let may_have_ended = match why {
            Error::Ask(
                AskError::Undecodable(_)
                | AskError::Unencodable(_)
                | AskError::AnswerUnencodable(_),
            ) => {
                return Err(FeedError::Failed(why.to_string()));
            }
            Error::Ask(AskError::Closed | AskError::NoSuchActor | AskError::Dropped) => true,
            Error::Ask(AskError::Unreachable(_)) => is_fixed,
            // This is the error of an entity that cannot start.
            Error::Ask(AskError::Restarting) => matches!(self.host, Host::Entity(..)),
            Error::Ask(_)
            | Error::Durable(DurableError::Unavailable(_) | DurableError::Unknown(_)) => false,
            Error::Durable(why) if *why == DurableError::purged() => false,
            _ => return Err(FeedError::Failed(why.to_string())),
        };
        self.absent_since = may_have_ended.then(|| self.absent_since.unwrap_or_else(Instant::now));
        if self.absent_since.is_some_and(|since| since.elapsed() >= ABSENCE_MAX) {
            return Err(FeedError::Interrupted(why.to_string()));
        }
        tracing::debug!(target: "umbel", %why, "a watch has no answer, and will ask again");
        self.failures = self.failures.saturating_add(1);
        let percent = 50 + (self.system.random() % 50) as u32;
        self.next = after(RETRY.ceiling(self.failures) * percent / 100);
        Ok(())
    }
}
