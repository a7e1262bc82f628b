//! Runs the examples as a user does, and checks their output.

#[cfg(target_os = "linux")]
mod untrusted;

use std::path::PathBuf;
use std::process::Output;
use std::time::Duration;

use tokio::process::Command;

/// Maximum run time of an example. It is far longer than any of them needs, to catch one that
/// hangs.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Returns the path of an example's executable. `cargo test` puts it into
/// `target/<profile>/examples`.
fn program(example: &str) -> PathBuf {
    let test = std::env::current_exe().expect("the test's own path is known");
    let profile = test.ancestors().nth(5);
    let directory = profile.expect("the test is in build/<package>/<hash>/out").join("examples");
    let program = directory.join(example).with_extension(std::env::consts::EXE_EXTENSION);
    assert!(program.exists(), "{program:?} is not built: run `cargo test` without `--test`");
    program
}

/// Runs an example and returns its standard output. Panics if it fails.
async fn run(example: &str) -> String {
    run_with(example, &[]).await
}

async fn run_with(example: &str, arguments: &[&str]) -> String {
    let mut command = Command::new(program(example));
    command.args(arguments);
    // No example may write to the user's state directory: with this value it would fail.
    command.env("UMBEL_STATE_DIR", "/dev/null/nowhere").kill_on_drop(true);
    let output = tokio::time::timeout(TIMEOUT, command.output()).await;
    let output = output.unwrap_or_else(|_| panic!("{example} ran for more than {TIMEOUT:?}"));
    let Output { status, stdout, stderr } = output.expect("the example can be started");
    let (printed, errors) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
    assert!(status.success(), "{example}: {status}\n{printed}\n{errors}");
    printed.into_owned()
}

#[tokio::test]
async fn account_has_the_same_balance_in_five_places_also_in_a_simulation() {
    let printed = run("account").await;
    let places = ["here", "on another node", "as a singleton", "as an entity", "behind a service"];
    let lines = places.map(|place| format!("{place}: 70 cents; only 70 cents are left\n"));
    assert_eq!(printed, lines.concat());
    #[cfg(target_os = "linux")]
    assert_eq!(run_with("account", &["simulate"]).await, printed + "seed 0 passed\n");
}

#[tokio::test]
async fn hello_greets() {
    assert_eq!(run("hello").await, "hello Ada, you are #1\n");
}

#[tokio::test]
async fn supervised_keeps_its_takings_after_three_crashes() {
    let printed = run("supervised").await;
    for line in ["the takings are 250", "the takings are 750", "dropped the reply", "Ok(250)"] {
        assert!(printed.contains(line), "{line:?} is not in\n{printed}");
    }
    assert!(
        printed.contains("cannot split a bill among zero people"),
        "the tree shows the reason:\n{printed}"
    );
}

#[tokio::test]
async fn dependency_keeps_serving_and_quotes_prices_again_after_the_outage() {
    let printed = run("dependency").await;
    for line in
        ["closed the connection", "restarts after", "open nine to five", "prices ", "1 stopped"]
    {
        assert!(printed.contains(line), "{line:?} is not in\n{printed}");
    }
    assert_eq!(
        printed.matches("a kettle is 6").count(),
        2,
        "before and after the outage:\n{printed}"
    );
}

#[tokio::test]
async fn pool_replaces_connections_that_break_or_hang() {
    let printed = run("pool").await;
    for line in ["100 answers over 4 connections", "200ms", "3 connections are left"] {
        assert!(printed.contains(line), "{line:?} is not in\n{printed}");
    }
    assert_eq!(printed.matches("restarted once").count(), 2, "{printed}");
}

#[tokio::test]
async fn two_nodes_communicate_and_refuse_a_node_with_another_authority() {
    let printed = run("two_nodes").await;
    for line in ["on node harbour", "take berth 1", "wind_knots: 24", "refused", "take berth 7"] {
        assert!(printed.contains(line), "{line:?} is not in\n{printed}");
    }
}

#[tokio::test]
async fn harbour_restarts_a_pilot_and_avoids_one_that_fails_its_health_check() {
    let printed = run("harbour").await;
    for line in [
        "healthy pilots: 2",
        "the call fails",
        "Nautilus, take berth 1",
        "Fog {",
        "healthy pilots: 1",
        "in the fog",
    ] {
        assert!(printed.contains(line), "{line:?} is not in\n{printed}");
    }
}

#[tokio::test]
async fn services_reject_when_full_fall_back_when_down_and_recover() {
    let printed = run("services").await;
    for line in [
        "a teapot is 2500; 9 are left",
        "there is no samovar (unknown_item)",
        "of ten concurrent calls were served",
        "then the breaker opened",
        "refused by circuit breaker",
        "8 teapots are left",
    ] {
        assert!(printed.contains(line), "{line:?} is not in\n{printed}");
    }
}

#[tokio::test]
async fn bank_finds_the_bug_of_the_naive_bank_and_none_in_the_careful_one() {
    let seeds = umbel_testkit::size("1", "20");
    let printed = run_with("bank", &["story", seeds]).await;
    let passed = format!("the careful bank: {seeds} seeds");
    let story = [
        "invariant=the-sum-of-all-accounts",
        "a second time: branch add",
        "replay: cargo run",
        passed.as_str(),
    ];
    for line in story {
        assert!(printed.contains(line), "{line:?} is not in\n{printed}");
    }
}

#[tokio::test]
async fn the_examples_of_ownership_run_on_one_node_and_on_three() {
    for (example, on_one, on_three) in [
        ("singleton", "runs on a", "runs on c"),
        ("entities", "likes of post 42: 1", "likes of post 42: 3"),
        ("wallets", "ada: 40 cents, 1 views", "ada: 0 cents, 3 views\nsaved for family: 920 cents"),
        ("elsewhere", "a crawls", "six seconds\na crawls"),
    ] {
        let (one, three) = tokio::join!(run_with(example, &["1"]), run(example));
        assert!(one.contains(on_one) && three.contains(on_three), "{one}\n{three}");
    }
}
