//! Tests whose runs have processes of their own, and the client of an application.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post, put};
use axum::{Json, Router};
use tokio::time::sleep;
use umbel::App;
use umbel::app::AppBuilder;
use umbel::database::{Migration, sqlx};
use umbel::durable::Failure;
use umbel::http::Problem;
use umbel_sims::{Client, Fault, Plan, search, simulation, sometimes};

use crate::programs::{calm, fails, finds, passes};

const MS: Duration = Duration::from_millis(1);

fn panic_of(test: fn()) -> String {
    let panic = std::panic::catch_unwind(test).unwrap_err();
    let text = panic.downcast_ref::<&str>().map(ToString::to_string);
    text.or_else(|| panic.downcast_ref().cloned()).unwrap_or_default()
}

#[test]
fn each_run_of_each_search_has_its_own_statics_and_no_proxy() {
    static RUNS: AtomicU32 = AtomicU32::new(0);
    static HTTP: LazyLock<reqwest::Client> =
        LazyLock::new(|| reqwest::Client::builder().tls_certs_only([]).build().unwrap());

    for answer in ["first", "second"] {
        search(|world| {
            let world = calm(world).outside("rates.example", move |_, listener| {
                axum::serve(listener, Router::new().route("/", get(answer)))
            });
            world.workload(move |_, _| async move {
                assert_eq!(RUNS.fetch_add(1, Ordering::Relaxed), 0);
                let text = HTTP.get("http://rates.example").send().await?.text().await?;
                sometimes!(text == answer, answer);
                reqwest::Result::Ok(())
            })
        });
    }
    assert_eq!(RUNS.load(Ordering::Relaxed), 0);
}

#[test]
fn the_id_of_a_thread_repeats() {
    search(|world| {
        calm(world).workload(|host, _| async move {
            // Some generators of random numbers begin with it.
            host.note(format_args!("{:?}", std::thread::current().id()));
            Ok::<_, Failure>(())
        })
    });
}

#[test]
fn a_process_that_aborts_fails_the_test_with_its_seed_and_its_output() {
    let report = panic_of(|| {
        search(|world| {
            calm(world).seeds(1).workload(|_, _| async {
                eprintln!("the last words");
                std::process::abort() as Result<(), Failure>
            })
        });
    });
    assert!(report.contains("seed 0") && report.contains("the last words"), "{report}");
}

#[test]
fn a_panic_hook_that_a_run_replaces_fails_the_test() {
    let report = panic_of(|| {
        search(|world| {
            calm(world).workload(|_, _| async {
                std::panic::set_hook(Box::new(|_| {}));
                Ok::<_, Failure>(())
            })
        });
    });
    assert!(report.contains("the panic hook was replaced"), "{report}");
}

#[test]
fn a_search_on_another_thread_is_refused() {
    let unnamed = std::thread::spawn(|| panic_of(|| search(calm)));
    let named =
        std::thread::Builder::new().name("helper".into()).spawn(|| panic_of(|| search(calm)));
    for report in [unnamed, named.unwrap()].map(|it| it.join().unwrap()) {
        assert!(report.contains("on the test's own thread"), "{report}");
    }
}

#[test]
fn each_process_drops_what_its_test_has_built() {
    let folder = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("dropped-by-each-run");
    std::fs::create_dir_all(&folder).unwrap();
    let _own = tempfile::tempdir_in(&folder).unwrap();
    let before = folder.read_dir().unwrap().count();
    search(calm);
    assert_eq!(folder.read_dir().unwrap().count(), before);
}

#[test]
fn a_process_whose_test_cannot_unwind_is_ended() {
    let (stop, stopped) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(move || stopped.recv_timeout(Duration::from_secs(120)));
        search(|world| calm(world).seeds(1));
        stop.send(()).expect("the search has not waited for this thread in its processes");
    });
}

#[test]
fn a_budget_ends_the_seeds_after_the_first_and_a_number_ends_them_before() {
    let summary = passes(|world| calm(world).seeds(1_000_000).search_for(Duration::ZERO));
    assert!(summary.starts_with("1 seeds passed"), "{summary}");
    let summary = passes(|world| calm(world).seeds(3).search_for(Duration::from_secs(3_600)));
    assert!(summary.starts_with("3 seeds passed"), "{summary}");
}

/// Returns an application that repeats the parts of a request, and names its node.
fn echo() -> AppBuilder {
    let echo = |app: State<App>,
                Path(id): Path<u32>,
                headers: HeaderMap,
                Json(items): Json<Vec<u32>>| async move {
        let head = [
            ("node", app.node().id().name.to_string()),
            ("user", headers["user"].to_str().unwrap().into()),
        ];
        (StatusCode::CREATED, head, Json((id, items)))
    };
    App::builder("echo").routes(Router::new().route("/{id}", put(echo)))
}

#[simulation(apps(2, echo), seeds(2), lasts(2_000 * MS))]
async fn the_client_sends_whole_requests_to_all_machines(client: Client) {
    let mut nodes = BTreeSet::new();
    for id in 0..20 {
        let request = client.request("PUT", format!("/{id}"), "").json(&[1, id]);
        let answer = request.header("user", "ada").await;
        assert_eq!((answer.status, answer.header("user")), (201, Some("ada")));
        assert_eq!(answer.json::<(u32, Vec<u32>)>(), (id, vec![1, id]));
        nodes.insert(answer.header("node").unwrap().to_owned());
    }
    sometimes!(nodes.len() == 2, "both machines answer");
    assert_eq!(client.get("/a/b").await.status, 404);
}

