//! Applications that have a process of their own, with its environment, its signals and its exit status.
#![cfg(unix)]

use std::future::pending;
use std::path::Path;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::tempdir;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStderr, Command};
use tokio::time::timeout;
use umbel::App;
use umbel::database::{Database, Migration, sqlx};
use umbel::http::Metrics;
use umbel::http::axum::{Router, routing::get};
use umbel::modules::{Failure, Module, ModuleContext, RuntimeOptions};
use umbel_testkit::modules::fragile::fail_at;
use umbel_testkit::receiver::Receiver;

use crate::deployments::certified;
use crate::fixture::{self, PATIENCE, SHORT_LEASE};

const PROGRAM: &str = "TEST_APP_PROGRAM";

/// The variables of a process that follows another on the same database.
const RESTARTING: &[(&str, &str)] = &[("UMBEL_RUNTIME_CLUSTER__LEASE", SHORT_LEASE)];

#[derive(serde::Serialize, serde::Deserialize)]
struct Noted(u32);

impl umbel::app::StoredEvent for Noted {
    const TOPIC: &str = "noted";
}

struct Stuck;

impl Module for Stuck {
    fn name(&self) -> &str {
        "stuck"
    }

    async fn on_startup(&self, _: &ModuleContext) -> Result<(), Failure> {
        pending().await
    }
}

async fn hello() -> &'static str {
    umbel::metrics::counter!("shop_visits").increment(1);
    "hello"
}

/// Runs the application instead of the test, if this is the process that the test has started.
async fn be_the_child() {
    let Ok(program) = std::env::var(PROGRAM) else { return };
    let app = App::builder("shop").with_node(fixture::node);
    let ended = match program.as_str() {
        "loop" => {
            app.start().await.unwrap();
            pending().await
        }
        "recorder" => {
            let metrics = Metrics::install().unwrap();
            umbel::metrics::gauge!("shop_version").set(7);
            app.metrics(metrics).run().await
        }
        "operator" => {
            let app = app.register(|_| Ok(())).start().await.unwrap();
            let observer = app.node().observer().unwrap();
            for change in ["reload", "restart"] {
                let request = serde_json::json!({
                    "v": 1, "change": change, "name": "shop", "confirm": "shop", "node": "shop-1",
                });
                let answer = observer.ask(&request.to_string()).await;
                eprintln!("the answer to {change}: {answer}");
            }
            app.run().await
        }
        "durable" => {
            let app = app.on_stored_event(|_: Noted, _| async { Ok(()) }).start().await.unwrap();
            let views = app.system().views();
            let rules =
                Vec::from_iter(views.iter().flat_map(|it| it.1.troubles()).map(|it| it.rule));
            eprintln!("the default file is reported: {}", rules.contains(&"default_database"));
            app.run().await
        }
        "text" => {
            let _app = app.start().await.unwrap();
            let text = format!("tea\nFORGED \x1b[2J{}", "y".repeat(100_000));
            tracing::info_span!("order", %text)
                .in_scope(|| tracing::warn!(%text, "refused {text}"));
            std::thread::spawn(move || panic!("refused {text}")).join().unwrap_err();
            std::process::exit(0)
        }
        "migrate" => {
            const TABLES: &[Migration] = &[Migration::new(1, "sales", "CREATE TABLE sale (n INT)")];
            let migrated = app.migrations(TABLES).migrate().await;
            // This panics if a subscriber has been installed for the process.
            tracing_subscriber::fmt().init();
            migrated
        }
        "stuck" => app.module(|| Stuck).run().await,
        "failing" => {
            let mut options = RuntimeOptions::default();
            options.intensity.restarts = 0;
            options.module_intensity.restarts = 0;
            let (started, has_started) = tokio::sync::watch::channel(false);
            let app = app.runtime_options(options).register(move |module| {
                let has_started = has_started.clone();
                fail_at(module, move || {
                    let mut has_started = has_started.clone();
                    async move { _ = has_started.wait_for(|it| *it).await }
                });
                Ok(())
            });
            let app = app.start().await.unwrap();
            started.send_replace(true);
            app.run().await
        }
        _ => {
            app.setting("http.deadline", "1m")
                .routes(Router::new().route("/", get(hello)))
                .run()
                .await
        }
    };
    eprintln!("{ended:?}");
    std::process::exit(ended.is_err().into());
}

struct Process {
    child: Child,
    log: Lines<BufReader<ChildStderr>>,
}

