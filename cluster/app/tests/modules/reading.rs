//! Tests of configuration files and variables as people, editors and platforms write them.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use umbel_app::modules::{
    ConfigError, ConfigFormat, Failure, Module, ModuleContext, RuntimeConfig,
};
use umbel_testkit::modules::{BareRuntime, Log, TestModule};

/// The sections that a module found, as its type `T` or as the error's text.
type Found<T> = Arc<Mutex<Vec<Result<T, String>>>>;

/// A module `payment` that reads its section.
struct Payment<T>(Found<T>);

impl<T: DeserializeOwned + Send + Sync + 'static> Module for Payment<T> {
    fn name(&self) -> &str {
        "payment"
    }

    async fn on_startup(&self, context: &ModuleContext) -> Result<(), Failure> {
        self.0.lock().push(context.config::<T>().map_err(|why| why.to_string()));
        Ok(())
    }
}

fn parse(
    format: ConfigFormat,
    text: &str,
    variables: &[(&str, &str)],
) -> Result<RuntimeConfig, ConfigError> {
    let variables = variables.iter().map(|(name, value)| ((*name).into(), (*value).into()));
    RuntimeConfig::parse(text, format, variables)
}

async fn read<T: DeserializeOwned + Send + Sync + 'static>(
    config: RuntimeConfig,
) -> Result<T, String> {
    let found = Found::<T>::default();
    let module = found.clone();
    let runtime = BareRuntime::new("shop").module(move || Payment(module.clone())).config(config);
    let runtime = runtime.start().await.unwrap();
    runtime.system().shutdown(Duration::from_secs(5)).await;
    found.lock().pop().unwrap()
}

#[derive(Debug, Default, Deserialize, PartialEq)]
#[serde(deny_unknown_fields, default)]
struct Section {
    title: String,
    api_key: String,
    most_cents: u64,
    since: Option<String>,
    rate: Option<f64>,
    labels: Vec<String>,
}

#[test]
fn a_yaml_key_given_twice_is_refused_with_both_lines() {
    for (text, key, lines) in [
        ("modules:\n  payment: {title: a}\n  payment:\n    api_key: b\n", "payment", [2, 3]),
        ("modules:\n  payment:\n    title: a\n    api_key: b\n    title: c\n", "title", [3, 5]),
        ("services:\n  services:\n    a: {retries: 1}\n    a: {}\n", "a", [3, 4]),
    ] {
        let why = parse(ConfigFormat::Yaml, text, &[]).unwrap_err().to_string();
        assert!(why.starts_with(&format!("configuration, line {}: ", lines[1])), "{why}");
        assert!(why.contains(&format!("duplicate key `{key}`")), "{why}");
        assert!(why.contains(&format!("line {}", lines[0])), "{why}");
    }
}

#[tokio::test]
async fn yaml_merge_keys_are_merged() {
    let text = "
modules:
  catalog: &defaults { most_cents: 7, title: a }
  payment:
    <<: *defaults
    title: b
services:
  default: &all { retries: 4 }
  services: { cashier: { <<: [*all], deadline: 1s } }
elsewhere: [catalog]
";
    let section = read::<Section>(parse(ConfigFormat::Yaml, text, &[]).unwrap()).await.unwrap();
    assert_eq!((section.most_cents, &*section.title), (7, "b"));
}

#[tokio::test]
async fn toml_dates_are_text_and_infinity_is_a_number() {
    let text = "[modules.payment]\ntitle = 2026-01-01\nsince = 2026-01-01T10:00:00Z\nrate = inf\n";
    let config = parse(ConfigFormat::Toml, text, &[]).unwrap();
    assert_eq!(config.modules["payment"]["title"], "2026-01-01");
    let section = read::<Section>(config).await.unwrap();
    assert_eq!((&*section.title, section.rate), ("2026-01-01", Some(f64::INFINITY)));
    assert_eq!(section.since.as_deref(), Some("2026-01-01T10:00:00Z"));
}

