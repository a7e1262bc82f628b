//! Reading a configuration from files and variables.

use std::path::Path;
use std::sync::Arc;

use serde::de::DeserializeOwned;

use crate::environment::Variables;
use crate::error::{ConfigError, Problem};
use crate::place::Place;
use crate::text;
use crate::tree::{Tree, Value};

/// The syntax of a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigFormat {
    /// TOML.
    Toml,
    /// YAML.
    Yaml,
}

/// The source of a configuration, before environment variables override it.
#[derive(Clone, Copy, Debug)]
pub enum Source<'a> {
    /// A file with the extension `.toml`, `.yaml` or `.yml`, in upper or lower case.
    File(&'a Path),
    /// A TOML file with any name.
    Toml(&'a Path),
    /// A text in memory.
    Text(&'a str, ConfigFormat),
    /// No file or text, only environment variables.
    Environment,
}

/// Reads configurations of any type from a file and from environment variables. A variable
/// overrides the value in the file, and can also set a key that the file does not have, such as a
/// secret.
///
/// A file is in UTF-8, or in UTF-16 with a byte-order mark. The value of a variable is a text, a
/// number, a boolean or a duration without quotes, a list such as `[a, b]`, or a table such as `{a
/// = 1}`. The requested type decides how a word is read: `12345678` is a text for a `String`. There
/// are two exceptions, fields under serde's `flatten` and untagged enums. In these, a text that
/// looks like a number needs quotes, as in `"12345678"`.
///
/// An error never repeats a value of the file or the environment, because it may be a secret in the
/// wrong place. It does repeat an unknown key, and an unknown word if one of several words is
/// expected.
///
/// A type should reject unknown keys with serde's `deny_unknown_fields`. A mistyped key is then
/// reported with its line and the list of known keys. Variables that Kubernetes sets for its
/// Services, such as `UMBEL_SERVICE_HOST` and `UMBEL_PORT=tcp://…`, are ignored unless they are
/// keys of the type.
#[derive(Clone, Copy, Debug)]
pub struct ConfigReader<'a> {
    prefix: &'a str,
    adapt: fn(&mut Tree) -> Vec<String>,
}

impl<'a> ConfigReader<'a> {
    /// Creates a reader for the variables that begin with `prefix`. The rest of a variable's name
    /// is the path to a key, in upper case, with two underscores between the parts.
    #[must_use]
    pub fn new(prefix: &'a str) -> Self {
        Self { prefix, adapt: |_| Vec::new() }
    }

    /// Sets a function that changes the values before they are deserialized, for example to accept
    /// an older format. The function is called for the file and for the environment. It returns a
    /// warning for each value that it drops.
    #[must_use]
    pub fn adapt(self, adapt: fn(&mut Tree) -> Vec<String>) -> Self {
        Self { adapt, ..self }
    }

    /// Reads a file with the extension `.toml`, `.yaml` or `.yml` and at most
    /// [`CONFIG_BYTES_MAX`](crate::CONFIG_BYTES_MAX) bytes.
    ///
    /// # Errors
    /// Returns a [`ConfigError`] with the place and the reason.
    pub fn read<T: DeserializeOwned + Default>(
        &self,
        file: impl AsRef<Path>,
    ) -> Result<T, ConfigError> {
        self.read_or_default(Source::File(file.as_ref()), environment())
    }

    /// Reads the environment variables alone, without a file.
    ///
    /// # Errors
    /// Returns a [`ConfigError::Variable`] that names the invalid or missing variable.
    pub fn environment<T: DeserializeOwned>(&self) -> Result<T, ConfigError> {
        self.variables(environment())
    }

    /// Reads `variables` alone, in place of the environment variables.
    ///
    /// # Errors
    /// Returns a [`ConfigError::Variable`] that names the invalid or missing variable.
    pub fn variables<T: DeserializeOwned>(
        &self,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<T, ConfigError> {
        self.load(Source::Environment, variables).map(|(config, _)| config)
    }

    /// Reads a text, with `variables` in place of the environment variables.
    ///
    /// # Errors
    /// Returns a [`ConfigError`] with the place and the reason.
    pub fn parse<T: DeserializeOwned + Default>(
        &self,
        text: &str,
        format: ConfigFormat,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<T, ConfigError> {
        self.read_or_default(Source::Text(text, format), variables)
    }

    /// Reads a source, with `variables` in place of the environment variables. Also returns the
    /// values as they were written, for parts whose type becomes known later.
    ///
    /// # Errors
    /// Returns a [`ConfigError`] with the place and the reason.
    pub fn load<T: DeserializeOwned>(
        &self,
        source: Source<'_>,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(T, Tree), ConfigError> {
        self.resolve(parsed(source)?, Variables::new(self.prefix, variables))
    }

    /// Reads a source. An empty YAML file yields the default, even if the type has required keys.
    fn read_or_default<T: DeserializeOwned + Default>(
        &self,
        source: Source<'_>,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<T, ConfigError> {
        let (file, variables) = (parsed(source)?, Variables::new(self.prefix, variables));
        let is_empty = file.as_ref().is_some_and(|file| matches!(file.value, Value::Null));
        if is_empty && variables.is_empty() {
            return Ok(T::default());
        }
        self.resolve(file, variables).map(|(config, _)| config)
    }

    fn resolve<T: DeserializeOwned>(
        &self,
        mut file: Option<Tree>,
        mut variables: Variables<'_>,
    ) -> Result<(T, Tree), ConfigError> {
        let of_file = file.as_mut().map(self.adapt).unwrap_or_default();
        loop {
            let mut over = variables.tree();
            let of_variables = (self.adapt)(&mut over);
            let tree = match file.clone() {
                Some(file) => file.overridden(over),
                None => over,
            };
            match tree.read() {
                Ok(config) => {
                    for ignored in of_file.iter().chain(&of_variables) {
                        tracing::warn!("{ignored}");
                    }
                    return Ok((config, tree));
                }
                // Each iteration removes one variable.
                Err(why) if variables.forget_service(&why.place) => {}
                Err(why) => return Err(explained::<T>(why, file.as_ref())),
            }
        }
    }
}

/// Converts an error. If a key is missing only because variables are set, the error names both the
/// file and the environment.
fn explained<T: DeserializeOwned>(why: Problem, file: Option<&Tree>) -> ConfigError {
    match (&why.place, file) {
        (Place::Line(name, _), Some(file)) if why.is_missing => match file.read::<T>() {
            Err(alone) if alone == why => why.into(),
            _ => ConfigError::Together { file: name.to_string(), key: why.key, why: why.why },
        },
        _ => why.into(),
    }
}

/// Returns the environment variables of this process that are valid Unicode.
pub fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
}

/// Returns the values of a source, or `None` if it is the environment alone.
fn parsed(source: Source<'_>) -> Result<Option<Tree>, ConfigError> {
    let (name, text, format) = match source {
        Source::Environment => return Ok(None),
        // A text has no file name, so errors use this name.
        Source::Text(text, format) => ("configuration".to_owned(), text.to_owned(), format),
        Source::Toml(file) => of_file(file, ConfigFormat::Toml)?,
        Source::File(file) => {
            let ending = file.extension().map(|ending| ending.to_ascii_lowercase());
            match ending.as_ref().and_then(|ending| ending.to_str()) {
                Some("toml") => of_file(file, ConfigFormat::Toml)?,
                Some("yaml" | "yml") => of_file(file, ConfigFormat::Yaml)?,
                _ => return Err(ConfigError::Format { file: file.display().to_string() }),
            }
        }
    };
    let name = Arc::from(name);
    let tree = match format {
        ConfigFormat::Toml => crate::toml::parse(&name, &text),
        ConfigFormat::Yaml => crate::yaml::parse(&name, &text),
    };
    tree.map(Some)
}

fn of_file(
    file: &Path,
    format: ConfigFormat,
) -> Result<(String, String, ConfigFormat), ConfigError> {
    let name = file.display().to_string();
    match text::read(file) {
        Ok(text) => Ok((name, text, format)),
        Err(why) => Err(ConfigError::Read { file: name, why }),
    }
}
