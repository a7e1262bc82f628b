//! Configuration by the standard environment variables of OpenTelemetry.
//!
//! OpenTelemetry's crates can read most of these variables too. But there the code overrides the
//! environment, an invalid number is ignored silently, attributes are not percent-decoded, and an
//! error repeats the endpoint with its password. So those crates read only the headers and the
//! limits of a span.

use std::time::Duration;

use percent_encoding::percent_decode_str;

use crate::certificates::CertificateFiles;
use crate::endpoint::Endpoint;
use crate::error::TelemetryError;

/// Settings from the environment. `None` if the variable is unset or empty.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Environment {
    pub(crate) is_disabled: bool,
    /// Attributes of the process, including its service name.
    pub(crate) attributes: Vec<(String, String)>,
    pub(crate) endpoint: Option<Endpoint>,
    pub(crate) certificates: CertificateFiles,
    pub(crate) sampling: Option<Sampling>,
    pub(crate) export_within: Option<Duration>,
    pub(crate) export_every: Option<Duration>,
    pub(crate) queue: Option<usize>,
    pub(crate) batch: Option<usize>,
    /// The variables that were ignored, each with its value and the reason.
    pub(crate) ignored: Vec<String>,
}

/// The sampler: which traces are recorded.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Sampling {
    /// The fraction of traces to record, from 0 to 1, among those that the sampler decides on.
    pub(crate) ratio: f64,
    /// True if traces that started elsewhere are recorded exactly if they are recorded there.
    pub(crate) is_parent_based: bool,
}

/// Timeout of an export if the environment says 0, which means no limit. The exporter's thread must
/// not hang forever.
const UNLIMITED: Duration = Duration::from_secs(3600);

impl Environment {
    /// Reads the variables. As the specification requires, invalid values are ignored with a
    /// warning: they may be meant for other programs.
    ///
    /// # Errors
    /// Returns an error if the endpoint is not a URL: spans must not be sent elsewhere instead.
    pub(crate) fn read(variable: impl Fn(&str) -> Option<String>) -> Result<Self, TelemetryError> {
        let mut reader = Reader { variable: &variable, ignored: Vec::new() };
        if reader.is_disabled() {
            return Ok(Self { is_disabled: true, ..Self::default() });
        }
        reader.warn_about_unsupported();
        let timeout = ["OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", "OTEL_EXPORTER_OTLP_TIMEOUT"];
        Ok(Self {
            is_disabled: false,
            attributes: reader.attributes(),
            endpoint: reader.endpoint()?,
            certificates: CertificateFiles {
                authorities: reader.first([
                    "OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE",
                    "OTEL_EXPORTER_OTLP_CERTIFICATE",
                ]),
                key: reader.first([
                    "OTEL_EXPORTER_OTLP_TRACES_CLIENT_KEY",
                    "OTEL_EXPORTER_OTLP_CLIENT_KEY",
                ]),
                certificate: reader.first([
                    "OTEL_EXPORTER_OTLP_TRACES_CLIENT_CERTIFICATE",
                    "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE",
                ]),
            },
            sampling: reader.sampling(),
            export_within: reader.number(timeout, 0).map(|milliseconds| match milliseconds {
                0 => UNLIMITED,
                some => Duration::from_millis(some),
            }),
            export_every: reader.number(["OTEL_BSP_SCHEDULE_DELAY"], 1).map(Duration::from_millis),
            queue: reader.number(["OTEL_BSP_MAX_QUEUE_SIZE"], 1).map(|spans| spans as usize),
            batch: reader.number(["OTEL_BSP_MAX_EXPORT_BATCH_SIZE"], 1).map(|spans| spans as usize),
            ignored: reader.ignored,
        })
    }
}

struct Reader<'a> {
    variable: &'a dyn Fn(&str) -> Option<String>,
    ignored: Vec<String>,
}

