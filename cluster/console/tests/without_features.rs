//! The command without its optional features, as a plain `cargo test` builds it.
#![cfg(not(any(feature = "run", feature = "sandboxes")))]

use std::process::Command;

#[test]
fn without_its_feature_a_subcommand_prints_the_command_that_installs_it() {
    for (feature, arguments) in [("run", "--timeout 2s a.py"), ("sandboxes", "serve")] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_umbel"));
        let output = command.arg(feature).args(arguments.split(' ')).output().unwrap();
        let advice =
            format!("cargo install --locked --path cluster/console --features {feature}\n");
        assert_eq!(output.status.code(), Some(2));
        assert!(output.stderr.ends_with(advice.as_bytes()), "{output:?}");
    }
}
