//! The refusals of `umbel-hosts`. The trials themselves need root, and `.ci/long` runs them.

use std::process::Command;

fn refusal(command: &mut Command) -> String {
    let ended = command.output().unwrap();
    assert_eq!(ended.status.code(), Some(2));
    String::from_utf8(ended.stderr).unwrap()
}

#[test]
fn without_its_programs_the_command_names_them_and_their_packages() {
    let empty = tempfile::tempdir().unwrap();
    let text = refusal(Command::new(env!("CARGO_BIN_EXE_umbel-hosts")).env("PATH", empty.path()));
    assert!(text.contains("`ip` (in the package iproute2)"), "{text}");
    assert!(text.contains("`nft` (in the package nftables)"), "{text}");
}

#[test]
fn the_trial_of_mail_without_a_database_is_refused() {
    let text = refusal(Command::new(env!("CARGO_BIN_EXE_umbel-hosts")).args(["moves", "mail"]));
    assert!(text.contains("--postgres"), "{text}");
}

#[test]
fn a_stop_without_the_old_build_or_its_database_is_refused() {
    for (line, lack) in [
        ("stop sqlite", "--old"),
        ("stop voters --old missing", "--postgres"),
        ("stop sqlite --old missing", "missing: "),
    ] {
        let text = refusal(Command::new(env!("CARGO_BIN_EXE_umbel-hosts")).args(line.split(' ')));
        assert!(text.contains(lack), "{text}");
    }
}