impl Reader<'_> {
    fn text(&self, name: &str) -> Option<String> {
        let value = (self.variable)(name)?;
        Some(value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    /// Returns the first variable that is set, with its name.
    fn first<const N: usize>(&self, names: [&'static str; N]) -> Option<(&'static str, String)> {
        names.into_iter().find_map(|name| self.text(name).map(|value| (name, value)))
    }

    fn ignore(&mut self, name: &str, value: &str, expected: &str) {
        self.ignored.push(format!("{name}={value}: expected {expected}"));
    }

    fn number<const N: usize>(&mut self, names: [&'static str; N], least: u64) -> Option<u64> {
        let (name, value) = self.first(names)?;
        let number = value.parse().ok().filter(|number| *number >= least);
        if number.is_none() {
            self.ignore(name, &value, &format!("a whole number, at least {least}"));
        }
        number
    }

    fn is_disabled(&mut self) -> bool {
        let name = "OTEL_SDK_DISABLED";
        match self.text(name) {
            Some(value) if value.eq_ignore_ascii_case("true") => return true,
            Some(value) if !value.eq_ignore_ascii_case("false") => {
                self.ignore(name, &value, "true or false");
            }
            _ => {}
        }
        let name = "OTEL_TRACES_EXPORTER";
        match self.text(name) {
            Some(value) if value.eq_ignore_ascii_case("none") => return true,
            Some(value) if !value.eq_ignore_ascii_case("otlp") => {
                self.ignore(name, &value, "otlp or none; otlp is used");
            }
            _ => {}
        }
        false
    }

    /// Warns if an unsupported protocol or compression is requested.
    fn warn_about_unsupported(&mut self) {
        let protocol = ["OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL"];
        if let Some((name, value)) = self.first(protocol)
            && !value.eq_ignore_ascii_case("http/protobuf")
        {
            let expected =
                "http/protobuf, which is used instead; collectors accept it on port 4318, not 4317";
            self.ignore(name, &value, expected);
        }
        let compression =
            ["OTEL_EXPORTER_OTLP_TRACES_COMPRESSION", "OTEL_EXPORTER_OTLP_COMPRESSION"];
        if let Some((name, value)) = self.first(compression)
            && !value.eq_ignore_ascii_case("none")
        {
            self.ignore(name, &value, "none, which is used instead");
        }
    }

    fn attributes(&mut self) -> Vec<(String, String)> {
        let name = "OTEL_RESOURCE_ATTRIBUTES";
        let text = self.text(name).unwrap_or_default();
        let decoded = |text: &str| percent_decode_str(text.trim()).decode_utf8_lossy().into_owned();
        let mut attributes = Vec::new();
        for pair in text.split(',').filter(|pair| !pair.trim().is_empty()) {
            match pair.split_once('=') {
                Some((key, value)) => attributes.push((decoded(key), decoded(value))),
                None => self.ignore(name, pair, "key=value pairs, separated by commas"),
            }
        }
        let service = self.text("OTEL_SERVICE_NAME");
        attributes.extend(service.map(|service| ("service.name".to_owned(), service)));
        attributes
    }

    fn endpoint(&self) -> Result<Option<Endpoint>, TelemetryError> {
        let of = |name, read: fn(&str) -> Option<Endpoint>| {
            let refused = TelemetryError::Variable { name, expected: Endpoint::EXPECTED };
            self.text(name).map(|value| read(&value).ok_or(refused)).transpose()
        };
        match of("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", Endpoint::exactly)? {
            None => of("OTEL_EXPORTER_OTLP_ENDPOINT", Endpoint::below),
            exactly => Ok(exactly),
        }
    }

    fn sampling(&mut self) -> Option<Sampling> {
        let name = "OTEL_TRACES_SAMPLER";
        let sampler = self.text(name)?.to_ascii_lowercase();
        let (is_parent_based, decides) = match sampler.strip_prefix("parentbased_") {
            Some(decides) => (true, decides),
            None => (false, &*sampler),
        };
        let ratio = match decides {
            "always_on" => 1.0,
            "always_off" => 0.0,
            "traceidratio" => self.ratio(),
            _ => {
                let expected =
                    "always_on, always_off or traceidratio, optionally prefixed with parentbased_";
                self.ignore(name, &sampler, expected);
                return None;
            }
        };
        Some(Sampling { ratio, is_parent_based })
    }

    fn ratio(&mut self) -> f64 {
        let name = "OTEL_TRACES_SAMPLER_ARG";
        let Some(value) = self.text(name) else { return 1.0 };
        let ratio = value.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
        ratio.unwrap_or_else(|| {
            self.ignore(name, &value, "a number from 0 to 1");
            1.0
        })
    }
}

#[cfg(test)]
mod tests;