#[tokio::test]
async fn a_text_that_looks_like_a_number_stays_text() {
    for text in ["12345678", "007", "1.50", "1e5", "true", "0x1F", "+5", "null", "2026-01-01"] {
        let variables = [
            ("UMBEL_RUNTIME_MODULES__PAYMENT__API_KEY", text),
            ("UMBEL_RUNTIME_MODULES__PAYMENT__MOST_CENTS", "12"),
            ("UMBEL_RUNTIME_MODULES__PAYMENT__LABELS", &format!("[{text}, a]")),
        ];
        let config = parse(ConfigFormat::Toml, "", &variables).unwrap();
        let section = read::<Section>(config).await.unwrap();
        assert_eq!((&*section.api_key, section.most_cents), (text, 12));
        assert_eq!(section.labels, [text, "a"]);
    }
    let yaml = "modules: { payment: { api_key: 12345678, title: 1.50 } }";
    let section = read::<Section>(parse(ConfigFormat::Yaml, yaml, &[]).unwrap()).await.unwrap();
    assert_eq!((&*section.api_key, &*section.title), ("12345678", "1.50"));
}

#[tokio::test]
async fn a_number_in_quotes_reaches_a_module_as_a_number() {
    for (format, text) in [
        (ConfigFormat::Toml, "[modules.payment]\nmost_cents = '1000'\nrate = '1.5'"),
        (ConfigFormat::Yaml, "modules: { payment: { most_cents: '1000', rate: '1.5' } }"),
    ] {
        let section = read::<Section>(parse(format, text, &[]).unwrap()).await.unwrap();
        assert_eq!((section.most_cents, section.rate), (1000, Some(1.5)), "{text}");
    }
}

#[tokio::test]
async fn a_module_gets_the_section_that_the_program_changed() {
    let mut config = parse(ConfigFormat::Toml, "[modules.payment]\ntitle = 'a'", &[]).unwrap();
    config.modules.insert("payment".into(), serde_json::json!({ "title": "b" }));
    assert_eq!(read::<Section>(config).await.unwrap().title, "b");
}

#[tokio::test]
async fn an_invalid_section_is_reported_with_its_line_and_key() {
    let text = "[modules.payment]\ntitle = 'a'\nmost_cents = 'hush'\n";
    let why = read::<Section>(parse(ConfigFormat::Toml, text, &[]).unwrap()).await.unwrap_err();
    let expected =
        "configuration of module 'payment': most_cents: invalid type: string, expected u64";
    assert_eq!(why, format!("{expected} (configuration, line 3)"));
    let variable = ("UMBEL_RUNTIME_MODULES__PAYMENT__MOST_CENTS", "hush");
    let why = read::<Section>(parse(ConfigFormat::Toml, "", &[variable]).unwrap()).await;
    assert_eq!(why.unwrap_err(), format!("{expected} (variable {})", variable.0));
}

#[test]
fn files_are_read_as_other_systems_save_them() {
    let directory = tempfile::tempdir().unwrap();
    let text = "run = ['caf\u{e9}']\nelsewhere = ['catalog']\n";
    let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
    };
    let yaml = "run: [caf\u{e9}]\nelsewhere: [catalog]\n";
    for (name, bytes) in [
        ("SHOP.TOML", text.into()),
        ("shop.Yml", yaml.into()),
        ("mark.toml", format!("\u{feff}{text}").into()),
        ("mark.yaml", format!("\u{feff}{yaml}").into()),
        ("windows.toml", text.replace('\n', "\r\n").into()),
        ("windows.yaml", yaml.replace('\n', "\r\n").into()),
        ("old_mac.toml", text.replace('\n', "\r").into()),
        ("powershell.toml", utf16(&text.replace('\n', "\r\n"), u16::to_le_bytes)),
        ("powershell.yaml", utf16(yaml, u16::to_le_bytes)),
        ("big_endian.toml", utf16(text, u16::to_be_bytes)),
    ] {
        let file = directory.path().join(name);
        std::fs::write(&file, bytes).unwrap();
        let config = RuntimeConfig::read(&file).unwrap_or_else(|why| panic!("{name}: {why}"));
        assert!(config.run.unwrap().contains("caf\u{e9}"), "{name}");
        assert!(config.elsewhere.contains("catalog"), "{name}");
    }
    let latin: Vec<u8> = text.chars().map(|letter| letter as u8).collect();
    let unmarked: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (name, bytes, expected) in [
        ("latin.toml", latin, "line 1 is not UTF-8"),
        ("unmarked.toml", unmarked, "UTF-16 without a byte-order mark"),
    ] {
        let file = directory.path().join(name);
        std::fs::write(&file, bytes).unwrap();
        let why = RuntimeConfig::read(&file).unwrap_err().to_string();
        assert!(
            why.contains(name) && why.contains(expected) && why.contains("save it as UTF-8"),
            "{why}"
        );
    }
}

