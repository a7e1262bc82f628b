//! Folders import only to the left. This checks the manifests against the table in ARCHITECTURE.md.

mod members;
mod tests;

use std::collections::BTreeMap;

use toml::{Table, Value};

use self::members::{ALL, FEATURES, TABLE, TESTKIT};
use crate::{none, root};

/// A crate of the workspace.
struct Member {
    name: &'static str,
    folder: &'static str,
    /// The crates of the workspace that it may import.
    ours: &'static [&'static str],
    /// The crates of the workspace that its tests, examples and benchmarks may import as well.
    ours_in_tests: &'static [&'static str],
    /// The other crates that it may import, if they are restricted.
    others: Option<&'static [&'static str]>,
}

/// The package that programs depend on. The examples in the rustdoc of every crate import it.
const FRONT_DOOR: &str = "umbel";

/// The fields that every member inherits from the workspace.
const INHERITED: &[&str] = &["version", "edition", "rust-version", "license"];

/// The root manifest, and those of the members by folder.
struct Manifests {
    root: Table,
    members: BTreeMap<String, Table>,
}

impl Manifests {
    fn read() -> Self {
        let read = |folder: &str| {
            let path = root().join(folder).join("Cargo.toml");
            let text = std::fs::read_to_string(&path)
                .unwrap_or_else(|why| panic!("{}: {why}", path.display()));
            text.parse::<Table>().unwrap_or_else(|why| panic!("{}: {why}", path.display()))
        };
        let members = TABLE.iter().map(|member| (member.folder.to_owned(), read(member.folder)));
        Self { root: read(""), members: members.collect() }
    }

    fn check(&self) -> Vec<String> {
        let mut violations = Vec::new();
        self.check_root(&mut violations);
        for member in TABLE {
            match self.members.get(member.folder) {
                Some(manifest) => check_member(member, manifest, &mut violations),
                None => violations.push(format!("{} has no manifest", member.folder)),
            }
        }
        violations
    }

    fn check_root(&self, violations: &mut Vec<String>) {
        let workspace = table(&self.root, "workspace");
        let mut members: Vec<_> = strings(workspace.get("members"));
        members.sort_unstable();
        let mut folders: Vec<_> = TABLE.iter().map(|member| member.folder).collect();
        folders.sort_unstable();
        if members != folders {
            violations.push(format!("members are {members:?}, the table has {folders:?}"));
        }
        let package = table(&workspace, "package");
        for (key, wanted) in
            [("edition", Value::from("2024")), ("license", Value::from("MIT OR Apache-2.0"))]
        {
            if package.get(key) != Some(&wanted) {
                violations.push(format!("[workspace.package] {key} is not {wanted}"));
            }
        }
        if !strings(workspace.get("default-members")).contains(&"cluster/console") {
            violations.push("`cargo run` at the root would not run `umbel`".into());
        }
        for (name, dependency) in &table(&workspace, "dependencies") {
            let path = dependency.get("path").and_then(Value::as_str);
            let wanted = TABLE.iter().find(|member| member.name == name);
            if path != wanted.map(|member| member.folder) {
                violations.push(format!("[workspace.dependencies] {name} has the path {path:?}"));
            }
            if dependency.get("git").is_some() {
                violations.push(format!("[workspace.dependencies] {name} comes from git"));
            }
            let version = dependency.get("version").or(Some(dependency)).and_then(Value::as_str);
            // A program links one SQLite, so a caret would exclude most of the versions that sqlx accepts.
            let version =
                version.filter(|it| (&**name, *it) != ("libsqlite3-sys", ">=0.37, <0.41"));
            if version.is_some_and(|version| version.contains(['=', '~', '<', '*'])) {
                violations.push(format!(
                    "[workspace.dependencies] {name} excludes versions that a program may need: \
                     use a caret requirement, and pin in Cargo.lock"
                ));
            }
        }
    }
}

fn check_member(member: &Member, manifest: &Table, violations: &mut Vec<String>) {
    let folder = member.folder;
    let package = table(manifest, "package");
    if package.get("name").and_then(Value::as_str) != Some(member.name) {
        violations.push(format!("{folder}: the package is not {}", member.name));
    }
    for key in INHERITED {
        if !inherits(package.get(*key)) {
            violations.push(format!("{folder}: {key} is not the workspace's"));
        }
    }
    // A package cannot inherit the lints and allow a further one. This one has no code.
    if !inherits(manifest.get("lints")) && member.name != FEATURES {
        violations.push(format!("{folder}: lints are not the workspace's"));
    }
    let targets = table(manifest, "target");
    let targets = targets.values().filter_map(Value::as_table);
    for section in std::iter::once(manifest).chain(targets) {
        for (kind, in_tests) in
            [("dependencies", false), ("build-dependencies", false), ("dev-dependencies", true)]
        {
            for (name, dependency) in &table(section, kind) {
                check_dependency(member, name, dependency, in_tests, violations);
            }
        }
    }
}

fn check_dependency(
    member: &Member,
    name: &str,
    dependency: &Value,
    in_tests: bool,
    violations: &mut Vec<String>,
) {
    let folder = member.folder;
    // With `workspace = true`, cargo allows neither a path, a version, a git address nor another
    // name. All of that is in the root manifest, which is checked as well.
    // These are mostly dependencies of dependencies.
    let only_adds_features = member.name == FEATURES;
    if !inherits(Some(dependency)) && !only_adds_features {
        violations.push(format!("{folder}: {name} is not the workspace's: say `workspace = true`"));
    }
    let allowed = if name == TESTKIT {
        in_tests
    } else if name == FEATURES {
        in_tests || member.ours.contains(&name)
    } else if name == FRONT_DOOR && in_tests {
        true
    } else if ALL.contains(&name) {
        member.ours.contains(&name) || (in_tests && member.ours_in_tests.contains(&name))
    } else {
        in_tests || member.others.is_none_or(|others| others.contains(&name))
    };
    if !allowed {
        violations.push(format!("{folder} may not import {name}: see ARCHITECTURE.md, Code map"));
    }
}

fn inherits(value: Option<&Value>) -> bool {
    value.and_then(|value| value.get("workspace")).and_then(Value::as_bool) == Some(true)
}

fn table(parent: &Table, key: &str) -> Table {
    parent.get(key).and_then(Value::as_table).cloned().unwrap_or_default()
}

fn strings(value: Option<&Value>) -> Vec<&str> {
    let values = value.and_then(Value::as_array).into_iter().flatten();
    values.filter_map(Value::as_str).collect()
}

#[test]
fn folders_import_only_to_the_left() {
    none(&Manifests::read().check());
}
