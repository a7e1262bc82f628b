//! Tests of a configuration that changes while modules run.

use std::fs;

use reqwest::{Client, StatusCode};
use serde_json::{Value, json};
use umbel_app::modules::{
    ConfigFormat, Dependents, Failure, HttpConfig, Module, ModuleContext, Registration, Runtime,
    RuntimeConfig,
};
use umbel_testkit::modules::BareRuntime;

/// Offers a value from its section.
struct Payment;

impl Module for Payment {
    fn name(&self) -> &str {
        "payment"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let section: Value = module.config()?;
        module.offer("most_cents", section["most_cents"].clone());
        Ok(())
    }
}

/// Returns over HTTP what `payment` offers.
struct Till;

impl Module for Till {
    fn name(&self) -> &str {
        "till"
    }

    fn requires(&self) -> &[&str] {
        &["payment"]
    }

    fn routes(&self, context: &ModuleContext) -> axum::Router {
        let context = context.clone();
        let most =
            async move || context.offer_of::<Value>("payment", "most_cents").unwrap().to_string();
        axum::Router::new().route("/", axum::routing::get(most))
    }
}

async fn most_cents(runtime: &Runtime) -> String {
    let url = format!("http://{}/till", runtime.http_addresses()[0]);
    reqwest::get(url).await.unwrap().text().await.unwrap()
}

const HTTP: &str =
    "[http]\nlisten = '127.0.0.1:0'\nadmin = { listen = '127.0.0.1:0', token = 'open' }\n";

#[tokio::test]
async fn a_reload_reads_the_file_again_and_an_invalid_file_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("shop.toml");
    let write = |rest: &str| fs::write(&file, format!("{HTTP}{rest}")).unwrap();
    write("[modules.payment]\nmost_cents = 100");
    let mut config = RuntimeConfig::read(&file).unwrap();
    config.modules.insert("till".into(), json!({ "set": "by the program" }));
    let runtime =
        BareRuntime::new("shop").module(|| Payment).module(|| Till).config(config).start().await;
    let runtime = runtime.unwrap();
    assert_eq!(most_cents(&runtime).await, "100");

    write("[modules.payment]\nmost_cents = 200");
    runtime.reload("payment").await.unwrap();
    assert_eq!(most_cents(&runtime).await, "200");

    let url = format!("http://{}/modules/payment/reload", runtime.admin_addresses()[0]);
    for (invalid, error) in [
        ("[modules.payment]\nmost_cents = ", "shop.toml, line 5"),
        ("[modules.paiment]\nmost_cents = 300", "'paiment', which is not registered"),
    ] {
        write(invalid);
        let answer = Client::new().post(&url).bearer_auth("open").send().await.unwrap();
        assert_eq!(answer.status(), StatusCode::UNPROCESSABLE_ENTITY);
        let answer = answer.text().await.unwrap();
        assert!(answer.contains(error), "{answer}");
        assert_eq!(most_cents(&runtime).await, "200");
    }

    write("[modules.payment]\nmost_cents = 400");
    runtime.unload("payment", Dependents::Cascade).await.unwrap();
    runtime.load_known("payment").await.unwrap();
    runtime.load_known("till").await.unwrap();
    assert_eq!(most_cents(&runtime).await, "400");

    fs::remove_file(&file).unwrap();
    runtime.reload("payment").await.unwrap();
    assert_eq!(most_cents(&runtime).await, "400", "a deleted file changes nothing");
}

#[tokio::test]
async fn a_program_can_replace_the_configuration() {
    let parsed = |most: u32| {
        let text = format!("{HTTP}[modules.payment]\nmost_cents = {most}");
        RuntimeConfig::parse(&text, ConfigFormat::Toml, []).unwrap()
    };
    let builder = BareRuntime::new("shop").module(|| Payment).module(|| Till);
    let runtime = builder.config(parsed(100)).start().await.unwrap();
    runtime.reconfigure(parsed(200)).unwrap();
    assert_eq!(most_cents(&runtime).await, "100", "the change takes effect only after a reload");
    runtime.reload("payment").await.unwrap();
    runtime.reload("payment").await.unwrap();
    assert_eq!(most_cents(&runtime).await, "200");
}

