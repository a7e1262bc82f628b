//! The servers of one model, within their limits.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::places::{Allotment, Places};
use crate::{About, Allocation, Answer, Model, ModelError, ModelRequest, TextSink};

const MINUTE: Duration = Duration::from_secs(60);

/// The servers of one model. The resources of each are calls at once, calls in a minute, and tokens in a minute.
pub(crate) struct Pool {
    models: Vec<Arc<dyn Model>>,
    pub(crate) places: Arc<Places>,
    /// The error of the last call.
    pub(crate) failure: Mutex<Option<(Instant, String)>>,
}

/// A call in progress. After it, the allotment holds only the amounts for the minute.
pub(crate) struct Slot<'a> {
    model: &'a dyn Model,
    allotment: Arc<Allotment>,
    tokens: u32,
}

impl Pool {
    pub(crate) fn new(models: Vec<Arc<dyn Model>>, allocation: Allocation) -> Self {
        let capacity = |it: About| {
            let rates = [it.calls_per_minute, it.tokens_per_minute];
            let [calls, tokens] = rates.map(|it| it.unwrap_or(u32::MAX));
            [narrow(it.calls_max as u64), calls, tokens, 0]
        };
        let places =
            Places::new(models.iter().map(|it| capacity(it.about())).collect(), allocation);
        Self { models, places, failure: Mutex::default() }
    }

    pub(crate) fn about(&self) -> About {
        self.models[0].about()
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
        Ok(Slot { model, allotment, tokens })
    }
}

impl Slot<'_> {
    /// Calls the model. The server's count replaces the estimate.
    pub(crate) async fn call(
        mut self,
        request: &ModelRequest,
        text: TextSink<'_>,
    ) -> Result<Answer, ModelError> {
        let answer = self.model.call(request, text).await?;
        self.tokens =
            answer.usage.map_or(self.tokens, |it| narrow(it.input.saturating_add(it.output)));
        Ok(answer)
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
