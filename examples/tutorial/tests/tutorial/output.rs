//! The comparison of a command's output with its page.

/// The letters and signs between the digits of a time or an address.
const MARKS: [&str; 8] = ["ns", "µs", "ms", "s", "m", "min", "h", ":"];

/// Returns whether the output is the one that the page shows.
///
/// Times, ports and ids may differ, and so may the widths of columns. A line `…` on the page stands
/// for any number of lines.
pub(crate) fn matches(page: &str, output: &str) -> bool {
    fn fits(page: &[Vec<&str>], output: &[Vec<&str>]) -> bool {
        match page {
            [] => output.is_empty(),
            [gap, rest @ ..] if *gap == ["…"] => {
                (0..=output.len()).any(|n| fits(rest, &output[n..]))
            }
            [line, rest @ ..] => output.first() == Some(line) && fits(rest, &output[1..]),
        }
    }
    fits(&masked(page), &masked(output))
}

fn masked(text: &str) -> Vec<Vec<&str>> {
    text.lines().map(words).filter(|words| !words.is_empty()).collect()
}

/// Returns the words of a line, with one `*` for each time, address, id or place in the code.
fn words(line: &str) -> Vec<&str> {
    // The machine and the song of a repeated call follow from the seed.
    for mark in [" first: Playlist/", " a second time: Playlist/"] {
        if line.contains(mark) && line.contains(". Song ") {
            return vec![mark];
        }
    }
    // So does this remark, which a report has if a kill has met a thread of SQLite.
    let line = line.split_once(" (a thread did not end").map_or(line, |(before, _)| before);
    let is_digit = |it: char| it.is_ascii_digit() || it == '.';
    let mut words: Vec<&str> = Vec::new();
    for word in line.split_whitespace() {
        let bare = word.trim_matches(['(', ')', ',', '.']);
        let marks: Vec<_> = bare.split(is_digit).filter(|it| !it.is_empty()).collect();
        let is_varying = !marks.is_empty() && marks.iter().all(|it| MARKS.contains(it));
        if let Some((key @ ("seed" | "at" | "trace"), _)) = word.split_once('=') {
            words.push(key);
        } else if is_varying && bare.starts_with(is_digit) || bare.contains(".rs:") {
            words.push("*");
        } else if is_varying && words.last().is_some_and(|it| it.chars().all(is_digit)) {
            // A unit that stands apart from its number.
            words.pop();
            words.push("*");
        } else {
            words.push(word);
        }
    }
    words.dedup_by(|one, other| *one == "*" && *other == "*");
    words
}

#[test]
fn only_times_ports_ids_and_gaps_may_differ() {
    let page = "a  1.0.0  127.0.0.1:7401  up 3s, seed=0\n…\n2. So What\n";
    assert!(matches(page, "a 1.0.0 127.0.0.1:39001 up 1 min 2 s, seed=17\n2. So What"));
    assert!(matches(page, "a 1.0.0 127.0.0.1:39001 up 80ms, seed=0\nmore\nlines\n2. So What"));
    assert!(!matches(page, "a 2.0.0 127.0.0.1:7401 up 3s, seed=0\n2. So What"));
    assert!(!matches(page, "a 1.0.0 127.0.0.1:7401 up 3s, seed=0\n3. So What"));
    assert!(!matches(page, "a 1.0.0 127.0.0.1:7401 up 3s, seed=0\n2. So What\n3. So What"));
    assert!(!matches("", "an error"));
}
