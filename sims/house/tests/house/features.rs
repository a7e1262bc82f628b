//! The usual commands of cargo give each library the same features, so that they share its build.

use std::collections::BTreeSet;
use std::process::Command;

use crate::{none, root};

/// The arguments of `cargo tree` that select what the demo, the main tests and the tests of central packages build.
const SELECTIONS: &[&[&str]] = &[
    &["--edges=no-dev"],
    &[],
    &["--package=umbel-supervision"],
    &["--package=umbel-cluster"],
    &["--package=umbel-cluster-durable"],
    &["--package=umbel-modules"],
];

/// Returns each library of a third party with its features. One that macros use too can have two sets of them.
fn libraries(selection: &[&str]) -> BTreeSet<(String, String)> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--locked", "--color=never", "--prefix=none", "--format={p}|{f}|"]);
    let output = cargo.args(selection).current_dir(root()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let ours = format!("({}", root().display());
    let tree = String::from_utf8(output.stdout).unwrap();
    let library = |line: &str| {
        let mut fields = line.split('|').map(str::to_owned);
        fields.next().zip(fields.next())
    };
    tree.lines().filter(|line| !line.contains(&ours)).filter_map(library).collect()
}

#[test]
fn each_usual_command_gives_the_libraries_the_features_of_the_workspace() {
    let workspace = libraries(&["--workspace"]);
    assert!(workspace.iter().any(|(name, _)| name.starts_with("tokio ")), "{workspace:?}");
    let selected: BTreeSet<_> = SELECTIONS.iter().flat_map(|it| libraries(it)).collect();
    let violations = selected.difference(&workspace).map(|(name, _)| {
        let wanted: Vec<_> = workspace.iter().filter(|it| it.0 == *name).map(|it| &it.1).collect();
        format!("{name} is built twice: give it {wanted:?} in sims/features/Cargo.toml")
    });
    none(&violations.collect::<Vec<_>>());
}