#[test]
fn variables_that_kubernetes_sets_are_ignored() {
    let variables = [
        ("UMBEL_RUNTIME_SERVICE_HOST", "10.0.0.1"),
        ("UMBEL_RUNTIME_SERVICE_PORT", "7401"),
        ("UMBEL_RUNTIME_SERVICE_PORT_HTTP", "7401"),
        ("UMBEL_RUNTIME_PORT", "tcp://10.0.0.1:7401"),
        ("UMBEL_RUNTIME_PORT_7401_TCP", "tcp://10.0.0.1:7401"),
        ("UMBEL_RUNTIME_PORT_7401_TCP_PROTO", "tcp"),
        ("UMBEL_RUNTIME_PORT_7401_TCP_PORT", "7401"),
        ("UMBEL_RUNTIME_PORT_7401_TCP_ADDR", "10.0.0.1"),
        ("UMBEL_RUNTIME_WEB_SERVICE_HOST", "10.0.0.1"),
        ("UMBEL_RUNTIME_WEB_PORT", "udp://10.0.0.1:53"),
        ("UMBEL_RUNTIME_RUN", "[catalog]"),
    ];
    let config = parse(ConfigFormat::Toml, "", &variables).unwrap();
    assert!(config.run.unwrap().contains("catalog"));
    for (name, value) in [("UMBEL_RUNTIME_PORT", "80"), ("UMBEL_RUNTIME_PROT", "tcp://a:1")] {
        let why = parse(ConfigFormat::Toml, "", &[(name, value)]).unwrap_err().to_string();
        assert!(why.starts_with(&format!("variable {name}: unknown field")), "{why}");
    }
}

