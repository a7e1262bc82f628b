//! Rules for every source file.

use std::collections::BTreeSet;

use crate::{files, none, root};

const LINES_MAX: usize = 500;

/// The files that exceed the maximum length, with the reason.
const LONGER: &[(&str, &str)] = &[
    ("cluster/src/lane/data/tests.rs", "one promise of the lane after the other"),
    ("cluster/src/protocol/replica/tests.rs", "one rule of the replica after the other"),
    ("cluster/src/protocol/peers/tests.rs", "one rule of the peers after the other"),
];

/// Words that open a clause without a subject.
const NO_SUBJECTS: &[&str] = &["What", "Who", "Whoever", "Whom", "Whose", "Where", "Those", "That"];

/// A source file, divided into tests and other code.
struct Source<'a> {
    place: &'a str,
    lines: Vec<&'a str>,
    /// The first line of its own test module, if it has one.
    tests_from: usize,
}

impl<'a> Source<'a> {
    fn read(place: &'a str, text: &'a str, test_files: &BTreeSet<String>) -> Self {
        let lines: Vec<_> = text.lines().collect();
        let folders = ["/tests/", "/benches/", "examples/", "testkit/"];
        let is_test = folders.iter().any(|folder| place.contains(folder))
            || test_files.contains(place)
            || place.ends_with("tests.rs");
        let module = lines.windows(2).position(|pair| {
            pair[0].trim() == "#[cfg(test)]"
                && pair[1].starts_with("mod ")
                && pair[1].ends_with('{')
        });
        let tests_from = if is_test { 0 } else { module.unwrap_or(lines.len()) };
        Self { place, lines, tests_from }
    }

    /// Returns the lines of code outside tests, with their numbers.
    fn code(&self) -> impl Iterator<Item = (usize, &'a str)> {
        let lines = self.lines[..self.tests_from].iter().copied().enumerate();
        lines.map(|(index, line)| (index + 1, line.trim())).filter(|(_, line)| {
            // Examples in documentation are not code of the library.
            !line.starts_with("//")
        })
    }

    fn check(&self, violations: &mut Vec<String>) {
        let place = self.place;
        let length = self.lines.len();
        if length > LINES_MAX && !LONGER.iter().any(|(listed, _)| *listed == place) {
            violations.push(format!(
                "{place} has {length} lines: divide it, or list it with a reason in \
                 sims/house/tests/house/tidy.rs"
            ));
        }
        // Split, so that this file does not match itself.
        for unfinished in
            [concat!("todo", "!("), concat!("unimplemented", "!("), concat!("#[", "ignore")]
        {
            for (index, line) in self.lines.iter().enumerate() {
                if line.contains(unfinished) {
                    violations.push(format!("{place}:{} is unfinished: {line}", index + 1));
                }
            }
        }
        for (index, line) in self.lines[..self.tests_from].iter().enumerate() {
            let shows_fields = line.starts_with("#[derive(")
                && line.split(['(', ',', ' ', ')']).any(|word| word == "Debug")
                && (line.contains(" Error") || line.contains("thiserror::Error"));
            let mut below = self.lines[index..]
                .iter()
                .skip_while(|line| !line.ends_with('{') && !line.ends_with(';'));
            if shows_fields && below.next().is_some_and(|line| line.starts_with("pub ")) {
                violations.push(format!(
                    "{place}:{} shows an error's fields to the user of a `main`: derive `DebugAsDisplay`",
                    index + 1
                ));
            }
        }
        let mut is_in_comment = false;
        for (index, line) in self.lines.iter().enumerate() {
            let comment = line.trim_start().strip_prefix("///");
            let first = comment.and_then(|text| text.split_whitespace().next());
            if !is_in_comment && first.is_some_and(|word| NO_SUBJECTS.contains(&word)) {
                violations.push(format!(
                    "{place}:{} opens without a subject: begin with a verb or a noun phrase",
                    index + 1
                ));
            }
            is_in_comment = comment.is_some();
        }
        let mut in_thread_local = false;
        for (number, line) in self.code() {
            if line.contains(".unwrap()") {
                violations.push(format!(
                    "{place}:{number} unwraps: name the invariant by `expect`, or return an error"
                ));
            }
            in_thread_local |= line.contains("thread_local!") || line.contains("task_local!");
            let declared = line.strip_prefix("pub ").unwrap_or(line);
            if declared.starts_with("static ") && !in_thread_local {
                violations.push(format!(
                    "{place}:{number} is process-wide state: it belongs to a `System` or a `Node`"
                ));
            }
            in_thread_local &= line != "}";
        }
    }
}

