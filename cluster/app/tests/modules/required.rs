//! Tests of required modules that do not run in this process.

use umbel_app::modules::{ConfigFormat, LoadError, ModuleState, RuntimeConfig};
use umbel_services::LocalDirectory;

use crate::support::{BareRuntime, Log, TestModule};

/// Returns a runtime of two modules. `ordering` requires `payment`.
fn shop(config: &str) -> BareRuntime {
    let (first, second) = (Log::default(), Log::default());
    BareRuntime::new("shop")
        .module(move || TestModule::new("payment", &[], &first))
        .module(move || TestModule::new("ordering", &["payment"], &second))
        .config(RuntimeConfig::parse(config, ConfigFormat::Toml, []).unwrap())
}

#[tokio::test]
async fn in_a_single_process_a_module_is_refused_if_a_required_one_does_not_run() {
    let why = shop("run = ['ordering']").plan().unwrap_err();
    assert_eq!(
        why.to_string(),
        "module 'ordering' requires 'payment', which is registered but not listed in `run`: add it to \
         `run`, or to `elsewhere` if it runs in another process",
    );
    let runtime = shop("run = []").start().await.unwrap();
    let why = runtime.load_known("ordering").await.unwrap_err();
    assert!(matches!(why, LoadError::Missing { .. }), "{why}");
    let states: Vec<_> = runtime.modules().iter().map(|view| view.state).collect();
    assert_eq!(states, [ModuleState::Unloaded; 2]);
    runtime.load_known("payment").await.unwrap();
    runtime.load_known("ordering").await.unwrap();
}

#[tokio::test]
async fn a_required_module_may_run_elsewhere_if_configured_or_on_a_node() {
    let named = shop("run = ['ordering']\nelsewhere = ['payment']");
    let on_a_node = shop("run = ['ordering']").directory(LocalDirectory::new());
    for builder in [named, on_a_node] {
        let runtime = builder.start().await.unwrap();
        let payment = runtime.modules().into_iter().find(|view| view.name == "payment").unwrap();
        assert_eq!(payment.state, ModuleState::Elsewhere);
    }
}

#[tokio::test]
async fn the_generation_of_a_module_keeps_counting_across_unload_and_load() {
    let runtime = shop("").start().await.unwrap();
    let generation =
        || runtime.modules().iter().find(|one| one.name == "ordering").unwrap().generation;
    runtime.reload("ordering").await.unwrap();
    assert_eq!(generation(), 2);
    runtime.unload("ordering", umbel_app::modules::Dependents::Refuse).await.unwrap();
    runtime.load_known("ordering").await.unwrap();
    assert_eq!(generation(), 3);
}
