//! Tests of `umbel certs`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Output;

use crate::support::{file, run, stderr, stdout, umbel};

fn certs(arguments: &[&str]) -> Output {
    run(umbel(&[&["certs"], arguments].concat()))
}

#[test]
fn an_authority_issues_a_certificate_that_can_be_shown() {
    let directory = tempfile::tempdir().unwrap();
    let (ca, a) = (directory.path().join("ca"), directory.path().join("a"));
    let (ca, a) = (ca.to_str().unwrap(), a.to_str().unwrap());
    let made = certs(&["new-ca", "--cluster", "shop", "--dir", ca]);
    assert_eq!(made.status.code(), Some(0), "{}", stderr(&made));
    assert!(stdout(&made).contains(&format!("next: umbel certs issue --dir {ca} --node NAME")));
    let issued = certs(&["issue", "--dir", ca, "--node", "till-1", "--days", "30", "--out", a]);
    assert_eq!(issued.status.code(), Some(0), "{}", stderr(&issued));
    for key in [format!("{ca}/ca-key.pem"), format!("{a}/till-1-key.pem")] {
        assert_eq!(fs::metadata(key).unwrap().permissions().mode() & 0o777, 0o600);
    }
    let shown = stdout(&certs(&["show", &format!("{a}/till-1.pem")]));
    assert!(shown.starts_with("node shop/till-1\n"), "{shown}");
    assert!(shown.contains("umbel://shop/till-1") && shown.contains("(30 days left)"), "{shown}");
    let shown = stdout(&certs(&["show", &format!("{a}/ca.pem")]));
    assert!(shown.starts_with("an authority\n"), "{shown}");
}

#[test]
fn existing_files_are_not_overwritten() {
    let directory = tempfile::tempdir().unwrap();
    let ca = directory.path().to_str().unwrap();
    for (arguments, kept) in [
        (["new-ca", "--cluster", "shop", "--dir", ca], "ca-key.pem"),
        (["issue", "--node", "a", "--dir", ca], "a-key.pem"),
    ] {
        assert_eq!(certs(&arguments).status.code(), Some(0));
        let before = fs::read(directory.path().join(kept)).unwrap();
        let again = certs(&arguments);
        assert_eq!(again.status.code(), Some(2));
        let error = stderr(&again);
        assert!(
            error.contains("exists already and was left as it is; write to another"),
            "{error}"
        );
        assert_eq!(fs::read(directory.path().join(kept)).unwrap(), before);
    }
    for moved in ["ca.pem", "ca-key.pem"] {
        fs::remove_file(directory.path().join(moved)).unwrap();
    }
    let error = stderr(&certs(&["new-ca", "--cluster", "shop", "--dir", ca]));
    assert!(error.contains("revoked.pem exists already"), "{error}");
}

#[test]
fn a_certificate_is_issued_even_if_no_record_can_be_written() {
    let directory = tempfile::tempdir().unwrap();
    let ca = directory.path().to_str().unwrap();
    assert!(certs(&["new-ca", "--cluster", "shop", "--dir", ca]).status.success());
    // A directory in place of the file: not even root can write to it.
    fs::create_dir(directory.path().join("issued.txt")).unwrap();
    let issued = certs(&["issue", "--dir", ca, "--node", "a"]);
    assert!(issued.status.success(), "{}", stderr(&issued));
    assert!(stderr(&issued).contains("no record is kept"), "{}", stderr(&issued));
}

#[test]
fn concurrent_revocations_are_all_kept() {
    let directory = tempfile::tempdir().unwrap();
    let ca = directory.path().to_str().unwrap();
    assert!(certs(&["new-ca", "--cluster", "shop", "--dir", ca]).status.success());
    let nodes = ["a", "b", "c", "d", "e", "f"];
    for node in nodes {
        assert!(certs(&["issue", "--dir", ca, "--node", node]).status.success());
    }
    std::thread::scope(|scope| {
        for node in nodes {
            scope.spawn(move || {
                assert!(certs(&["revoke", "--dir", ca, "--node", node]).status.success());
            });
        }
    });
    assert_eq!(serials(&format!("{ca}/revoked.pem")).len(), nodes.len());
}

