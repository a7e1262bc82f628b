//! The check finds each kind of violation in a changed manifest.

use toml::{Table, Value};

use super::{Manifests, TESTKIT};

/// Returns the violations after `doctor` has changed the manifest in `folder` (the root manifest if
/// it is empty).
fn doctored(folder: &str, doctor: impl FnOnce(&mut Table)) -> Vec<String> {
    let mut manifests = Manifests::read();
    let manifest = match folder {
        "" => &mut manifests.root,
        folder => manifests.members.get_mut(folder).expect("it is in the table"),
    };
    doctor(manifest);
    manifests.check()
}

fn add(section: &'static str, name: &'static str, dependency: &'static str) -> impl Fn(&mut Table) {
    move |manifest| {
        let section = manifest.entry(section).or_insert(Value::Table(Table::new()));
        let dependency: Table = dependency.parse().expect("written here");
        let section = section.as_table_mut().expect("sections are tables");
        section.insert(name.into(), Value::Table(dependency));
    }
}

#[test]
fn an_import_to_the_right_is_found_in_every_section() {
    for section in ["dependencies", "dev-dependencies", "build-dependencies"] {
        let found = doctored("actors", add(section, "umbel-cluster", "workspace = true"));
        assert!(found[0].starts_with("actors may not import umbel-cluster"), "{found:?}");
        let found = doctored("supervision", add(section, "umbel-sims", "workspace = true"));
        assert_eq!(found.len(), 1, "{found:?}");
    }
    let for_one_system = |manifest: &mut Table| {
        let target = "[target.'cfg(unix)'.dependencies]\numbel-cluster = { workspace = true }";
        let target: Table = target.parse().expect("written here");
        manifest.insert("target".into(), target["target"].clone());
    };
    let found = doctored("supervision", for_one_system);
    assert!(found[0].starts_with("supervision may not import umbel-cluster"), "{found:?}");
}

#[test]
fn the_testkit_outside_of_tests_is_found() {
    let found = doctored("sims", add("dependencies", TESTKIT, "workspace = true"));
    assert!(found[0].starts_with("sims may not import umbel-testkit"), "{found:?}");
}

#[test]
fn a_further_library_in_a_restricted_crate_is_found() {
    let found = doctored("actors/derive", add("dependencies", "tokio", "workspace = true"));
    assert_eq!(found.len(), 1, "{found:?}");
    let tests = doctored("actors/derive", add("dev-dependencies", "tokio", "workspace = true"));
    assert_eq!(tests, [""; 0], "tests may use what they like");
}

#[test]
fn a_dependency_past_the_workspace_is_found() {
    let path = add("dependencies", "elsewhere", "path = \"../../elsewhere\"");
    assert!(doctored("cluster", path)[0].contains("say `workspace = true`"));
    let path = |manifest: &mut Table| {
        let workspace = manifest["workspace"].as_table_mut().expect("it is a table");
        add("dependencies", "serde", "path = \"../serde\"")(workspace);
    };
    assert!(doctored("", path)[0].contains("serde has the path"));
}

#[test]
fn a_requirement_that_is_narrower_than_a_caret_is_found() {
    for narrow in ["version = \"=1.0.200\"", "version = \"~1.0\"", "version = \"1, <1.1\""] {
        let found = doctored("", |manifest| {
            let workspace = manifest["workspace"].as_table_mut().expect("it is a table");
            add("dependencies", "serde", narrow)(workspace);
        });
        assert!(found[0].contains("serde excludes versions"), "{found:?}");
    }
}

#[test]
fn what_a_member_does_not_inherit_is_found() {
    let found = doctored("cluster", |manifest| {
        manifest.remove("lints");
        let package = manifest["package"].as_table_mut().expect("it is a table");
        package.insert("edition".into(), Value::from("2021"));
        package.remove("license");
    });
    let wanted = ["edition", "license", "lints"];
    assert!(wanted.iter().all(|key| found.iter().any(|line| line.contains(key))), "{found:?}");
    assert_eq!(found.len(), wanted.len());
}

#[test]
fn a_member_that_is_not_in_the_table_is_found() {
    let found = doctored("", |manifest| {
        let workspace = manifest["workspace"].as_table_mut().expect("it is a table");
        let members = workspace["members"].as_array_mut().expect("it is a list");
        members.push(Value::from("elsewhere"));
    });
    assert!(found[0].contains("the table has"), "{found:?}");
}
