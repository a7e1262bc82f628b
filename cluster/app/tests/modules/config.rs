//! Tests of a runtime's configuration from a file and the environment.

use serde::Deserialize;
use umbel_app::modules::{ConfigFormat, Failure, Module, ModuleState, Registration, RuntimeConfig};
use umbel_services::CallError;

use crate::support::{Ask, BareRuntime, Log, TestModule};

#[derive(Debug, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
struct Section {
    most_items: u32,
    #[serde(default)]
    greeting: String,
}

/// Reads its section and offers it to other modules.
struct Configured;

impl Module for Configured {
    fn name(&self) -> &str {
        "ordering"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let section: Section = module.config()?;
        module.offer("section", section);
        Ok(())
    }
}

/// Logs the section that `ordering` offers.
struct SectionReader(Log);

impl Module for SectionReader {
    fn name(&self) -> &str {
        "reader"
    }

    fn requires(&self) -> &[&str] {
        &["ordering"]
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        self.0.add(format!("{:?}", module.offer_of::<Section>("ordering", "section")?));
        Ok(())
    }
}

fn parsed(text: &str, variables: &[(&str, &str)]) -> RuntimeConfig {
    let variables = variables.iter().map(|(name, value)| ((*name).into(), (*value).into()));
    RuntimeConfig::parse(text, ConfigFormat::Toml, variables).unwrap()
}

#[tokio::test]
async fn a_file_and_the_environment_configure_the_runtime() {
    let (log, others) = (Log::default(), Log::default());
    let (looking, catalog, payment) = (log.clone(), others.clone(), others.clone());
    let config = parsed(
        r#"
        run = ["ordering", "reader", "catalog"]
        elsewhere = ["notification"]

        [modules.ordering]
        most_items = 100
        greeting = "good morning"

        [services.services.catalog.host]
        queue = 7
        "#,
        &[("UMBEL_RUNTIME_MODULES__ORDERING__MOST_ITEMS", "10"), ("SOMETHING_ELSE", "1")],
    );
    let runtime = BareRuntime::new("shop")
        .module(|| Configured)
        .module(move || SectionReader(looking.clone()))
        .module(move || TestModule::new("catalog", &["notification"], &catalog))
        .module(move || TestModule::new("payment", &[], &payment))
        .config(config)
        .start()
        .await
        .unwrap();
    assert_eq!(log.take(), [r#"Section { most_items: 10, greeting: "good morning" }"#]);
    let states: Vec<_> =
        runtime.modules().iter().map(|view| (view.name.clone(), view.state)).collect();
    for (module, state) in [
        ("ordering", ModuleState::Running),
        ("catalog", ModuleState::Running),
        ("payment", ModuleState::Unloaded),
        ("notification", ModuleState::Elsewhere),
    ] {
        assert!(states.contains(&(module.to_owned(), state)), "{module}: {states:?}");
    }
    assert!(!others.all().contains(&"register payment".to_owned()));
    runtime.services().call("catalog", Ask).await.unwrap();
}

#[test]
fn a_configuration_can_read_its_file_again() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("shop.toml");
    std::fs::write(&file, "run = ['catalog']").unwrap();
    let first = RuntimeConfig::read(&file).unwrap();
    std::fs::write(&file, "run = ['ordering']").unwrap();
    let second = first.read_again().unwrap();
    assert!(first.run.unwrap().contains("catalog"));
    assert!(second.run.as_ref().unwrap().contains("ordering"));
    std::fs::write(&file, "rum = []").unwrap();
    let why = second.read_again().unwrap_err().to_string();
    assert!(why.contains("shop.toml, line 1: unknown field `rum`"), "{why}");
    let parsed = parsed("run = ['catalog']", &[]);
    assert_eq!(parsed.read_again().unwrap().run, parsed.run);
}

#[tokio::test]
async fn a_module_with_an_invalid_section_fails_to_load_with_the_reason() {
    for (section, wanted) in [
        ("", "missing field `most_items`"),
        ("most_items = 1\nmost_item = 2", "unknown field `most_item`"),
        ("most_items = 'many'", "most_items: invalid type: string, expected u32"),
    ] {
        let config = parsed(&format!("[modules.ordering]\n{section}"), &[]);
        let started = BareRuntime::new("shop").module(|| Configured).config(config).start().await;
        let why = started.unwrap_err().to_string();
        let begins = "module 'ordering' failed to register: configuration of module 'ordering': ";
        assert!(why.starts_with(begins) && why.contains(wanted), "{section}: {why}");
    }
}

#[test]
fn unknown_modules_and_keys_in_the_configuration_are_refused() {
    let unknown =
        BareRuntime::new("shop").module(|| Configured).config(parsed("run = ['odering']", &[]));
    assert_eq!(
        unknown.plan().unwrap_err().to_string(),
        "`run` lists module 'odering', which is not registered; registered modules: 'ordering'",
    );
    let wrong = RuntimeConfig::parse("rum = []", ConfigFormat::Toml, []).unwrap_err().to_string();
    assert!(wrong.starts_with("configuration, line 1: unknown field `rum`"), "{wrong}");
}

#[tokio::test]
async fn a_service_with_remote_placement_does_not_start_here() {
    let log = Log::default();
    let config = parsed(
        "[services.services.catalog]\nplacement = 'remote'\nresolve_within = '10ms'\nretries = 0",
        &[],
    );
    let runtime = BareRuntime::new("shop")
        .module(move || TestModule::new("catalog", &[], &log))
        .config(config)
        .start()
        .await
        .unwrap();
    assert_eq!(runtime.modules()[0].services, [""; 0]);
    let error = runtime.services().call("catalog", Ask).await.unwrap_err();
    assert!(matches!(error, CallError::NotFound { .. }), "{error}");
    runtime.reload("catalog").await.unwrap();
}
