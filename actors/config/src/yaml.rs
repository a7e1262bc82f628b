//! Parsing of YAML into a tree.
//!
//! This uses the events of a parser. serde's YAML crates keep neither the text of a value nor its
//! line, and some of them drop duplicate keys and merge keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError, Span, Tag, options};

use crate::error::ConfigError;
use crate::place::Place;
use crate::secret::{if_name, without_value};
use crate::text::cause;
use crate::tree::{Table, Tree, Value};

/// The maximum nesting depth of values.
pub(crate) const DEPTH_MAX: usize = 64;

/// The maximum number of values that anchors and aliases may copy. Without it, a few lines could
/// expand to billions of values.
const REPEATED_MAX: usize = 100_000;

/// Parses a text. `file` is its name in errors.
pub(crate) fn parse(file: &Arc<str>, text: &str) -> Result<Tree, ConfigError> {
    // libyaml, which read these files before, accepts this.
    let options = options! { block_scalar_eof_without_line_feed: true };
    let events = Parser::new_from_str_with_options(text, options);
    let mut builder = Builder { file, events, anchors: BTreeMap::new(), repeated: 0 };
    builder.document().map_err(|Wrong { line, why }| {
        let (file, why) = (file.to_string(), without_value(&why) + cause(text, line));
        ConfigError::Wrong { file, line, why }
    })
}

/// An error and its line.
struct Wrong {
    line: usize,
    why: String,
}

struct Builder<'a, I> {
    file: &'a Arc<str>,
    events: I,
    /// The values with an anchor, and the number of values in each of them.
    anchors: BTreeMap<usize, (Tree, usize)>,
    repeated: usize,
}

impl<'t, I: Iterator<Item = Result<(Event<'t>, Span), ScanError>>> Builder<'_, I> {
    fn document(&mut self) -> Result<Tree, Wrong> {
        let mut root = None;
        while let Some((event, line)) = self.next()? {
            if let Event::DocumentStart { .. } | Event::DocumentEnd { .. } = event {
                continue;
            }
            let (tree, _) = self.tree(event, line, 0)?;
            match (&root, &tree.value) {
                (None, _) => root = Some(tree),
                // The document after the line `---` is empty.
                (Some(_), Value::Null) => {}
                (Some(_), _) => {
                    return Err(wrong(line, "a second document begins here, expected one"));
                }
            }
        }
        let empty = || Tree::new(Place::Line(self.file.clone(), 1), Value::Null);
        Ok(root.unwrap_or_else(empty))
    }

    /// Returns the next event that belongs to a value, and its line.
    fn next(&mut self) -> Result<Option<(Event<'t>, usize)>, Wrong> {
        for event in self.events.by_ref() {
            let (event, span) = event.map_err(|why| match why.kind() {
                ErrorKind::RecursionLimitExceeded => too_deep(why.marker().line()),
                _ => wrong(why.marker().line(), why.info()),
            })?;
            if !matches!(event, Event::StreamStart { .. } | Event::StreamEnd { .. }) {
                return Ok(Some((event, span.start.line())));
            }
        }
        Ok(None)
    }

    /// Builds the value that begins with `event`. Also returns the number of values in it.
    fn tree(
        &mut self,
        event: Event<'t>,
        line: usize,
        depth: usize,
    ) -> Result<(Tree, usize), Wrong> {
        if depth > DEPTH_MAX {
            return Err(too_deep(line));
        }
        let (value, anchor, tag, count) = match event {
            Event::Alias { anchor_id, .. } => {
                let Some((tree, count)) = self.anchors.get(&anchor_id) else {
                    return Err(wrong(line, "an alias within its own anchor"));
                };
                let (tree, count) = (tree.clone(), *count);
                self.copy(count, line)?;
                return Ok((tree, count));
            }
            Event::Scalar { value, style, anchor_id, tag, .. } => {
                if anchor_id != 0 && matches!(style, ScalarStyle::Plain { implicit: true, .. }) {
                    return Err(wrong(line, "a text that begins with & needs quotes"));
                }
                let is_plain = matches!(style, ScalarStyle::Plain { .. });
                (scalar(value.into_owned(), is_plain, tag.as_deref()), anchor_id, tag, 1)
            }
            Event::SequenceStart { anchor_id, tag, .. } => {
                let (items, count) = self.list(depth)?;
                (Value::List(items), anchor_id, tag, count)
            }
            Event::MappingStart { anchor_id, tag, .. } => {
                let (table, count) = self.table(depth)?;
                (Value::Table(table), anchor_id, tag, count)
            }
            _ => return Err(wrong(line, "expected a value")),
        };
        let place = Place::Line(self.file.clone(), line);
        let mut tree = Tree::new(place.clone(), value);
        if let Some(tag) = tag.filter(|tag| tag.core_suffix().is_none() && !tag.suffix().is_empty())
        {
            tree = Tree::new(place, Value::Tagged(tag.suffix().into(), Box::new(tree)));
        }
        if anchor != 0 {
            self.copy(count, line)?;
            self.anchors.insert(anchor, (tree.clone(), count));
        }
        Ok((tree, count))
    }

    fn copy(&mut self, values: usize, line: usize) -> Result<(), Wrong> {
        self.repeated += values;
        if self.repeated > REPEATED_MAX {
            let why = format!("anchors and aliases repeat more than {REPEATED_MAX} values");
            return Err(wrong(line, why));
        }
        Ok(())
    }

    fn list(&mut self, depth: usize) -> Result<(Vec<Tree>, usize), Wrong> {
        let (mut items, mut all) = (Vec::new(), 1);
        while let Some((event, line)) = self.next()? {
            if let Event::SequenceEnd { .. } = event {
                break;
            }
            let (item, count) = self.tree(event, line, depth + 1)?;
            all += count;
            items.push(item);
        }
        Ok((items, all))
    }

    fn table(&mut self, depth: usize) -> Result<(Table, usize), Wrong> {
        let (mut table, mut merged, mut all) = (Table::new(), Vec::new(), 1);
        while let Some((event, line)) = self.next()? {
            if let Event::MappingEnd { .. } = event {
                break;
            }
            let (key, _) = self.tree(event, line, depth + 1)?;
            let Some((event, value_line)) = self.next()? else { break };
            let (value, count) = self.tree(event, value_line, depth + 1)?;
            all += count;
            let key = match key.value {
                Value::Plain(key) if key == "<<" => {
                    merged.push((value, line));
                    continue;
                }
                Value::Text(key) | Value::Plain(key) => key,
                _ => return Err(wrong(line, "expected a text as key")),
            };
            if let Some((first, _)) = table.get(&key) {
                let first: &Tree = first;
                let Place::Line(_, first) = &first.place else { continue };
                let key = if_name(&key);
                let why = format!("duplicate key `{key}`, which is already on line {first}");
                return Err(wrong(line, why));
            }
            table.extend([Tree::entry(key, Place::Line(self.file.clone(), line), value)]);
        }
        for (value, line) in merged {
            merge(&mut table, value).ok_or_else(|| {
                wrong(
                    line,
                    "invalid value of a merge key (<<), expected a table or a list of tables",
                )
            })?;
        }
        Ok((table, all))
    }
}