#[simulation(apps(2, echo), seeds(1), plan(Plan::new().at(1_000, Fault::Pause { node: 0, ms: 9_000 })))]
async fn the_client_avoids_a_machine_that_has_timed_out(client: Client) {
    sleep(1_000 * MS).await;
    let mut timeouts = 0;
    while client.host().now() < 9_000 * MS {
        let began = client.host().now();
        client.request("PUT", "/1", "").json(&[1]).header("user", "ada").await;
        timeouts += u32::from(client.host().now() - began > 5_000 * MS);
        assert!(timeouts == 0 || client.host().now() < 10_000 * MS, "it has waited again");
    }
    assert_eq!(timeouts, 1);
}

#[test]
fn a_client_of_two_applications_fails() {
    let app = |name| move || App::builder(name).routes(Router::new().route("/", get(name)));
    let report = fails(|world| {
        calm(world).apps(1, app("shop")).apps(1, app("mail")).client(|client| async move {
            sleep(2_000 * MS).await;
            client.get("/").await;
        })
    });
    assert!(report.contains("a client calls one application"), "{report}");
}

#[test]
fn the_summary_counts_a_status_500_that_a_repetition_hides() {
    let app = || {
        let has_failed = Arc::new(AtomicBool::new(false));
        let flaky = move || async move {
            let is_first = !has_failed.swap(true, Ordering::Relaxed);
            if is_first { StatusCode::INTERNAL_SERVER_ERROR } else { StatusCode::OK }
        };
        App::builder("flaky").routes(Router::new().route("/", get(flaky)))
    };
    let summary = passes(|world| {
        calm(world).apps(1, app).client(|client| async move { _ = client.get("/").await })
    });
    assert!(summary.contains("seeds with a status 500: 2, such as: GET /"), "{summary}");
}

/// Returns a shop that stores each sale by `sell`, and counts the rows of its two tables.
fn shop<F>(sell: fn(App, String) -> F) -> AppBuilder
where
    F: Future<Output = Result<(), Problem>> + Send + 'static,
{
    const TABLES: &str =
        "CREATE TABLE sale (id TEXT PRIMARY KEY); CREATE TABLE invoice (id TEXT PRIMARY KEY)";
    let count = |app: State<App>| async move {
        let rows =
            sqlx::query_as("SELECT (SELECT count(*) FROM sale), (SELECT count(*) FROM invoice)");
        Ok::<Json<(i64, i64)>, Problem>(Json(rows.fetch_one(app.database().pool()).await?))
    };
    let routes = post(move |State(app), id| sell(app, id)).get(count);
    App::builder("shop")
        .migrations(&[Migration::new(1, "sales", TABLES)])
        .routes(Router::new().route("/", routes))
}

const SALE: &str = "INSERT INTO sale VALUES ($1) ON CONFLICT DO NOTHING";
const INVOICE: &str = "INSERT INTO invoice VALUES ($1) ON CONFLICT DO NOTHING";

async fn sell(app: App, id: String) -> Result<(), Problem> {
    let mut transaction = app.database().begin().await?;
    for sql in [SALE, INVOICE] {
        sqlx::query(sql).bind(&id).execute(&mut *transaction).await?;
    }
    Ok(transaction.commit().await?)
}

async fn buy(client: Client) {
    for id in 0..40 {
        client.post("/", id).await;
    }
    assert_eq!(client.get("/").await.json::<(i64, i64)>(), (40, 40), "a row is lost");
}

#[test]
fn an_ignored_error_of_the_database_is_found_by_default() {
    let careless = |app: App, id: String| async move {
        for sql in [SALE, INVOICE] {
            let _ = sqlx::query(sql).bind(&id).execute(app.database().pool()).await;
        }
        Ok(())
    };
    let report = finds(|world| world.apps(1, move || shop(careless)).client(buy));
    assert!(report.contains("a row is lost") && report.contains("sql: fails: INSERT"), "{report}");
}

#[test]
fn a_client_that_hangs_up_between_two_writes_of_its_handler_loses_no_row() {
    let careless = |app: App, id: String| async move {
        if sqlx::query(SALE).bind(&id).execute(app.database().pool()).await?.rows_affected() == 1 {
            sleep(20 * MS).await;
            sqlx::query(INVOICE).bind(&id).execute(app.database().pool()).await?;
        }
        Ok(())
    };
    search(|world| {
        world.seeds(10).plan(Default::default()).apps(1, move || shop(careless)).client(buy)
    });
}

#[simulation(apps(1, || shop(sell)), seeds(umbel_testkit::size(3, 100)))]
async fn a_transaction_loses_no_row(client: Client) {
    buy(client).await;
}

#[simulation(apps(1, || shop(sell)), seeds(2), lasts(3_000 * MS))]
async fn a_request_that_is_tried_once_takes_effect_if_it_is_answered(client: Client) {
    let mut answered = 0;
    for id in 0..40 {
        answered +=
            i64::from(client.post("/", id).try_once().await.is_some_and(|it| it.status == 200));
    }
    sometimes!(answered < 40, "a request has no answer");
    assert!((answered..=40).contains(&client.get("/").await.json::<(i64, i64)>().0));
}
