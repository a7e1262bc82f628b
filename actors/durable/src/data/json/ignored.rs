//! The fields that a decoder has skipped. It notes only their positions, so a text without any pays for no names.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::value::RawValue;
use umbel_actors::__private::comparison::{Node, tokens};

use super::notes::Notes;

/// The decoder cannot distinguish a field that is only written from one of another version.
const ADVICE: &str = "if it has serde's `skip_deserializing`, use `skip` instead";

/// The skipped fields of one text.
#[derive(Default)]
pub(super) struct Ignored {
    /// The names of those in the outermost object.
    top: BTreeSet<String>,
    /// The path of the last other one.
    deep: Option<String>,
}

impl Ignored {
    /// Finds the names in the text from which `notes` have come.
    pub(super) fn find(json: &str, notes: &Notes) -> Self {
        let mut found = Self::default();
        let mut tokens = tokens(json);
        let (mut level, mut previous, mut deep) = (0, "", None);
        'skipped: for address in notes.skipped.take() {
            for (at, token) in tokens.by_ref() {
                let is_top = level == 1 && notes.is_object.get() == Some(&true);
                let name = std::mem::replace(&mut previous, token);
                level += i32::from(matches!(token, "{" | "["));
                level -= i32::from(matches!(token, "}" | "]"));
                if token.as_ptr().addr() != address {
                    continue;
                }
                match is_top.then(|| serde_json::from_str(name)) {
                    // A hand-written decoder can skip a name, too.
                    _ if json[at + token.len()..].trim_start().starts_with(':') => {}
                    Some(Ok(name)) => drop(found.top.insert(name)),
                    _ => deep = Some(at),
                }
                continue 'skipped;
            }
            // A part that is not found cannot be written back.
            deep = Some(0);
        }
        found.deep = deep.map(|at| Node::parse(json).path_at(at));
        found
    }

    /// Fails if there is any field.
    pub(super) fn deny(&self) -> Result<(), String> {
        self.deep
            .as_ref()
            .or(self.top.first())
            .map_or(Ok(()), |path| Err(format!("unknown field `{path}`; {ADVICE}")))
    }

    /// Returns the values of the fields, if all of them can be written back.
    pub(super) fn keep(mut self, json: &str) -> Result<BTreeMap<String, Box<RawValue>>, String> {
        let mut fields = BTreeMap::new();
        if !self.top.is_empty() {
            fields = serde_json::from_str(json).unwrap_or_default();
            fields.retain(|name: &String, _| self.top.remove(name));
        }
        match self.deep.as_ref().or(self.top.first()) {
            Some(path) => Err(format!("this program would lose its field `{path}`; {ADVICE}")),
            None => Ok(fields),
        }
    }
}