#[tokio::test]
async fn configuration_sections_of_sage_are_read_unchanged() {
    let text = "
service:
  local:
    max_workers: 10
    queue_timeout: 30
    request_queue_size: 10000

  ray:
    resources: {\"CPU\": 2}
    lifetime: \"detached\"
    max_restarts: 3
service_call:
  default_timeout: 30
  max_retries: 3
  retry_interval: 1
  async_pool_size: 20
";
    let own = "
services:
  default:
    deadline: 30s
    retries: 3
    retry_after: 1s
    middleware: [bulkhead: {concurrent: 20}]
    host: { workers: 10, queue_wait: 30s, queue: 10000, max_restarts: 3 }
";
    let config = parse(ConfigFormat::Yaml, text, &[]).unwrap();
    assert_eq!(config.services, parse(ConfigFormat::Yaml, own, &[]).unwrap().services);
    let wrong = text.replace("max_workers: 10", "max_workers: many");
    let why = parse(ConfigFormat::Yaml, &wrong, &[]).unwrap_err().to_string();
    assert!(
        why.starts_with("configuration, line 4: ") && why.contains("service.local.max_workers"),
        "{why}"
    );
}

#[test]
fn a_service_can_be_configured_without_the_second_services_key() {
    let short = parse(ConfigFormat::Toml, "[services.cashier]\nretries = 1", &[]).unwrap();
    let long = parse(ConfigFormat::Toml, "[services.services.cashier]\nretries = 1", &[]).unwrap();
    assert_eq!(short.services, long.services);
    let variable = [("UMBEL_RUNTIME_SERVICES__CASHIER__RETRIES", "1")];
    assert_eq!(parse(ConfigFormat::Toml, "", &variable).unwrap().services, long.services);
    let both = "[services.cashier]\nretries = 1\n[services.services.cashier]\nretries = 2";
    for (text, key) in [(both, "cashier"), ("[services.defualt]\nretries = 1", "defualt")] {
        let why = parse(ConfigFormat::Toml, text, &[]).unwrap_err().to_string();
        assert!(why.starts_with(&format!("configuration, line 1: unknown field `{key}`")), "{why}");
    }
}

#[test]
fn durations_may_have_fractions_and_several_units() {
    let deadline = |text: &str| {
        parse(ConfigFormat::Toml, &format!("[services.default]\ndeadline = \"{text}\""), &[])
    };
    for (text, same) in [("1.5s", "1500ms"), ("1m30s", "90s"), ("1h 30m", "90m")] {
        assert_eq!(deadline(text).unwrap().services, deadline(same).unwrap().services, "{text}");
    }
    for text in ["0s", "5", "-1s", "soon"] {
        let why = deadline(text).unwrap_err().to_string();
        assert!(why.contains("longer than zero") && why.contains("\"1m30s\""), "{text}: {why}");
    }
}

/// The text that a tracing subscriber has logged.
#[derive(Clone, Default)]
struct Logged(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Logged {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().extend(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Starts a runtime with a module `catalog`, which has a service of that name, and returns the
/// logged warnings.
async fn warnings(file: &str) -> String {
    let (logged, log) = (Logged::default(), Log::default());
    let writer = logged.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone()).with_ansi(false);
    let _guard = tracing::subscriber::set_default(subscriber.finish());
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("shop.toml");
    std::fs::write(&path, file).unwrap();
    let runtime = BareRuntime::new("shop")
        .module(move || TestModule::new("catalog", &[], &log))
        .config(RuntimeConfig::read(path).unwrap());
    runtime.start().await.unwrap();
    let logged = String::from_utf8(logged.0.lock().clone()).unwrap();
    logged.lines().filter(|line| line.contains(" WARN ")).collect()
}

#[tokio::test]
async fn settings_of_an_unknown_service_are_logged_with_the_known_names() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let logged = warnings("[services.services.catalgo]\nretries = 1").await;
    assert!(
        logged.contains("'catalgo'") && logged.contains("known services: 'catalog'"),
        "{logged}"
    );
    for right in [
        "[services.services.catalog]\nretries = 1",
        "[services.services.cashier]\nplacement = 'remote'",
        "elsewhere = ['payment']\n[services.services.cashier]\nretries = 1",
    ] {
        assert_eq!(warnings(right).await, "", "{right}");
    }
    let logged = warnings("[service.ray]\nlifetime = 'detached'").await;
    let ignored = "`service.ray.lifetime` is ignored: a service runs as long as";
    assert_eq!(logged.matches(ignored).count(), 1, "{logged}");
}

#[test]
fn the_connection_pool_and_the_http_server_can_be_configured() {
    let text = "
[database]
url = 'sqlite:shop.db'
connections_max = 20
idle_max = '5m'
statement_within = '30s'
[http]
listen = '127.0.0.1:0'
connections = 100
deadline = '1m30s'
shutdown_delay = '0s'
";
    let config = parse(ConfigFormat::Toml, text, &[]).unwrap();
    let (database, http) = (config.database.unwrap(), config.http.unwrap());
    assert_eq!(database.connections_max.unwrap().get(), 20);
    assert_eq!(database.options().statement_within, Some(Duration::from_secs(30)));
    assert_eq!(database.idle_max, Some(Duration::from_secs(300)));
    assert_eq!(http.connections.unwrap().get(), 100);
    assert_eq!(http.deadline, Some(Duration::from_secs(90)));
    assert_eq!(http.shutdown_delay, Some(Duration::ZERO));
    for wrong in ["connections = 100", "connections = 0"] {
        let why = parse(ConfigFormat::Toml, &text.replace("connections = 100", wrong), &[]);
        assert_eq!(why.is_err(), wrong.ends_with(" 0"), "{wrong}");
    }
}
