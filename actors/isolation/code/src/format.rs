//! The answers of the HTTP service. They extend those of coze-loop's FaaS servers.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};

use crate::files::is_valid_path;
use crate::{Done, Ended, Files, SyntaxError};

/// The answer to `POST /run_code`, as far as a client needs it.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct RunAnswer {
    output: Option<Printed>,
    pub(crate) metadata: Metadata,
    /// The contents are in Base64.
    files: Option<BTreeMap<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Printed {
    stdout: String,
    stderr: String,
    ret_val: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Metadata {
    runtime: String,
    duration: f64,
    status: String,
    exit_code: i32,
    pub(crate) timed_out: bool,
    /// Only Umbel sends this field and the next.
    ended: Option<Ended>,
    has_ret_val: bool,
}

impl RunAnswer {
    pub(crate) fn is_from_umbel(&self) -> bool {
        self.metadata.ended.is_some()
    }

    /// Returns the files, unless they are missing or malformed.
    pub(crate) fn take_files(&mut self) -> Option<Files> {
        let decode = |(path, base64): (String, String)| {
            let bytes = BASE64_STANDARD.decode(base64).ok()?;
            is_valid_path(&path).then_some((path, bytes))
        };
        self.files.take()?.into_iter().map(decode).collect()
    }

    pub(crate) fn done(self) -> Option<Done> {
        let Metadata { runtime, duration, status, exit_code, timed_out, ended, has_ret_val } =
            self.metadata;
        let Printed { stdout, stderr, ret_val } =
            self.output.or(timed_out.then(Printed::default))?;
        let ended = match ended {
            Some(ended) => ended,
            None if timed_out => Ended::TimedOut,
            None if exit_code != 0 || status == "error" => Ended::Raised,
            None => Ended::Finished,
        };
        Some(Done {
            stdout,
            stderr,
            ret_val: ret_val.filter(|value| has_ret_val || !value.is_empty()),
            ended,
            exit_code: if exit_code == 0 { ended.exit_code() } else { exit_code },
            duration: Duration::try_from_secs_f64(duration / 1e3).unwrap_or_default(),
            runtime,
        })
    }
}

/// Returns the answer to `POST /run_code`.
#[cfg(feature = "http")]
pub(crate) fn answer(id: u64, language: &str, done: &Done) -> serde_json::Value {
    let status = match done.ended {
        Ended::Finished => "success",
        Ended::TimedOut => "timeout",
        _ => "error",
    };
    serde_json::json!({
        "output": {
            "stdout": done.stdout,
            "stderr": done.stderr,
            "ret_val": done.ret_val.as_deref().unwrap_or_default(),
        },
        "workload_info": { "id": format!("{id:016x}"), "status": status },
        "metadata": {
            "language": language,
            "runtime": done.runtime,
            "duration": done.duration.as_millis(),
            "status": status,
            "exit_code": done.exit_code,
            "timed_out": done.ended == Ended::TimedOut,
            "ended": done.ended,
            "has_ret_val": done.ret_val.is_some(),
        },
    })
}

/// Returns the field `files` of that answer.
#[cfg(feature = "http")]
pub(crate) fn files(files: Files) -> serde_json::Value {
    files.into_iter().map(|(path, bytes)| (path, BASE64_STANDARD.encode(bytes))).collect()
}

/// The fields of a request that a [`Run`](crate::Run) does not have in JSON.
#[cfg(feature = "http")]
#[derive(Deserialize)]
pub(crate) struct Wishes {
    #[serde(default)]
    pub(crate) files: bool,
}

/// The answer to `POST /validate_code`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Validation {
    pub(crate) valid: bool,
    pub(crate) syntax_error: Option<SyntaxError>,
}
