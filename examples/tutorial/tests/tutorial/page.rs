//! The steps that a page asks of its reader.
//!
//! A block of Rust or TOML is a whole file, and a `diff` changes one. The line before the block ends
//! with the file's name. A `console` block has commands with their output. An `sh` block prepares the
//! reader's machine, and only its lines with `cargo add` count.

use std::path::Path;

pub(crate) enum Step {
    Add { arguments: String },
    Write { file: String, text: String },
    Replace { file: String, old: String, new: String },
    Run { command: String, output: String },
}

/// Returns the steps of the chapter with this number.
pub(crate) fn steps(chapter: usize) -> Vec<Step> {
    let pages = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/tutorial");
    let mut pages = pages.read_dir().unwrap().map(Result::unwrap);
    let page =
        pages.find(|it| it.file_name().to_string_lossy().starts_with(&format!("{chapter}-")));
    let page = std::fs::read_to_string(page.expect("the chapter has a page").path()).unwrap();

    let mut steps = Vec::new();
    for pair in page.split("```").collect::<Vec<_>>().as_chunks::<2>().0 {
        let (language, text) = pair[1].split_once('\n').unwrap();
        let file = || {
            let named = pair[0].trim_end().strip_suffix("`:").and_then(|it| it.rsplit_once('`'));
            named.unwrap_or_else(|| panic!("no file is named before\n{text}")).1.to_owned()
        };
        match language {
            "rust" | "toml" => steps.push(Step::Write { file: file(), text: text.into() }),
            "diff" => steps.extend(text.split("@@\n").map(|hunk| Step::Replace {
                file: file(),
                old: without('+', hunk),
                new: without('-', hunk),
            })),
            "console" => steps.extend(commands(text)),
            "sh" => {
                let added = text.lines().filter_map(|line| line.strip_prefix("cargo add "));
                steps.extend(added.map(|it| Step::Add { arguments: it.into() }));
            }
            _ => panic!("chapter {chapter} has a block of {language:?}, which no test reads"),
        }
    }
    let ends_with_output =
        matches!(steps.last(), Some(Step::Run { output, .. }) if !output.is_empty());
    assert!(ends_with_output, "chapter {chapter} does not end with a command and its output");
    steps
}

/// Returns one side of a hunk.
fn without(sign: char, hunk: &str) -> String {
    let lines = hunk.lines().filter(|line| !line.starts_with(sign));
    lines.map(|line| line.get(1..).unwrap_or_default().to_owned() + "\n").collect()
}

/// Splits a block at its prompts. A command goes on after a line that ends with a backslash.
fn commands(block: &str) -> Vec<Step> {
    let block = format!("\n{}", block.replace("\\\n", ""));
    let commands = block.split("\n$ ").skip(1).map(|it| it.split_once('\n').unwrap_or((it, "")));
    commands
        .map(|(command, output)| Step::Run { command: command.into(), output: output.into() })
        .collect()
}
