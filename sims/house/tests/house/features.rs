//! The features of libraries: the usual commands of cargo share them, and programs get those that the manual lists.

use std::collections::BTreeSet;
use std::process::Command;

use crate::{none, root};

/// The arguments of `cargo tree` that select what the demo, the main tests and the tests of central packages build.
const SELECTIONS: &[&[&str]] = &[
    &["--edges=no-dev"],
    &[],
    &["--package=umbel-supervision"],
    &["--package=umbel-cluster"],
    &["--package=umbel-durable"],
    &["--package=umbel-bridges"],
    &["--package=umbel-app"],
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

/// The tests have all features anyway, so no other would notice that a library has stopped asking for one.
#[test]
fn each_feature_that_the_manual_lists_reaches_a_program() {
    let page = std::fs::read_to_string(root().join("docs/reference/dependencies.md")).unwrap();
    let rows = page.lines().skip_while(|it| !it.starts_with("| Umbel's feature |")).skip(2);
    let rows = Vec::from_iter(rows.take_while(|it| it.starts_with('|')));
    assert!(!rows.is_empty(), "the table is missing");
    let mut violations = Vec::new();
    for row in rows {
        let cells = Vec::from_iter(row.split('|').map(str::trim));
        let library = cells[2].split(' ').next();
        for choice in cells[1].split(", ") {
            let (packages, ours): (Vec<_>, Vec<_>) =
                quoted(choice).partition(|it| it.starts_with("umbel-"));
            let (package, ours) = (packages.first().unwrap_or(&"umbel"), ours.join(","));
            let all = libraries(&["--edges=no-dev", "--package", package, "--features", &ours]);
            let copies = all.iter().filter(|(name, _)| name.split(' ').next() == library);
            let found = Vec::from_iter(copies.flat_map(|(_, features)| features.split(',')));
            for lost in quoted(cells[3]).filter(|it| !found.contains(it)) {
                violations.push(format!("{choice} no longer gives {} `{lost}`", cells[2]));
            }
        }
    }
    none(&violations);
}

/// The tests have all features, so none of them can start an application that ignores `PORT`.
#[test]
fn an_application_reads_the_variable_port_only_with_the_feature_http() {
    for (features, reads_port) in [("app,durable,ownership", false), ("app,http", true)] {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["tree", "--locked", "--edges=no-dev", "--prefix=none", "--format={p}|{f}|"]);
        cargo.args(["--package=umbel", "--features", features]).current_dir(root());
        let tree = String::from_utf8(cargo.output().unwrap().stdout).unwrap();
        let app = tree.lines().find(|it| it.starts_with("umbel-app ")).expect("cargo lists it");
        assert_eq!(app.split(['|', ',']).any(|it| it == "http"), reads_port, "{app}");
    }
}

/// Returns the names that stand between backticks.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}
