//! The example, as a user runs it.

use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

#[tokio::test]
async fn the_restaurant_continues_after_its_kitchen_is_killed() {
    let test = std::env::current_exe().unwrap();
    let profile = test.ancestors().nth(5).expect("the test is in build/<package>/<hash>/out");
    let program = profile.join("examples/restaurant");
    assert!(program.exists(), "{program:?} is not built: run `cargo test` without `--test`");

    let mut command = Command::new(program);
    // The example may not write to the user's state directory: with this value it would fail.
    command.env("UMBEL_STATE_DIR", "/dev/null/nowhere").kill_on_drop(true);
    let output = timeout(Duration::from_secs(180), command.output()).await.unwrap().unwrap();

    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8_lossy(&output.stdout);
    for line in
        ["made soup and bread", "the pending call: ", "made rice and peas", "counter closed"]
    {
        assert!(printed.contains(line), "{line:?} is not in\n{printed}");
    }
}