#[test]
fn errors_say_what_is_wrong_and_what_to_do() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path().to_str().unwrap();
    let text = file(directory.path(), "text.pem", "not a certificate");
    let (ca, of_a) = (format!("{here}/ca"), &*format!("{here}/a"));
    assert!(certs(&["new-ca", "--cluster", "shop", "--dir", &ca]).status.success());
    assert!(certs(&["issue", "--dir", &ca, "--node", "a", "--out", of_a]).status.success());
    let key = format!("{of_a}/a-key.pem");
    for (arguments, message) in [
        (
            vec!["issue", "--dir", here, "--node", "a"],
            "make an authority first, with `umbel certs new-ca",
        ),
        (vec!["new-ca", "--cluster", "My Shop", "--dir", here], "may contain only a-z"),
        (vec!["issue", "--dir", here, "--node", "a", "--days", "0"], "0 is not in 1..=3650"),
        (vec!["show", text.to_str().unwrap()], "there is no certificate in it"),
        (vec!["show", here], "could not read"),
        (vec!["issue", "--dir", text.to_str().unwrap(), "--node", "a"], "give the directory that"),
        (
            vec!["show", &key],
            "a-key.pem holds a private key, where a certificate should be; give the",
        ),
        (vec!["issue", "--dir", of_a, "--node", "b"], "where the authority's ca-key.pem is"),
    ] {
        let output = certs(&arguments);
        assert_eq!(output.status.code(), Some(2));
        assert!(stderr(&output).contains(message), "{}", stderr(&output));
    }
}

/// Returns the serial numbers that `umbel certs show` prints.
fn serials(file: &str) -> Vec<String> {
    let shown = stdout(&certs(&["show", file]));
    shown
        .lines()
        .filter_map(|line| Some(line.trim().strip_prefix("serial")?.trim().into()))
        .collect()
}

#[test]
fn a_node_can_be_revoked_by_name_and_earlier_revocations_are_kept() {
    let directory = tempfile::tempdir().unwrap();
    let ca = directory.path().to_str().unwrap();
    let list = format!("{ca}/revoked.pem");
    assert!(certs(&["new-ca", "--cluster", "shop", "--dir", ca]).status.success());
    assert_eq!(serials(&list), [""; 0], "a new authority has an empty list");
    for node in ["a", "b", "c"] {
        assert!(certs(&["issue", "--dir", ca, "--node", node]).status.success());
    }
    let of = |node| serials(&format!("{ca}/{node}.pem")).remove(0);
    let revoked = |arguments: &[&str]| {
        let output = certs(&[&["revoke", "--dir", ca], arguments].concat());
        assert!(output.status.success(), "{}", stderr(&output));
        serials(&list)
    };
    let sorted = |mut serials: Vec<String>| {
        serials.sort();
        serials
    };
    assert_eq!(revoked(&[&format!("{ca}/a.pem")]), [of("a")]);
    assert_eq!(revoked(&["--node", "b"]), sorted(vec![of("a"), of("b")]));
    assert_eq!(
        revoked(&["--days", "60"]).len(),
        2,
        "the list has the same certificates and a new date"
    );
    assert_eq!(revoked(&["--anew", "--node", "c"]), [of("c")]);

    let by_name = certs(&["revoke", "--dir", ca, "b"]);
    let advice = "write --node b to revoke a node by its name";
    assert!(stderr(&by_name).contains(advice), "{}", stderr(&by_name));
    let unknown = certs(&["revoke", "--dir", ca, "--node", "d"]);
    assert_eq!(unknown.status.code(), Some(2));
    let error = stderr(&unknown);
    assert!(error.contains("no record of a certificate in force for node d"), "{error}");
    assert_eq!(serials(&list), [of("c")], "an error changes nothing");
}

#[test]
fn the_list_of_another_authority_is_not_changed() {
    let directory = tempfile::tempdir().unwrap();
    let [one, other] =
        ["one", "other"].map(|name| format!("{}/{name}", directory.path().display()));
    for ca in [&one, &other] {
        assert!(certs(&["new-ca", "--cluster", "shop", "--dir", ca]).status.success());
    }
    let list = format!("{other}/revoked.pem");
    let output = certs(&["revoke", "--dir", &one, "--out", &list]);
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr(&output).contains("is not one list of the authority"), "{}", stderr(&output));
}
