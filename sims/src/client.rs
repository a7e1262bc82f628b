//! The HTTP client of a simulated application.

mod exchange;
mod response;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName};
use hyper::{Method, Uri};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::time::{sleep, timeout};

use self::exchange::exchange;
pub use self::response::Response;
use crate::chance::Chance;
use crate::host::Host;
use crate::turns::one_line;

/// The invariant that an upgrade alone causes no status 500.
pub(crate) const UPGRADE_SERVES: &str = "upgrade-serves";

/// The purpose of the random numbers of a client's pauses.
const PAUSES: u64 = u64::MAX - 10;

/// The longest pauses before a request, of which each seed has one. Some finish early, and some outlast the faults.
const PAUSES_MS_MAX: [usize; 4] = [20, 200, 400, 1_000];

/// The time after which the client gives an attempt up.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// The time for which the client avoids a machine after that.
const AVOIDS_FOR: Duration = Duration::from_secs(10);

/// The pause after an attempt that has failed.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// While the faults last, the client leaves one in so many attempts, after at most this time.
const LEAVES_ONE_IN: usize = 8;
const LEAVES_WITHIN_MS: u64 = 1_024;

/// The client of a simulated application's routes. [`World::client`](crate::World::client) provides it. Cheap to clone.
///
/// It behaves as real clients do behind a load balancer. Each attempt goes to any machine that has not timed out lately. While the faults last,
/// it pauses before each request, and sometimes resets its connection in the middle of one. Requests that begin together stay together.
///
/// ```
/// async fn buy(client: umbel_sims::Client) {
///     let order = client.post("/orders", "tea").header("idempotency-key", 7).await;
///     assert_eq!(order.status, 201);
/// }
/// ```
#[derive(Clone)]
pub struct Client {
    host: Host,
    balancer: Arc<Mutex<Balancer>>,
}

/// The choice of a machine for each attempt.
struct Balancer {
    chance: Chance,
    /// The machines that have let an attempt time out, each with the time until which it is avoided.
    avoided: BTreeMap<usize, Duration>,
}

/// A request of a [`Client`]. Awaiting it **repeats it until it is answered**, so it must be safe to repeat.
///
/// An answer is a whole response within 5 s, with a status below 500 that is neither 408 nor 429. An endless
/// response is none, so follow a feed with an HTTP client of your own.
///
/// A status 500 fails a run that has begun an upgrade, and has no fault. Otherwise the test's summary counts it.
#[must_use = "a request is sent when it is awaited"]
#[derive(Debug)]
pub struct Request {
    client: Client,
    method: Method,
    path: Uri,
    headers: HeaderMap,
    body: String,
}

impl Client {
    pub(crate) fn new(host: Host) -> Self {
        host.shared().fleet().resetting.insert(host.number());
        let balancer = Balancer { chance: Chance::new(host.seed()), avoided: BTreeMap::new() };
        Self { balancer: Arc::new(Mutex::new(balancer)), host }
    }

    /// Returns a GET of a path, such as `/orders?page=2`.
    ///
    /// # Panics
    /// Panics if the path does not begin with `/`, or has a character that must be escaped.
    #[track_caller]
    pub fn get(&self, path: impl AsRef<str>) -> Request {
        self.request("GET", path, "")
    }

    /// Returns a POST of a text.
    ///
    /// # Panics
    /// Panics as [`Client::get`] does.
    #[track_caller]
    pub fn post(&self, path: impl AsRef<str>, body: impl ToString) -> Request {
        self.request("POST", path, body)
    }

    /// Returns a request with any method, such as `"PUT"`.
    ///
    /// # Panics
    /// Panics if the method is no word, and as [`Client::get`] does.
    #[track_caller]
    pub fn request(&self, method: &str, path: impl AsRef<str>, body: impl ToString) -> Request {
        let text = path.as_ref();
        let (Ok(method), Ok(path), true) = (method.parse(), text.parse(), text.starts_with('/'))
        else {
            panic!("`{method} {text}` is no request: write it like `GET /orders?item=green%20tea`");
        };
        Request {
            client: self.clone(),
            method,
            path,
            headers: HeaderMap::new(),
            body: body.to_string(),
        }
    }

    /// Returns the client's machine, for its oracles and the end of the faults.
    #[must_use]
    pub fn host(&self) -> &Host {
        &self.host
    }

