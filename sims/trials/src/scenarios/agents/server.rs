//! The two servers of the model, with their outages.

use std::ops::Range;
use std::time::Duration;

use tokio::time::sleep;
use umbel_agents::{About, Answer, BoxFuture, Model, ModelError, ModelRequest, TextSink};
use umbel_sims::__private::Chance;
use umbel_sims::Host;

use super::books::Books;
use super::{FAULTS_MS, STEP, brain};
use crate::mutant::{HasMutant, Mutant};

/// The real window. The agents assume four times as much.
pub(super) const WINDOW_TOKENS: u64 = 8192;

/// Maximum number of aborted answers in a run. An agent gives up after more than eight in a row.
const ABORTS_MAX: u64 = 8;

const OUTAGE_MAX: Duration = Duration::from_secs(1);

pub(super) struct Server {
    host: Host,
    number: u64,
    /// The time in which this server is unavailable.
    outage: Range<Duration>,
}

impl Server {
    /// Plans an outage, which can overlap that of the other server. In a third of the runs, server 0 never answers.
    pub(super) fn new(host: &Host, number: u64) -> Self {
        let mut chance = Chance::of(host.seed(), &[0, number]);
        let from = Duration::from_millis(chance.below(FAULTS_MS / 2) as u64);
        let outage = if number == 0 && chance.one_in(3) {
            Duration::ZERO..Duration::MAX
        } else {
            from..from + chance.between(Duration::ZERO, OUTAGE_MAX)
        };
        Self { host: host.clone(), number, outage }
    }

    fn answer(&self, request: &ModelRequest) -> Result<Answer, ModelError> {
        // The brain also checks the requests that fail.
        let (answer, oracle) = (brain::answer(&self.host, request), self.host.oracle::<Books>());
        let mut books = oracle.lock();
        books.model_calls += 1;
        let mut chance = Chance::of(self.host.seed(), &[1, books.model_calls]);
        let (input_tokens, why) = (request.bytes() as u64 / 4, "a planned outage".to_owned());
        if self.outage.contains(&self.host.now()) {
            Err(match chance.below(3) {
                _ if self.host.mutant() == Some(Mutant::GivesUp) => ModelError::NotSent(why),
                0 => ModelError::Refused { status: 502, text: why },
                1 => ModelError::Unavailable { why, status: None, retry_after: Some(5 * STEP) },
                _ => ModelError::Unavailable { why, status: None, retry_after: None },
            })
        } else if input_tokens > WINDOW_TOKENS {
            // Some servers name the sizes, and some do not.
            let named = |tokens| self.host.seed().is_multiple_of(2).then_some(tokens);
            let (window_tokens, input_tokens) = (named(WINDOW_TOKENS), named(input_tokens));
            Err(ModelError::WindowFull { window_tokens, input_tokens, text: "too long".into() })
        } else if books.aborts < ABORTS_MAX && chance.one_in(8) {
            books.aborts += 1;
            Err(if chance.one_in(2) {
                ModelError::Aborted { after_bytes: 4, why }
            } else {
                ModelError::Cut { after_bytes: 4 }
            })
        } else {
            Ok(answer)
        }
    }
}

impl Model for Server {
    fn call<'a>(
        &'a self,
        request: &'a ModelRequest,
        _: TextSink<'a>,
    ) -> BoxFuture<'a, Result<Answer, ModelError>> {
        Box::pin(async {
            let answer = self.answer(request);
            if let Err(why) = &answer {
                self.host.note(format_args!("server {} fails: {why}", self.number));
            }
            sleep(STEP).await;
            answer
        })
    }

    fn about(&self) -> About {
        About { calls_max: 3, ..About::default() }
    }
}
