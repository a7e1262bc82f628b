//! The classes of a server's errors. Servers agree on no codes, so their words decide.

use std::time::Duration;

use reqwest::header::HeaderMap;
use serde_json::Value;
use umbel_config::secret::Secret;

use crate::ModelError;

const EXCERPT_CHARS: usize = 500;

/// The words for a request that exceeds the window.
const FULL: [&str; 16] = [
    "exceed_context_size",
    "available context size",
    "context_length_exceeded",
    "maximum context length",
    "model's context length",
    "exceeds the context",
    "exceed context limit",
    "maximum model length",
    "max_model_len",
    "maximum prompt length",
    "prompt is too long",
    "input is too long",
    "too large to process",
    "maximum number of tokens allowed",
    "exceed the configured limit",
    "reduce the length of the messages",
];

/// The places of the window's size, where `#` is the number.
const WINDOW: [&str; 12] = [
    "\"n_ctx\":#",
    "context size (#",
    "context length is #",
    "context length of #",
    "context length (#",
    "model length of #",
    "prompt length is #",
    "model with # maximum",
    "tokens allowed (#",
    "configured limit of #",
    "max_total_tokens=#",
    " > #",
];

/// The places of the request's size without its answer.
const INPUT: [&str; 15] = [
    "\"n_prompt_tokens\":#",
    "request (# tokens",
    "input (# tokens",
    "(# in the messages",
    "(# of text input",
    "resulted in # tokens",
    "request has # input",
    "contains at least # input",
    "contains # input",
    "contains # tokens",
    "prompt (length #",
    "too long: # tokens",
    "context limit: # +",
    "token count (#",
    "passed # input",
];

/// The words for an account that must be paid for, or must wait for the next day.
const UNPAID: [&str; 9] = [
    "insufficient_quota",
    "insufficient balance",
    "insufficient credits",
    "credit balance",
    "available credits",
    "spending limit",
    "billing_hard_limit",
    "billing_not_active",
    "perday",
];

/// The words by which llama.cpp, Ollama and vLLM refuse a request with the status 500.
const UNFIT: [&str; 7] = [
    "input is not supported",
    "requires --jinja",
    "jinja exception",
    "failed to load image",
    "image: unknown format",
    "required for image input",
    "cannot identify image",
];

/// The statuses that the types and codes of errors in a stream stand for.
const KINDS: [(&str, u16); 11] = [
    ("overloaded", 503),
    ("unavailable", 503),
    ("rate_limit", 429),
    ("resource_exhausted", 429),
    ("insufficient_quota", 429),
    ("timeout", 504),
    ("server_error", 500),
    ("api_error", 500),
    ("context_length_exceeded", 400),
    ("invalid_request", 400),
    ("invalid_image", 400),
];

/// An error of a server, before any output.
pub(crate) struct Refusal<'a> {
    pub(crate) status: u16,
    /// The body, without secrets.
    pub(crate) text: &'a str,
    pub(crate) retry_after: Option<Duration>,
}

impl Refusal<'_> {
    pub(crate) fn error(&self) -> ModelError {
        // JSON is written anew, so that spaces and escapes do not hide a phrase.
        let json = serde_json::from_str::<Value>(self.text).map(|it| it.to_string());
        let whole = json.as_deref().unwrap_or(self.text);
        let (words, text) = (whole.to_lowercase(), excerpt(whole));
        let has = |phrases: &[&str]| phrases.iter().any(|it| words.contains(it));
        // Gemini has these words for its limit per minute, too.
        let has_no_quota = has(&["exceeded your current quota"]) && !has(&["resource_exhausted"]);
        match self.status {
            400 | 413 | 422 | 500 if has(&FULL) => {
                let (window_tokens, input_tokens) =
                    (number(&words, &WINDOW), number(&words, &INPUT));
                ModelError::WindowFull { window_tokens, input_tokens, text }
            }
            400 | 403 | 429 if has(&UNPAID) || has_no_quota => {
                ModelError::Refused { status: 402, text }
            }
            // This one request exceeds the tokens of a minute.
            429 if has(&["request too large"]) => ModelError::Refused { status: 413, text },
            500 if has(&UNFIT) => ModelError::Refused { status: 400, text },
            status @ (408 | 409 | 429 | 500..) => {
                tracing::debug!(target: "umbel::agent", status, text, "the model's server has failed");
                let delay = number(&words, &["\"retrydelay\":\"#"]).map(Duration::from_secs);
                let why = format!("it answered with status {status}");
                ModelError::Unavailable {
                    why,
                    status: Some(status),
                    retry_after: self.retry_after.or(delay),
                }
            }
            status => ModelError::Refused { status, text },
        }
    }
}

/// Returns the status that an error in a stream stands for.
pub(crate) fn status_of(error: &Value) -> Option<u16> {
    let code = |it: &Value| it.as_u64().or_else(|| it.as_str()?.parse().ok());
    let named = [&error["code"], &error["status"]].into_iter().filter_map(code);
    named.filter_map(|it| it.try_into().ok()).find(|it| (400..600).contains(it)).or_else(|| {
        let words = error.to_string().to_lowercase();
        KINDS.iter().find(|(kind, _)| words.contains(kind)).map(|it| it.1)
    })
}

/// Returns the wait that a response asks for. A date counts from the server's own clock.
pub(crate) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name: &str| Some(headers.get(name)?.to_str().ok()?.trim());
    let seconds = |name: &str| Duration::try_from_secs_f64(text(name)?.parse().ok()?).ok();
    let date = |name: &str| httpdate::parse_http_date(text(name)?).ok();
    let until = || Some(date("retry-after")?.duration_since(date("date")?).unwrap_or_default());
    seconds("retry-after-ms").map(|it| it / 1000).or_else(|| seconds("retry-after")).or_else(until)
}

/// Returns the first positive number that stands in one of the places.
fn number(text: &str, places: &[&str]) -> Option<u64> {
    places.iter().filter_map(|it| it.split_once('#')).find_map(|(before, after)| {
        text.split(before).skip(1).find_map(|rest| {
            let tail = rest.trim_start_matches(|it: char| it.is_ascii_digit());
            let number = rest[..rest.len() - tail.len()].parse().ok();
            number.filter(|it| *it > 0 && tail.starts_with(after))
        })
    })
}

pub(crate) fn excerpt(text: &str) -> String {
    text.chars().take(EXCERPT_CHARS).collect()
}

/// The values that a server's errors must not pass on.
#[derive(Clone)]
pub(crate) struct Secrets(Vec<Secret>);

impl Secrets {
    pub(crate) fn new<'a>(key: Secret, headers: impl Iterator<Item = &'a Secret>) -> Self {
        // A short header is no key, and hiding it would garble numbers and words.
        let long = headers.map(|it| it.expose().trim()).filter(|it| it.len() >= 8);
        Self(long.map(Secret::from).chain([key]).filter(|it| !it.is_empty()).collect())
    }

    pub(crate) fn hide(&self, text: &str) -> String {
        self.0.iter().fold(text.into(), |text, it| text.replace(it.expose(), "[key]"))
    }
}