/// Returns the files that are test modules, according to their parents.
fn test_files(sources: &[(String, String)]) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for (place, text) in sources {
        let lines: Vec<_> = text.lines().map(str::trim).collect();
        for (index, _) in lines.iter().enumerate().filter(|(_, line)| **line == "#[cfg(test)]") {
            let module = lines.get(index + 1);
            let Some(module) = module.and_then(|line| line.strip_prefix("mod ")?.strip_suffix(';'))
            else {
                continue;
            };
            let (folder, file) = place.rsplit_once('/').unwrap_or(("", place));
            let stem = file.strip_suffix(".rs").unwrap_or(file);
            found.insert(match stem {
                "lib" | "main" | "mod" => format!("{folder}/{module}.rs"),
                _ => format!("{folder}/{stem}/{module}.rs"),
            });
        }
    }
    found
}

fn check(sources: &[(String, String)]) -> Vec<String> {
    let test_files = test_files(sources);
    let mut violations = Vec::new();
    for (place, text) in sources {
        Source::read(place, text, &test_files).check(&mut violations);
    }
    violations
}

#[test]
fn every_source_file_is_tidy() {
    none(&check(&files(&root(), &[".rs"])));
}

#[test]
fn what_is_untidy_is_found() {
    let found = |place: &str, text: &str| check(&[(place.to_owned(), text.to_owned())]);
    let untidy = [
        concat!("fn f() { todo", "!() }").to_owned(),
        concat!("#[test]\n#[", "ignore]\nfn f() {}").to_owned(),
        "fn f() { g().unwrap() }".to_owned(),
        "static COUNT: AtomicU64 = AtomicU64::new(0);".to_owned(),
        "//\n".repeat(LINES_MAX + 1),
        "/// Who waits.\n/// Where it is.\nfn f() {}".to_owned(),
        "#[derive(Clone, Debug, Error)]\n#[error(\"no\")]\npub struct No {\n}".to_owned(),
    ];
    for text in &untidy {
        assert_eq!(found("actors/src/x.rs", text).len(), 1, "{text}");
    }
    let tidy = [
        "/// Returns the part of the link\n/// that is\n/// Where.\nfn f() {}",
        "/// ```\n/// f().unwrap()\n/// ```\nfn f() {}",
        "fn f() {}\n#[cfg(test)]\nmod tests {\n    fn g() { f().unwrap() }\n}",
        "#[derive(DebugAsDisplay, Error)]\npub enum No {\n}",
        "#[derive(Debug, Error)]\nenum No {\n}",
        "thread_local! {\n    static SCRATCH: Cell<u8> = const { Cell::new(0) };\n}",
    ];
    for text in tidy {
        assert_eq!(found("actors/src/x.rs", text), [""; 0], "{text}");
    }
    assert_eq!(found("actors/tests/x.rs", "fn f() { g().unwrap() }"), [""; 0]);
}

#[test]
fn only_the_trials_can_switch_safeguards_off() {
    let manifests = files(&root(), &["Cargo.toml"]);
    let enabling = manifests.iter().filter(|(_, text)| text.contains("mutants\""));
    assert_eq!(enabling.map(|(path, _)| path).collect::<Vec<_>>(), ["sims/trials/Cargo.toml"]);
}
