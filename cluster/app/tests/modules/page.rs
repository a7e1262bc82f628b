//! Compares the keys in `docs/reference/configuration.md` with those that the program accepts.

use std::collections::BTreeSet;

use umbel_app::modules::{ConfigFormat, RuntimeConfig};

/// Returns the rows of the table that follows the comment `<!-- keys: NAME -->`, split into cells.
fn table(name: &str) -> Vec<Vec<String>> {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/configuration.md");
    let page = std::fs::read_to_string(page).unwrap();
    let (_, after) = page.split_once(&format!("<!-- keys: {name} -->\n")).expect(name);
    let rows = after.lines().skip(2).take_while(|line| line.starts_with('|'));
    rows.map(|row| row.split('|').map(|cell| cell.trim().to_owned()).collect()).collect()
}

/// Returns the words in backticks, each up to its first space.
fn quoted(text: &str) -> BTreeSet<String> {
    let quoted = text.split('`').skip(1).step_by(2);
    quoted.map(|word| word.split(' ').next().unwrap_or_default().to_owned()).collect()
}

/// Returns the keys that exist where `text` has the key `zz`, as the error lists them.
fn known(text: &str) -> BTreeSet<String> {
    let why = RuntimeConfig::parse(text, ConfigFormat::Toml, []).unwrap_err().to_string();
    let (_, known) = why.split_once("unknown field `zz`, ").expect(&why);
    let known = known.rsplit_once(" (key").expect("errors name the key").0;
    if known == "there are no fields" { BTreeSet::new() } else { quoted(known) }
}

#[test]
fn the_page_has_all_keys_of_a_runtime_and_no_others() {
    for (name, text) in [
        ("runtime", "zz = 1"),
        ("runtime app", "[app]\nzz = 1"),
        ("runtime cluster", "[cluster]\nzz = 1"),
        ("runtime database", "[database]\nzz = 1"),
        ("runtime http", "[http]\nzz = 1"),
        ("runtime http admin", "[http.admin]\nzz = 1"),
        ("services", "[services]\nzz = 1"),
        ("services handles", "[services.handles]\nzz = 1"),
        ("services default", "[services.default]\nzz = 1"),
        ("services default host", "[services.default.host]\nzz = 1"),
        ("services middleware", "[services.default]\nmiddleware = [{ zz = {} }]"),
    ] {
        let keys: BTreeSet<_> = table(name).iter().flat_map(|row| quoted(&row[1])).collect();
        assert_eq!(keys, known(text), "{name}");
    }
    for row in table("services middleware") {
        let kind = row[1].trim_matches('`');
        let text = format!("[services.default]\nmiddleware = [{{ {kind} = {{ zz = 1 }} }}]");
        assert_eq!(quoted(&row[2]), known(&text), "{kind}");
    }
}