fn too_deep(line: usize) -> Wrong {
    wrong(line, format!("nested deeper than {DEPTH_MAX}"))
}

fn wrong(line: usize, why: impl Into<String>) -> Wrong {
    Wrong { line, why: why.into() }
}

/// Adds the keys from the value of a merge key, except those that already exist.
fn merge(table: &mut Table, value: Tree) -> Option<()> {
    match value.value {
        Value::Table(other) => {
            for (name, entry) in other {
                table.entry(name).or_insert(entry);
            }
            Some(())
        }
        Value::List(others) => others.into_iter().try_for_each(|other| match other.value {
            Value::Table(_) => merge(table, other),
            _ => None,
        }),
        _ => None,
    }
}

/// Converts a scalar. YAML's own tags decide whether it is a text.
fn scalar(text: String, is_plain: bool, tag: Option<&Tag>) -> Value {
    let core = tag.and_then(Tag::core_suffix);
    match (core, text.as_str()) {
        (Some("str" | "binary"), _) => Value::Text(text),
        (None, "" | "~" | "null" | "Null" | "NULL") if is_plain => Value::Null,
        (Some("null"), _) => Value::Null,
        (Some(_), _) => Value::Plain(text),
        (None, _) if is_plain => Value::Plain(text),
        (None, _) => Value::Text(text),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde::Deserialize;
    use serde_json::{Value, json};

    use super::parse;

    fn read(text: &str) -> Result<Value, String> {
        let tree = parse(&Arc::from("a.yaml"), text).map_err(|why| why.to_string())?;
        tree.read().map_err(|why| why.to_string())
    }

    #[test]
    fn merge_keys_add_only_missing_keys() {
        let text = "
a: &a { x: 1, y: 1 }
b: &b { y: 2, z: 2 }
c: { <<: [*a, *b], x: 0 }
d: { <<: *b, \"<<\": 3 }
";
        let read = read(text).unwrap();
        assert_eq!(read["c"], json!({ "x": 0, "y": 1, "z": 2 }));
        assert_eq!(read["d"], json!({ "y": 2, "z": 2, "<<": 3 }));
    }

    #[test]
    fn an_unquoted_text_with_a_special_meaning_in_yaml_is_refused() {
        for (text, expected) in [
            ("token: !hush", "tag (a text that begins with ! needs quotes)"),
            ("token: &hush", "a text that begins with & needs quotes"),
            ("token: *hush", "unknown anchor"),
            ("a: 1\n---\nb: 2", "line 3: a second document begins here"),
            ("a: &a [*a]", "an alias within its own"),
            ("a: { <<: 1 }", "merge key"),
            ("? [a]\n: 1", "expected a text as key"),
        ] {
            let why = read(text).unwrap_err();
            assert!(why.contains(expected) && !why.contains("hush"), "{text}: {why}");
        }
    }

    #[test]
    fn nested_anchors_copy_a_bounded_number_of_values() {
        let open: String = (0..60).map(|anchor| format!("&a{anchor} [")).collect();
        let text = format!("a: {open}{}{}", "1,".repeat(5_000), "]".repeat(60));
        assert!(read(&text).unwrap_err().contains("repeat more than 100000 values"));
    }

    #[derive(Debug, Deserialize, PartialEq)]
    #[serde(rename_all = "snake_case")]
    enum Shape {
        Point,
        Circle(f64),
        Square { side: u8 },
    }

    #[test]
    fn a_variant_is_a_word_a_tag_or_a_table() {
        let text = "[point, !circle 1.5, { circle: 2 }, { square: { side: 3 } }]";
        let tree = parse(&Arc::from("a.yaml"), text).unwrap();
        let wanted =
            [Shape::Point, Shape::Circle(1.5), Shape::Circle(2.0), Shape::Square { side: 3 }];
        assert_eq!(tree.read::<Vec<Shape>>().unwrap(), wanted);
    }
}