impl Process {
    fn start(folder: &Path, program: &str, variables: &[(&str, &str)]) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", "--nocapture", std::thread::current().name().unwrap()]);
        command.env_clear().env(PROGRAM, program);
        command.envs(fixture::variables()).envs(variables.iter().copied());
        command
            .env("UMBEL_STATE_DIR", folder.join("state"))
            .env("UMBEL_RUN_DIR", folder.join("run"));
        command.current_dir(folder).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn().unwrap();
        Self { log: BufReader::new(child.stderr.take().unwrap()).lines(), child }
    }

    /// Returns the rest of the next line with this text.
    async fn prints(&mut self, text: &str) -> String {
        let reading = async {
            loop {
                let line = self.log.next_line().await.unwrap().expect(text);
                println!("{line}");
                if let Some((_, rest)) = line.split_once(text) {
                    return rest.to_owned();
                }
            }
        };
        timeout(PATIENCE, reading).await.expect(text)
    }

    async fn status_after(self, signal: Signal) -> Option<i32> {
        kill_process(Pid::from_raw(self.child.id().unwrap().cast_signed()).unwrap(), signal)
            .unwrap();
        self.status().await
    }

    async fn status(mut self) -> Option<i32> {
        let ending = async {
            while let Some(line) = self.log.next_line().await.unwrap() {
                println!("{line}");
            }
            self.child.wait().await.unwrap().code()
        };
        timeout(PATIENCE, ending).await.unwrap()
    }
}

#[tokio::test]
async fn a_main_with_its_own_loop_restarts_after_a_kill_and_exits_at_a_signal() {
    be_the_child().await;
    let folder = tempdir().unwrap();
    for (signal, status) in [(Signal::KILL, None), (Signal::TERM, Some(0))] {
        let mut process = Process::start(folder.path(), "loop", RESTARTING);
        assert_eq!(process.prints("shop is ready").await, "");
        assert_eq!(process.status_after(signal).await, status);
    }
}

#[tokio::test]
async fn text_in_a_log_entry_or_a_panic_is_escaped_and_cut() {
    be_the_child().await;
    let folder = tempdir().unwrap();
    let mut process = Process::start(folder.path(), "text", &[]);
    for (start, values) in [("order{text=", 3), ("panicked at", 1)] {
        let line = process.prints(start).await;
        assert_eq!(line.matches(r"tea\nFORGED \u{1b}[2Jyyy").count(), values);
        assert!(line.len() < values * 5000);
    }
}

#[tokio::test]
async fn migrate_logs_its_steps_and_leaves_no_subscriber_behind() {
    be_the_child().await;
    let folder = tempdir().unwrap();
    let mut process = Process::start(folder.path(), "migrate", &[]);
    process.prints("migrated the database module=\"shop\"").await;
    assert_eq!(process.status().await, Some(0));
}

#[tokio::test]
async fn a_start_that_waits_names_the_module_and_ends_at_sigterm() {
    be_the_child().await;
    let folder = tempdir().unwrap();
    let mut process = Process::start(folder.path(), "stuck", &[]);
    process.prints("the start waits for module 'stuck'").await;
    assert_eq!(process.status_after(Signal::TERM).await, Some(0));
}

#[tokio::test]
async fn a_failed_runtime_ends_the_process_with_a_failure() {
    be_the_child().await;
    let folder = tempdir().unwrap();
    let mut process = Process::start(folder.path(), "failing", &[]);
    process.prints("Err(the modules have failed too often").await;
    assert_eq!(process.status().await, Some(1));
}

#[tokio::test]
async fn a_production_process_warns_of_the_default_file_unless_a_variable_names_it() {
    be_the_child().await;
    let production = ("UMBEL_RUNTIME_APP__MODE", "production");
    let folder = tempdir().unwrap();
    let mut process = Process::start(folder.path(), "durable", &[production]);
    process.prints("DATABASE_URL is not set").await;
    assert_eq!(process.prints("the default file is reported: ").await, "true");
    process.status_after(Signal::KILL).await;

    let variables = [production, ("DATABASE_URL", "sqlite:shop.db")];
    let mut process = Process::start(folder.path(), "durable", &variables);
    assert_eq!(process.prints("the default file is reported: ").await, "false");
    process.status_after(Signal::KILL).await;
}

#[tokio::test]
async fn a_wrong_variable_is_named() {
    be_the_child().await;
    let folder = tempdir().unwrap();
    for variable in [
        ("PORT", "http"),
        ("DATABASE_URL", ""),
        ("DATABASE_URL", "x:y"),
        ("UMBEL_RUNTIME_APP__MODE", "x"),
    ] {
        let mut process = Process::start(folder.path(), "routes", &[variable]);
        process.prints(variable.0).await;
        assert_eq!(process.status().await, Some(1));
    }
}