/// Reloads `payment` through the admin API, and returns the status and the answer.
async fn reload(runtime: &Runtime, token: &str) -> (u16, Value) {
    let url = format!("http://{}/modules/payment/reload", runtime.admin_addresses()[0]);
    let answer = Client::new().post(url).bearer_auth(token).send().await.unwrap();
    (answer.status().as_u16(), serde_json::from_str(&answer.text().await.unwrap()).unwrap())
}

/// Writes a file with the token `open`, and reads it.
fn from_file() -> (tempfile::NamedTempFile, RuntimeConfig) {
    let file = tempfile::NamedTempFile::with_suffix(".toml").unwrap();
    fs::write(&file, HTTP).unwrap();
    let config = RuntimeConfig::read(&file).unwrap();
    (file, config)
}

#[tokio::test]
async fn a_reload_applies_a_new_admin_token_and_refuses_an_unusable_one() {
    let (file, config) = from_file();
    let runtime = BareRuntime::new("shop").module(|| Payment).config(config).start().await.unwrap();
    for (old, new) in [("open", "007"), ("007", "7")] {
        fs::write(&file, HTTP.replace("open", new)).unwrap();
        let (status, answer) = reload(&runtime, old).await;
        assert_eq!((status, answer.get("needs_restart")), (200, None));
        assert_eq!(reload(&runtime, old).await.0, 401);
        assert_eq!(reload(&runtime, new).await.0, 200);
    }
    for unusable in ["", "two words"] {
        fs::write(&file, HTTP.replace("open", unusable)).unwrap();
        let (status, answer) = reload(&runtime, "7").await;
        assert!(status == 422 && answer.to_string().contains("http.admin.token"), "{answer}");
    }
    runtime.reconfigure(RuntimeConfig::parse(HTTP, ConfigFormat::Toml, []).unwrap()).unwrap();
    assert_eq!(reload(&runtime, "7").await.0, 401);
    runtime.reconfigure(RuntimeConfig::default()).unwrap();
    assert_eq!(reload(&runtime, "open").await.0, 200, "the token stays until another one is set");
}

#[tokio::test]
async fn a_reload_keeps_an_admin_token_that_the_program_has_set() {
    for is_by_builder in [true, false] {
        let (file, mut config) = from_file();
        let http = HttpConfig::new("127.0.0.1:0").admin_at("127.0.0.1:0", "vault");
        let mut builder = BareRuntime::new("shop").module(|| Payment);
        match is_by_builder {
            true => builder = builder.http(http),
            false => config.http = Some(http),
        }
        let runtime = builder.config(config).start().await.unwrap();
        for written in ["open", "other", "open"] {
            fs::write(&file, HTTP.replace("open", written)).unwrap();
            let (status, answer) = reload(&runtime, "vault").await;
            assert_eq!((status, answer.get("needs_restart").is_some()), (200, written != "open"));
            assert_eq!(reload(&runtime, written).await.0, 401);
        }
        let mut config = RuntimeConfig::default();
        config.http = Some(HttpConfig::new("127.0.0.1:0").admin_at("127.0.0.1:0", "rotated"));
        runtime.reconfigure(config).unwrap();
        assert_eq!(reload(&runtime, "rotated").await.0, 200);
        assert_eq!(reload(&runtime, "vault").await.0, 401);
    }
}

#[tokio::test]
async fn each_reload_names_the_changed_keys_that_need_a_restart() {
    let (file, config) = from_file();
    let runtime = BareRuntime::new("shop").module(|| Payment).config(config).start().await.unwrap();
    let changed = "run = ['payment']\nhttp.listen = '127.0.0.1:1'\nservices.till.retries = 1\n\
        modules.payment.most_cents = 5";
    fs::write(&file, changed).unwrap();
    let keys =
        ["http.admin.listen", "http.admin.token", "http.listen", "run", "services.till.retries"];
    for _ in 0..2 {
        assert_eq!(reload(&runtime, "open").await.1["needs_restart"], json!(keys));
    }
    fs::write(&file, HTTP).unwrap();
    let (_, answer) = reload(&runtime, "open").await;
    assert_eq!((&answer["generation"], answer.get("needs_restart")), (&json!(4), None));
}
