//! The official conformance suite of MCP. `conformance/scenarios.toml` sorts its scenarios.

mod client;
mod server;

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::path::PathBuf;
use std::process::{Output, Stdio};

use serde::Deserialize;
use tempfile::TempDir;
use tokio::process::Command;
use umbel_testkit::agents::{MINUTE, needed};
use umbel_testkit::{skip, this_test};

const WITH_HANDSHAKE: &str = "2025-11-25";
const WITHOUT_HANDSHAKE: &str = "2026-07-28";

/// The words by which the test harness reports the success of one test.
const PASSED: &str = "test result: ok. 1 passed;";

/// The suite, for the tests of one side.
struct Suite {
    /// The folder with Node.js and the package.
    folder: PathBuf,
    /// `server` or `client`.
    side: &'static str,
    scenarios: Scenarios,
    scratch: TempDir,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Scenarios {
    run: BTreeSet<String>,
    /// The scenarios that are left out, by the feature that they need.
    unsupported: BTreeMap<String, Vec<String>>,
    /// The checks of running scenarios that cannot succeed, as `SCENARIO:CHECK`, by the feature that they need.
    unsupported_checks: BTreeMap<String, Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Check {
    name: String,
    status: String,
    error_message: Option<String>,
}

impl Suite {
    /// Returns the suite in a network namespace that has only loopback, because its servers listen on all addresses.
    ///
    /// Outside, runs the calling test in such a namespace, and returns `None`.
    async fn in_own_network(side: &'static str) -> Option<Self> {
        const INSIDE: &str = "TEST_OWN_NETWORK";
        let folder = needed("TEST_MCP_CONFORMANCE")?.into();
        if env::var_os(INSIDE).is_some() {
            let mut sides: BTreeMap<String, Scenarios> =
                toml::from_str(include_str!("conformance/scenarios.toml")).unwrap();
            let scenarios = sides.remove(side).unwrap();
            return Some(Self { folder, side, scenarios, scratch: TempDir::new().unwrap() });
        }
        let unshare = || {
            let mut command = Command::new("unshare");
            command.args((!rustix::process::geteuid().is_root()).then_some("--map-root-user"));
            command.args(["--net", "sh", "-c", r#"ip link set lo up && exec "$@""#, "sh"]);
            command.env(INSIDE, "1").kill_on_drop(true);
            command
        };
        if !unshare().arg("true").output().await.is_ok_and(|it| it.status.success()) {
            skip("namespaces", "put ip on the path, and allow `unshare --net`");
            return None;
        }
        let (test, mut inside) = (this_test(), unshare());
        inside.arg(test.get_program()).args(test.get_args()).arg("--nocapture");
        let report = text(&inside.output().await.unwrap());
        print!("{report}");
        assert!(report.contains(PASSED), "the test failed in its namespace");
        None
    }

    async fn execute(&self, arguments: &[&str]) -> Output {
        let mut node = Command::new(self.folder.join("bin/node"));
        node.arg(self.folder.join("node_modules/.bin/conformance")).args(arguments);
        node.env_clear().env("NODE_COMPILE_CACHE", self.scratch.path());
        node.env("TEST_PROGRAM", env::current_exe().unwrap());
        node.stdin(Stdio::null()).kill_on_drop(true);
        tokio::time::timeout(4 * MINUTE, node.output()).await.unwrap().unwrap()
    }

    /// Returns each scenario that must run, once for each of its versions. Panics unless the lists match the suite.
    async fn runs(&self) -> Vec<(String, &'static str)> {
        let listing = text(&self.execute(&["list", &format!("--{}", self.side)]).await);
        let offered: BTreeMap<_, _> =
            listing.lines().filter_map(|it| it.strip_prefix("  - ")?.split_once(' ')).collect();
        let Scenarios { run, unsupported, .. } = &self.scenarios;
        let mut listed = Vec::from_iter(run.iter().chain(unsupported.values().flatten()));
        listed.sort();
        assert_eq!(listed, Vec::from_iter(offered.keys()), "list each scenario once: {listing}");
        let mut runs = Vec::new();
        for scenario in run {
            let versions = offered[&**scenario];
            let applies = |it: &&str| versions.contains(it) || versions == "[extension]";
            let applying = [WITH_HANDSHAKE, WITHOUT_HANDSHAKE].into_iter().filter(applies);
            runs.extend(applying.map(|version| (scenario.clone(), version)));
        }
        runs
    }

    /// Runs the scenarios against a target. Each check must succeed, unless it is listed, and then it must not.
    async fn assert_passes(&self, target: [&str; 2]) {
        let unsupported =
            BTreeSet::from_iter(self.scenarios.unsupported_checks.values().flatten().cloned());
        let (mut faults, mut unmet) = (Vec::new(), BTreeSet::new());
        let (runs, mut successes) = (self.runs().await, 0);
        for (scenario, version) in &runs {
            let mut checks = self.run(scenario, version, target).await;
            // This scenario allows a delay of 200 ms, which a busy machine can exceed.
            for _ in 0..4 {
                let has_failed = checks.iter().any(|it| !matches!(&*it.status, "SUCCESS" | "INFO"));
                if has_failed && scenario == "sse-retry" {
                    checks = self.run(scenario, version, target).await;
                }
            }
            let succeeded = checks.iter().filter(|it| it.status == "SUCCESS").count();
            println!("{scenario} in {version}: {succeeded} checks succeeded");
            faults.extend((succeeded == 0).then(|| format!("{scenario} in {version}: no success")));
            successes += succeeded;
            for Check { name, status, error_message } in checks {
                let check = format!("{scenario}:{name}");
                match (&*status, unsupported.contains(&check)) {
                    ("SUCCESS" | "INFO", false) => {}
                    ("FAILURE" | "WARNING" | "SKIPPED", true) => _ = unmet.insert(check),
                    _ => faults.push(format!("{check} in {version}: {status} {error_message:?}")),
                }
            }
        }
        faults.extend(
            unsupported.difference(&unmet).map(|it| format!("{it} is listed, but did not fail")),
        );
        assert!(faults.is_empty(), "{}", faults.join("\n"));
        println!("{} runs, in which {successes} checks succeeded", runs.len());
    }

    async fn run(&self, scenario: &str, version: &str, target: [&str; 2]) -> Vec<Check> {
        let results = TempDir::new().unwrap();
        // Without `--force`, the suite leaves out the extensions.
        let mut arguments = vec![self.side, "--scenario", scenario, "--spec-version", version];
        arguments.extend(["--force", "--timeout", "120000"].into_iter().chain(target));
        arguments.extend(["--output-dir", results.path().to_str().unwrap()]);
        let report = text(&self.execute(&arguments).await);
        // The suite makes a folder for each part of the scenario's name.
        let mut folder = results.path().to_owned();
        while !folder.join("checks.json").exists() {
            folder = folder.read_dir().unwrap().next().expect(&report).unwrap().path();
        }
        // The checks can succeed although the client has failed.
        if let Ok(output) = std::fs::read_to_string(folder.join("stdout.txt")) {
            assert!(output.contains(PASSED), "{report}");
        }
        serde_json::from_slice(&std::fs::read(folder.join("checks.json")).unwrap()).unwrap()
    }
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&*output.stdout, &*output.stderr].concat()).into()
}