    /// Spreads the requests over the time of the faults. The pause follows from the time, and not from the request.
    async fn pause(&self) {
        if !self.host.faults_are_over() {
            let (seed, now) = (self.host.seed(), self.host.now().as_millis() as u64);
            let most = PAUSES_MS_MAX[Chance::of(seed, &[PAUSES]).below(PAUSES_MS_MAX.len())];
            sleep(Duration::from_millis(Chance::of(seed, &[PAUSES, now]).below(most) as u64)).await;
        }
    }

    /// Returns the machines that may get a request.
    ///
    /// # Panics
    /// Panics if they run several applications.
    fn machines(&self) -> Vec<usize> {
        let fleet = self.host.shared().fleet();
        let names = &fleet.apps;
        assert!(
            names.len() < 2,
            "a client calls one application, and the world has {names:?}: fake the others by `World::outside`"
        );
        fleet.in_service.range(..fleet.clients_from).copied().collect()
    }

    /// Draws the machine of an attempt, and the time for which the client waits.
    fn draw_attempt(&self) -> (usize, Duration) {
        let mut machines = self.machines();
        let Balancer { chance, avoided } = &mut *self.balancer.lock();
        let now = self.host.now();
        avoided.retain(|_, until| now < *until);
        if machines.iter().any(|it| !avoided.contains_key(it)) {
            machines.retain(|it| !avoided.contains_key(it));
        }
        let machine = machines.get(chance.below(machines.len())).copied().unwrap_or_default();
        if !self.host.faults_are_over() && chance.one_in(LEAVES_ONE_IN) {
            return (machine, Duration::from_millis(chance.logarithmic(LEAVES_WITHIN_MS)));
        }
        (machine, ANSWER_WITHIN)
    }
}

impl Request {
    /// Sets a header.
    ///
    /// # Panics
    /// Panics if HTTP does not allow the name or the value.
    #[track_caller]
    pub fn header(mut self, name: &str, value: impl ToString) -> Self {
        let text = value.to_string();
        let (Ok(name), Ok(value)) = (name.parse::<HeaderName>(), text.parse()) else {
            panic!("{name:?} with the value {text:?} is no header");
        };
        self.headers.insert(name, value);
        self
    }

    /// Replaces the body by the JSON of a value, and sets its type.
    ///
    /// # Panics
    /// Panics if the value has no JSON.
    #[track_caller]
    pub fn json(self, value: &impl Serialize) -> Self {
        let body = serde_json::to_string(value).expect("the body of a request has JSON");
        Self { body, ..self }.header(CONTENT_TYPE.as_str(), "application/json")
    }

    /// Sends the request once, for one that is not safe to repeat. Returns the response with any status.
    /// Without one, the request may or may not have taken effect.
    pub async fn try_once(self) -> Option<Response> {
        self.client.pause().await;
        let answer = self.attempt().await;
        if answer.is_none() {
            sleep(RETRY_AFTER).await;
        }
        answer
    }

    async fn attempt(&self) -> Option<Response> {
        let (machine, within) = self.client.draw_attempt();
        let mut request = hyper::Request::new(self.body.clone());
        (*request.method_mut(), *request.uri_mut()) = (self.method.clone(), self.path.clone());
        *request.headers_mut() = self.headers.clone();
        let Ok(response) =
            timeout(within, exchange(machine, within < ANSWER_WITHIN, request)).await
        else {
            let Self { method, path, .. } = self;
            self.client
                .host
                .note(format_args!("leaves {method} {path} to m{machine} after {within:?}"));
            if within == ANSWER_WITHIN {
                let until = self.client.host.now() + AVOIDS_FOR;
                self.client.balancer.lock().avoided.insert(machine, until);
            }
            return None;
        };
        response.ok()
    }

    /// Notes a status 500, which a repetition would hide.
    fn judge_error(&self, response: &Response) {
        let Self { client: Client { host, .. }, method, path, .. } = self;
        let what = format!("{method} {path} got the status 500: {}", one_line(&response.text));
        let plan = host.shared().plan().clone();
        if plan.has_only_operations() && plan.first_upgrade().is_some_and(|at| at <= host.now()) {
            let what = format!("during an upgrade without any fault, {what}");
            host.shared().fleet().harmed(UPGRADE_SERVES, what);
        }
        host.shared().turns().history.server_error.get_or_insert(what);
    }
}

impl IntoFuture for Request {
    type Output = Response;
    type IntoFuture = BoxFuture<'static, Response>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            self.client.pause().await;
            loop {
                match self.attempt().await {
                    Some(response) if response.status == 500 => self.judge_error(&response),
                    Some(Response { status: 408 | 429 | 501.., .. }) | None => {}
                    Some(answer) => return answer,
                }
                sleep(RETRY_AFTER).await;
            }
        })
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Client").field(&self.host).finish()
    }
}
