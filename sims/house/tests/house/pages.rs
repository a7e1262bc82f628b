//! A reader finds every page of the manual, and the Rust code of every page is compiled.

use crate::words::{links, target};
use crate::{files, none, root};

const CONTENTS: &str = "docs/SUMMARY.md";

/// The file that makes doctests of the pages.
const DOCTESTS: &str = "examples/lib.rs";

/// The page that `umbel-sims` includes in its rustdoc, as `sims/GUIDE.md`, and compiles there.
const GUIDE: &str = "docs/guides/simulation.md";

/// The pages whose code the test in `examples/tutorial` compares with the programs of that package.
pub(crate) const TUTORIAL: &str = "docs/tutorial/";

/// The page whose code is that of the package `examples/chat`.
const CHAT: &str = "docs/guides/chat.md";

fn check(pages: &[(String, String)], doctests: &str) -> Vec<String> {
    let contents = pages.iter().find(|(page, _)| page == CONTENTS).map_or("", |(_, text)| text);
    let listed: Vec<_> = links(contents).map(|(file, _)| target(CONTENTS, file)).collect();
    let mut violations = Vec::new();
    for (page, text) in pages {
        if page.starts_with("docs/") && page != CONTENTS && !listed.contains(page) {
            violations.push(format!("{CONTENTS} has no link to {page}"));
        }
        let has_rust = text.lines().any(|line| line.trim_start().starts_with("```rust"));
        let is_compiled_elsewhere = page == GUIDE || page == CHAT || page.starts_with(TUTORIAL);
        if has_rust
            && !is_compiled_elsewhere
            && !doctests.contains(&format!("include_str!(\"../{page}\")"))
        {
            violations.push(format!("{page} has Rust code, but {DOCTESTS} does not include it"));
        }
    }
    violations
}

#[test]
fn every_page_is_in_the_contents_and_its_code_is_compiled() {
    let doctests = std::fs::read_to_string(root().join(DOCTESTS)).expect("the file is there");
    none(&check(&files(&root(), &[".md"]), &doctests));
}

#[test]
fn the_readme_and_the_guide_of_the_chat_show_the_code_that_is_tested() {
    let read = |file: &str| std::fs::read_to_string(root().join(file)).expect("the file is there");
    for (page, source) in
        [(CHAT, "examples/chat/src/lib.rs"), ("README.md", "sims/apps/tests/apps/readme.rs")]
    {
        let (text, program) = (read(page).replace("```rust,no_run", "```rust"), read(source));
        let blocks = text.split("```rust\n").skip(1).filter_map(|it| it.split("```").next());
        let (_, code) = program.split_once("\n\n").expect("the file begins with a comment");
        assert_eq!(blocks.collect::<Vec<_>>().join("\n"), code, "{page}");
    }
}

#[test]
fn rustdoc_opens_with_the_program_of_the_readme() {
    let first_program = |file: &str, mark: &str| {
        let text = std::fs::read_to_string(root().join(file)).expect("the file is there");
        let lines = text.lines().map(|line| line.trim_start_matches("//!").trim());
        let block =
            lines.skip_while(|line| *line != mark).skip(1).take_while(|line| *line != "```");
        block.filter(|line| !line.starts_with("# ")).collect::<Vec<_>>().join("\n")
    };
    let readme = first_program("README.md", "```rust,no_run");
    assert!(readme.contains("fn main"));
    assert_eq!(first_program("actors/umbel/src/lib.rs", "```no_run"), readme);
}

#[test]
fn a_page_without_a_link_or_a_doctest_is_found() {
    let found = |contents: &str, doctests: &str| {
        let pages = [(CONTENTS, contents), ("docs/guides/a.md", "```rust,no_run\n```")];
        check(&pages.map(|(page, text)| (page.to_owned(), text.to_owned())), doctests)
    };
    let (link, include) = ("[a](guides/a.md#part)", r#"include_str!("../docs/guides/a.md")"#);
    assert_eq!(found(link, include), [""; 0]);
    assert_eq!(found("", include), ["docs/SUMMARY.md has no link to docs/guides/a.md"]);
    assert_eq!(found(link, "").len(), 1);
}
