//! Documents name only files and headings that exist, and speak of Umbel alone.

use crate::pages::TUTORIAL;
use crate::{files, none, root};

/// Returns the links in `text` that stay in the repository, as file and anchor. Either can be empty.
pub(crate) fn links(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    let links = links.filter(|link| !link.contains("://"));
    links.map(|link| link.split_once('#').unwrap_or((link, "")))
}

/// Returns the targets of all links in `text`, and all paths of source files that it names.
fn named(text: &str) -> Vec<&str> {
    let links = links(text).map(|(file, _)| file).filter(|file| !file.is_empty());
    let quoted = text.split('`').skip(1).step_by(2);
    let sources = quoted.filter(|word| word.ends_with(".rs") && word.contains('/'));
    links.chain(sources.filter(|word| !word.contains(char::is_whitespace))).collect()
}

#[test]
fn every_file_that_a_document_names_is_there() {
    let mut missing = Vec::new();
    for (document, text) in files(&root(), &[".md"]) {
        let folder = root().join(&document).parent().expect("a file has one").to_owned();
        // The tutorial names the sources of its reader's package.
        let is_readers = |name: &&str| {
            document.starts_with(TUTORIAL) && name.ends_with(".rs") && !name.starts_with("..")
        };
        for name in named(&text).into_iter().filter(|name| !is_readers(name)) {
            // Links start at the document's folder, paths of source files at the repository's root.
            if !folder.join(name).exists() && !root().join(name).exists() {
                missing.push(format!("{document} names {name}, which is not there"));
            }
        }
    }
    none(&missing);
}

#[test]
fn links_and_paths_are_found() {
    let text =
        "see [here](a/b.md#part), [there](https://example.org/x), `c/d.rs`, `cargo run x.rs`";
    assert_eq!(named(text), ["a/b.md", "c/d.rs"]);
}

/// Returns the anchors that GitHub gives to the headings of a page.
fn anchors(text: &str) -> Vec<String> {
    let prose = text.split("\n```").step_by(2).flat_map(str::lines);
    let mut anchors = Vec::new();
    for heading in prose.filter_map(|line| line.strip_prefix('#')) {
        let mut anchor = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        anchor.retain(|it| it.is_alphanumeric() || it == '-' || it == '_');
        let numbered = (1..).map(|number| format!("{anchor}-{number}"));
        let free = [anchor.clone()].into_iter().chain(numbered).find(|it| !anchors.contains(it));
        anchors.extend(free);
    }
    anchors
}

/// Returns the path from the root of a file to which `page` links.
pub(crate) fn target(page: &str, file: &str) -> String {
    let mut path: Vec<_> = page.split('/').collect();
    if !file.is_empty() {
        path.pop();
    }
    for step in file.split('/').filter(|step| !["", "."].contains(step)) {
        if step == ".." { _ = path.pop() } else { path.push(step) }
    }
    path.join("/")
}

fn missing_headings(pages: &[(String, String)]) -> Vec<String> {
    let mut missing = Vec::new();
    for (page, text) in pages {
        for (file, anchor) in links(text).filter(|(_, anchor)| !anchor.is_empty()) {
            let target = target(page, file);
            let linked = pages.iter().find(|(place, _)| *place == target);
            if linked.is_some_and(|(_, text)| !anchors(text).iter().any(|it| it == anchor)) {
                missing.push(format!("{page} links to {target}#{anchor}, which is no heading"));
            }
        }
    }
    missing
}

#[test]
fn every_heading_that_a_document_links_to_is_there() {
    none(&missing_headings(&files(&root(), &[".md"])));
}

#[test]
fn a_link_to_a_missing_heading_is_found() {
    let other = "# A `Node`, at last\n```sh\n# comment\n```\n## Limits\n## Limits\n";
    let found = |link: &str| {
        let own = format!("# Own\n[a]({link})");
        let pages = [("docs/a/x.md", own.as_str()), ("docs/y.md", other)];
        missing_headings(&pages.map(|(page, text)| (page.to_owned(), text.to_owned()))).len()
    };
    assert_eq!(["#own", "../y.md#a-node-at-last", "../y.md#limits-1"].map(found), [0; 3]);
    assert_eq!(["#limits", "../y.md#comment", "../y.md#limits-2"].map(found), [1; 3]);
}

#[test]
fn no_file_names_a_place_on_somebodys_machine() {
    let mut found = Vec::new();
    for (place, text) in files(&root(), &[".rs", ".md", ".toml", "Makefile", "run"]) {
        for (index, line) in text.lines().enumerate() {
            for machine in [concat!("/wo", "rk/"), concat!("/ro", "ot/")] {
                if line.contains(machine) {
                    found.push(format!("{place}:{}: {line}", index + 1));
                }
            }
        }
    }
    none(&found);
}
