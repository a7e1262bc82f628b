//! Variables for modules whose names have hyphens or capitals.

use serde_json::Value;
use umbel_app::__private::BuildError;
use umbel_app::modules::{ConfigFormat, Failure, Module, Registration, RuntimeConfig};

use crate::support::{BareRuntime, Log};

/// A module that logs the keys `a`, `b` and `c` of its section.
struct Named(&'static str, Log);

impl Module for Named {
    fn name(&self) -> &str {
        self.0
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let section: Value = module.config()?;
        self.1.add(format!("{}: {} {} {}", self.0, section["a"], section["b"], section["c"]));
        Ok(())
    }
}

fn config(file: &str, variables: &[(&str, u32)]) -> RuntimeConfig {
    let variables = variables
        .iter()
        .map(|(name, value)| (format!("UMBEL_RUNTIME_MODULES__{name}"), value.to_string()));
    RuntimeConfig::parse(file, ConfigFormat::Toml, variables).unwrap()
}

fn shop(names: &[&'static str], config: RuntimeConfig, log: &Log) -> BareRuntime {
    let mut shop = BareRuntime::new("shop").config(config);
    for &name in names {
        let log = log.clone();
        shop = shop.module(move || Named(name, log.clone()));
    }
    shop
}

#[tokio::test]
async fn a_variable_with_an_underscore_overrides_the_file_but_not_one_with_the_hyphen() {
    let log = Log::default();
    let file = "modules.my-shop = { a = 1, b = 1, c = 1 }";
    let first = config(file, &[("MY_SHOP__B", 2), ("MY_SHOP__C", 2), ("MY-SHOP__C", 3)]);
    let runtime = shop(&["my-shop"], first, &log).start().await.unwrap();
    assert_eq!(log.take(), ["my-shop: 1 2 3"]);

    runtime.reconfigure(config("", &[("MY_SHOP__A", 4)])).unwrap();
    runtime.reload("my-shop").await.unwrap();
    assert_eq!(log.take(), ["my-shop: 4 null null"]);
}

#[tokio::test]
async fn a_variable_reaches_a_module_with_capitals() {
    let log = Log::default();
    shop(&["MyShop"], config("", &[("MYSHOP__A", 1)]), &log).start().await.unwrap();
    assert_eq!(log.take(), ["MyShop: 1 null null"]);
}

#[tokio::test]
async fn a_module_with_the_exact_name_keeps_its_variables() {
    let log = Log::default();
    shop(&["my-shop", "my_shop"], config("", &[("MY_SHOP__A", 1)]), &log).start().await.unwrap();
    let mut sections = log.take();
    sections.sort();
    assert_eq!(sections, ["my-shop: null null null", "my_shop: 1 null null"]);
}

#[test]
fn an_ambiguous_variable_and_another_spelling_in_a_file_are_refused() {
    let ambiguous =
        shop(&["my-shop", "My_Shop"], config("", &[("MY_SHOP__A", 1)]), &Log::default());
    let misspelled = shop(&["my-shop"], config("modules.my_shop.a = 1", &[]), &Log::default());
    for refused in [ambiguous, misspelled] {
        let why = refused.plan().unwrap_err();
        assert!(matches!(&why, BuildError::Section { module, .. } if module == "my_shop"), "{why}");
    }
}
