//! The servers of one model, within their limits.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::policy::places::{Allotment, Places};
use crate::{About, Allocation, Answer, Model, ModelError, ModelRequest, TextSink};

const MINUTE: Duration = Duration::from_secs(60);

/// Time for which calls avoid a server that has failed, unless it asks for more.
const AVOIDED_FOR: Duration = Duration::from_secs(10);

/// Time for which the failure of a model or a tally counts. An idle node makes no call that could clear it.
pub(crate) const FAILURE_SHOWN: Duration = Duration::from_secs(30);

/// Time for which the window that a server has named applies. An operator may have enlarged it by then.
const WINDOW_KNOWN_FOR: Duration = Duration::from_secs(3600);

/// The servers of one model. The resources of each are calls at once, calls in a minute, and tokens in a minute.
pub(crate) struct Pool {
    models: Vec<Arc<dyn Model>>,
    pub(crate) places: Arc<Places>,
    /// The last error, with the time until which the health shows it, and its server. An answer of that server clears it.
    pub(crate) failure: Mutex<Option<(Instant, String, usize)>>,
    /// The window that a server has named in a refusal.
    window_tokens: Mutex<Option<(Instant, u64)>>,
}

/// A call in progress. After it, the allotment holds only the amounts for the minute.
pub(crate) struct Slot<'a> {
    pool: &'a Pool,
    pub(crate) model: &'a dyn Model,
    allotment: Arc<Allotment>,
    tokens: u32,
}

impl Pool {
    pub(crate) fn new(
        models: Vec<Arc<dyn Model>>,
        allocation: Allocation,
        former: Option<&Arc<Self>>,
    ) -> Self {
        let capacity = |it: About| {
            let rates = [it.calls_per_minute, it.tokens_per_minute];
            let [calls, tokens] = rates.map(|it| it.unwrap_or(u32::MAX));
            [narrow(it.calls_max as u64), calls, tokens, 0]
        };
        let places =
            Places::new(models.iter().map(|it| capacity(it.about())).collect(), allocation)
                .or_former(former.map(|it| &it.places));
        Self { models, places, failure: Mutex::default(), window_tokens: Mutex::default() }
    }

    pub(crate) fn about(&self) -> About {
        let about = self.models[0].about();
        let named = self.window_tokens.lock().filter(|it| it.0.elapsed() < WINDOW_KNOWN_FOR);
        About { window_tokens: about.window_tokens.min(named.map_or(u64::MAX, |it| it.1)), ..about }
    }

    pub(crate) fn provider(&self) -> &str {
        self.models[0].provider()
    }

    pub(crate) fn servers(&self) -> usize {
        self.models.len()
    }

    /// Returns whether some server has not failed lately.
    pub(crate) fn is_up(&self) -> bool {
        !self.places.avoids_all()
    }

    /// Keeps what the end of a call says about its server.
    fn learn(&self, server: usize, error: Option<&ModelError>) {
        if let Some(&ModelError::WindowFull { window_tokens: Some(named @ 128..), .. }) = error
            && named < self.about().window_tokens
        {
            tracing::warn!(target: "umbel::agent", model = self.about().name, "the server's window has only {named} tokens; set `window_tokens`");
            *self.window_tokens.lock() = Some((Instant::now(), named));
        }
        match error.and_then(|it| Some((it.symptom()?, it.retry_after()))) {
            Some((symptom, wait)) => self.avoid(server, symptom, wait),
            None => {
                self.places.avoid(server, Duration::ZERO);
                self.failure.lock().take_if(|it| it.2 == server);
            }
        }
    }

    fn avoid(&self, server: usize, symptom: String, wait: Duration) {
        let wait = wait.clamp(AVOIDED_FOR, 60 * MINUTE);
        self.places.avoid(server, wait);
        *self.failure.lock() = Some((Instant::now() + wait.max(FAILURE_SHOWN), symptom, server));
    }

    /// Waits until a server has room for a call with this estimate.
    pub(crate) async fn slot(&self, priority: u8, tokens: u64) -> Result<Slot<'_>, ModelError> {
        let tokens = narrow(tokens);
        let unfit =
            || ModelError::NotSent(format!("its {tokens} tokens exceed `tokens_per_minute`"));
        let allotment =
            self.places.clone().allot(priority, [1, 1, tokens, 0]).await.ok_or_else(unfit)?;
        let (model, allotment) = (&*self.models[allotment.place], Arc::new(allotment));
        let about = model.about();
        if about.calls_per_minute.or(about.tokens_per_minute).is_some() {
            let allotment = allotment.clone();
            tokio::spawn(async move {
                sleep(MINUTE).await;
                drop(allotment);
            });
        }
        Ok(Slot { pool: self, model, allotment, tokens })
    }
}

impl Slot<'_> {
    /// Calls the model. The server's count replaces the estimate.
    ///
    /// A server without any text after `patience` may hang, or may only be slow. Other calls then avoid it, and
    /// this one leaves it if the fallback works.
    pub(crate) async fn call(
        mut self,
        request: &ModelRequest,
        text: TextSink<'_>,
        (patience, fallback): (Duration, Option<&Pool>),
    ) -> Result<Answer, ModelError> {
        let (pool, server, has_begun) = (self.pool, self.allotment.place, AtomicBool::new(false));
        let text = |piece: &str| {
            has_begun.store(true, Relaxed);
            text(piece);
        };
        let silence = async {
            // The last seconds of a turn say nothing about a server.
            sleep(patience.max(AVOIDED_FOR)).await;
            if !has_begun.load(Relaxed) {
                let why = "no answer has begun within half of the turn's time".to_owned();
                pool.avoid(server, why.clone(), patience);
                if fallback.is_some_and(Pool::is_up) {
                    return ModelError::Aborted { after_bytes: 0, why };
                }
            }
            pending().await
        };
        let answer = tokio::select! {
            biased;
            answer = self.model.call_once(request, &text) => answer,
            why = silence => return Err(why),
        };
        pool.learn(server, answer.as_ref().err());
        self.tokens = match &answer {
            Ok(answer) => {
                answer.usage.map_or(self.tokens, |it| narrow(it.input.saturating_add(it.output)))
            }
            Err(why) => why.output_bytes().map_or(0, |_| self.tokens),
        };
        answer
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.allotment.resize([0, 1, self.tokens, 0]);
    }
}

fn narrow(amount: u64) -> u32 {
    amount.try_into().unwrap_or(u32::MAX)
}