#[tokio::test]
async fn variables_complete_the_file_and_traces_are_exported_before_the_exit() {
    be_the_child().await;
    let (folder, collector) = (tempdir().unwrap(), Receiver::start().await);
    let file = "app = { mode = 'development', probes = '127.0.0.1:0' }\nhttp.deadline = 'overridden'\ndatabase.url = 'sqlite:file.db'";
    std::fs::write(folder.path().join("shop.toml"), file).unwrap();
    let variables = [
        ("PORT", "0"),
        ("DATABASE_URL", "sqlite:variable.db"),
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &collector.url()),
        ("OTEL_BSP_SCHEDULE_DELAY", "600000"),
    ];
    let mut process = Process::start(folder.path(), "routes", &variables);
    let probes = process.prints("the probes are at ").await;
    let port = process.prints("shop is ready at http://127.0.0.1:").await;
    let client =
        reqwest::Client::builder().no_proxy().tls_certs_only([]).timeout(PATIENCE).build().unwrap();
    let get = async |url: String| client.get(url).send().await.unwrap().text().await.unwrap();
    assert_eq!(get(format!("http://127.0.0.1:{port}")).await, "hello");
    let metrics = get(format!("{probes}/metrics")).await;
    assert!(metrics.contains("umbel_http") && metrics.contains("shop_visits 1"), "{metrics}");
    assert_eq!(process.status_after(Signal::TERM).await, Some(0));
    assert!(collector.spans().iter().any(|span| span.name.starts_with("GET")));
    assert!(folder.path().join("variable.db").exists());
}

#[tokio::test]
async fn the_probes_serve_the_recorder_that_the_program_has_installed() {
    be_the_child().await;
    let folder = tempdir().unwrap();
    let variables = [("UMBEL_RUNTIME_APP__PROBES", "127.0.0.1:0")];
    let mut process = Process::start(folder.path(), "recorder", &variables);
    let probes = process.prints("the probes are at ").await;
    process.prints("shop is ready").await;
    let client =
        reqwest::Client::builder().no_proxy().tls_certs_only([]).timeout(PATIENCE).build().unwrap();
    let response = client.get(format!("{probes}/metrics")).send().await.unwrap();
    let metrics = response.text().await.unwrap();
    assert!(metrics.contains("shop_version 7") && metrics.contains("umbel_"), "{metrics}");
    assert_eq!(process.status_after(Signal::TERM).await, Some(0));
}

#[tokio::test]
async fn the_settings_of_a_yaml_file_take_effect() {
    be_the_child().await;
    for file in ["shop.yaml", "shop.yml"] {
        let folder = tempdir().unwrap();
        std::fs::write(folder.path().join(file), "database:\n  url: sqlite:yaml.db\n").unwrap();
        let mut process = Process::start(folder.path(), "loop", &[]);
        process.prints("shop is ready").await;
        assert!(folder.path().join("yaml.db").exists(), "{file}");
        process.status_after(Signal::KILL).await;
    }
}

#[tokio::test]
async fn with_two_files_of_settings_the_start_fails_and_names_both() {
    be_the_child().await;
    let folder = tempdir().unwrap();
    for file in ["shop.toml", "shop.yaml"] {
        std::fs::write(folder.path().join(file), "").unwrap();
    }
    let mut process = Process::start(folder.path(), "stuck", &[]);
    process.prints("both shop.toml and shop.yaml exist").await;
    assert_eq!(process.status().await, Some(1));
}

#[tokio::test]
async fn with_observe_allow_an_operator_can_make_only_the_named_changes() {
    be_the_child().await;
    for mode in ["development", "production"] {
        let folder = tempdir().unwrap();
        let file = format!("app.mode = '{mode}'\nobserve.allow = ['reload']");
        std::fs::write(folder.path().join("shop.toml"), file).unwrap();
        let mut process = Process::start(folder.path(), "operator", &[]);
        assert!(process.prints("the answer to reload").await.contains("was reloaded"));
        assert!(process.prints("the answer to restart").await.contains("does not allow"));
        process.status_after(Signal::KILL).await;
    }
}

