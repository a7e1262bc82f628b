//! Options and limits.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use umbel_config::secret::Secret;
use umbel_isolation::HostOptions;

use crate::{Language, RunError};

/// Maximum length of a run's code, of its input as JSON, and of its standard input: 1 MiB each.
pub const CODE_BYTES_MAX: usize = 1 << 20;

/// The limits of each run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum memory, from 32 MiB to 1 TiB. Default: 256 MiB.
    pub memory_bytes: u64,
    /// Maximum time by the clock, up to one day. Default: 30 s.
    pub time: Duration,
    /// Maximum size of both outputs, the return value and returned files together, up to 1 GiB.
    /// Default: 2 MiB.
    pub output_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { memory_bytes: 256 << 20, time: Duration::from_secs(30), output_bytes: 2 << 20 }
    }
}

/// The options of [`Code`](crate::Code).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CodeOptions {
    /// The limits of each run.
    pub limits: Limits,
    /// Maximum number of runs at a time, from 1 to 10,000. Default: 32.
    pub runs_max: usize,
    /// Maximum number of runs that wait, each for at most 30 s. Default: 1,000.
    pub queue: usize,
    /// The number of workers that wait for a run, for each language in use. At most 200. Default: 2.
    pub warm: usize,
    /// The Python interpreter. Default: `/usr/bin/python3`, or else `python3` on the `PATH`.
    pub python: Option<PathBuf>,
    /// The isolation of workers.
    pub host: HostOptions,
    /// The bearer token for FaaS servers.
    pub faas_token: Option<Secret>,
    /// The URLs of FaaS servers, which may contain passwords.
    pub(crate) faas: BTreeMap<Language, Secret>,
}

impl Default for CodeOptions {
    fn default() -> Self {
        Self {
            limits: Limits::default(),
            runs_max: 32,
            queue: 1_000,
            warm: 2,
            python: None,
            host: HostOptions::default(),
            faas_token: None,
            faas: BTreeMap::new(),
        }
    }
}

impl CodeOptions {
    /// Returns the default options, changed by the environment.
    ///
    /// The variables are `UMBEL_PYTHON`, `UMBEL_PYTHON_FAAS_URL`, `UMBEL_JS_FAAS_URL`,
    /// `UMBEL_FAAS_TOKEN` and those of [`HostOptions::from_env`]. The names of the two URLs may
    /// also begin with `COZE_LOOP_`. `COZE_LOOP_FAAS_URL` serves each language that has no variable
    /// of its own. For Python, `UMBEL_PYTHON` is such a variable, too.
    ///
    /// # Errors
    /// Returns an error if `UMBEL_ISOLATION` is invalid.
    pub fn from_env() -> Result<Self, RunError> {
        Ok(Self {
            host: HostOptions::from_env()?,
            ..Self::from_variables(|name| std::env::var(name).ok())
        })
    }

    fn from_variables(get: impl Fn(&str) -> Option<String>) -> Self {
        let get = |name: &str| get(name).filter(|value| !value.trim().is_empty());
        let secret = |name: &str| get(name).map(|value| Secret::from(value.trim()));
        let url = |(language, name)| {
            let url = ["UMBEL", "COZE_LOOP"]
                .iter()
                .find_map(|prefix| secret(&format!("{prefix}_{name}_FAAS_URL")));
            let is_local = language == Language::Python && get("UMBEL_PYTHON").is_some();
            Some((language, url.or(secret("COZE_LOOP_FAAS_URL").filter(|_| !is_local))?))
        };
        Self {
            python: get("UMBEL_PYTHON").map(PathBuf::from),
            faas_token: secret("UMBEL_FAAS_TOKEN"),
            faas: [(Language::JavaScript, "JS"), (Language::Python, "PYTHON")]
                .into_iter()
                .filter_map(url)
                .collect(),
            ..Self::default()
        }
    }

    /// Sets the limits of each run.
    #[must_use]
    pub fn limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// Sends the runs of a language to the server at `url`, which answers `POST /run_code`.
    #[must_use]
    pub fn faas(mut self, language: Language, url: impl AsRef<str>) -> Self {
        self.faas.insert(language, url.as_ref().into());
        self
    }

    pub(crate) fn check(&self) -> Result<(), RunError> {
        let Limits { memory_bytes, time, output_bytes } = self.limits;
        let rules = [
            (
                (32 << 20..=1 << 40).contains(&memory_bytes),
                "the memory limit must be from 32 MiB to 1 TiB; a number without a unit counts bytes",
            ),
            (
                (1..=86_400_000).contains(&time.as_millis()),
                "the time limit must be from 1 ms to one day",
            ),
            (output_bytes <= 1 << 30, "the output limit must be at most 1 GiB"),
            ((1..=10_000).contains(&self.runs_max), "runs_max must be from 1 to 10,000"),
            (self.queue <= 1_000_000, "queue must be at most 1,000,000"),
            (self.warm <= 200, "warm must be at most 200"),
        ];
        rules
            .iter()
            .find(|(holds, _)| !holds)
            .map_or(Ok(()), |(_, rule)| Err(RunError::Invalid((*rule).into())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_common_url_serves_each_language_without_a_variable_of_its_own() {
        let common = Some("COZE_LOOP_FAAS_URL");
        for (own, wanted) in [
            ("", [common, common]),
            ("COZE_LOOP_JS_FAAS_URL", [Some("COZE_LOOP_JS_FAAS_URL"), common]),
            ("UMBEL_PYTHON_FAAS_URL", [common, Some("UMBEL_PYTHON_FAAS_URL")]),
            ("UMBEL_PYTHON", [common, None]),
        ] {
            let options = CodeOptions::from_variables(|name| {
                (name == own || Some(name) == common).then(|| name.into())
            });
            let urls = [Language::JavaScript, Language::Python]
                .map(|language| options.faas.get(&language).map(Secret::expose));
            assert_eq!(urls, wanted, "{own}");
        }
    }

    #[test]
    fn the_variables_of_coze_loop_apply_where_those_of_umbel_are_empty() {
        let options = CodeOptions::from_variables(|name| {
            Some(if name == "UMBEL_JS_FAAS_URL" { "" } else { name }.into())
        });
        assert_eq!(options.faas[&Language::JavaScript].expose(), "COZE_LOOP_JS_FAAS_URL");
        assert_eq!(options.faas[&Language::Python].expose(), "UMBEL_PYTHON_FAAS_URL");
    }
}