#[tokio::test]
async fn the_key_of_the_authority_among_the_certificates_is_reported() {
    be_the_child().await;
    let folder = tempdir().unwrap();
    let file = "cluster = { certificates = '.', listen = '127.0.0.1:0', voters = ['a'] }";
    std::fs::write(folder.path().join("shop.toml"), file).unwrap();
    std::fs::write(folder.path().join("ca-key.pem"), "").unwrap();
    let mut process = Process::start(folder.path(), "stuck", &[]);
    process.prints("ca-key.pem lets its holder create any node").await;
    process.status().await;
}

#[tokio::test]
async fn a_database_without_the_folder_of_its_epochs_is_reported() {
    be_the_child().await;
    let folder = tempdir().unwrap();
    std::fs::write(folder.path().join("shop.toml"), "app.mode = 'production'").unwrap();
    for is_lost in [false, false, true] {
        if is_lost {
            std::fs::remove_dir_all(folder.path().join("shop.data")).unwrap();
        }
        let log = log_of_start(folder.path()).await;
        assert_eq!(log.contains("singletons start over"), is_lost, "{log}");
    }
}

#[tokio::test]
async fn each_start_without_another_node_warns_and_names_the_database_without_its_password() {
    const ROW: &str = "INSERT INTO umbel_member VALUES ('', $1, now() + $2 * INTERVAL '1 hour')
        ON CONFLICT (address) DO UPDATE SET node = excluded.node, seen = excluded.seen";
    be_the_child().await;
    let Some(server) = umbel_testkit::postgres::Server::start() else { return };
    let folder = tempdir().unwrap();
    let url = format!("{}&password=sesame", server.url("postgres"));
    let database = Database::open(&url).await.unwrap();
    let file = format!("database.url = '{url}'\n{}", certified(folder.path(), "a"));
    std::fs::write(folder.path().join("shop.toml"), file).unwrap();
    let warning = format!("no other node in the database {}", database.url());
    let log = log_of_start(folder.path()).await;
    assert!(log.contains(&warning) && !log.contains("sesame"), "{log}");
    for (node, hours, warns) in [("a", 1_i32, true), ("b", -1, true), ("b", 1, false)] {
        sqlx::query(ROW).bind(node).bind(hours).execute(database.pool()).await.unwrap();
        let log = log_of_start(folder.path()).await;
        assert_eq!(log.contains(&warning), warns, "{node} {hours}: {log}");
    }
}

#[tokio::test]
async fn a_node_that_writes_its_row_together_with_another_does_not_warn() {
    const TOGETHER: &str = "
        CREATE FUNCTION enter_b() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            INSERT INTO umbel_member VALUES ('', 'b', now()) ON CONFLICT DO NOTHING;
            RETURN NULL;
        END $$;
        CREATE TRIGGER together AFTER INSERT OR UPDATE ON umbel_member
            FOR EACH ROW WHEN (NEW.node = 'a') EXECUTE FUNCTION enter_b()";
    be_the_child().await;
    let Some(server) = umbel_testkit::postgres::Server::start() else { return };
    let (folder, url) = (tempdir().unwrap(), server.url("postgres"));
    let database = Database::open(url.as_str()).await.unwrap();
    let file = format!("database.url = '{url}'\n{}", certified(folder.path(), "a"));
    std::fs::write(folder.path().join("shop.toml"), file).unwrap();
    assert!(log_of_start(folder.path()).await.contains("finds no other node"));
    sqlx::raw_sql(TOGETHER).execute(database.pool()).await.unwrap();
    let log = log_of_start(folder.path()).await;
    assert!(!log.contains("finds no other node"), "{log}");
}

#[tokio::test]
async fn a_node_that_starts_on_a_standby_is_ready_after_the_promotion() {
    be_the_child().await;
    let Some(mut server) = umbel_testkit::postgres::Server::start() else { return };
    server.become_a_replica();
    let (folder, url) = (tempdir().unwrap(), server.url("postgres"));
    let database = Database::open(url.as_str()).await.unwrap();
    let file = format!("database.url = '{url}'\n{}", certified(folder.path(), "a"));
    std::fs::write(folder.path().join("shop.toml"), file).unwrap();
    let mut process = Process::start(folder.path(), "loop", &[]);
    process.prints("is read-only; the start waits").await;
    sqlx::query("SELECT pg_promote()").execute(database.pool()).await.unwrap();
    process.prints("shop is ready").await;
    process.status_after(Signal::KILL).await;
}

/// Runs a process until it is ready, and returns its log up to then.
async fn log_of_start(folder: &Path) -> String {
    let mut process = Process::start(folder, "loop", RESTARTING);
    let mut log = String::new();
    while !log.contains("shop is ready") {
        log += &process.prints("").await;
    }
    process.status_after(Signal::TERM).await;
    log
}
