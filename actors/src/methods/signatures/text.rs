//! The file of a record. After its first line, white space and comments have no meaning.

use std::collections::BTreeMap;
use std::fmt;

use super::record::{Manner, Record, Role, Signature, Value};
use super::shape::{BUILTINS, Member, Shape, Type, is_in_word, join};

const FORMAT: &str = "umbel-signatures";
const VERSION: &str = "1";

/// Maximum depth of a shape in the file. It limits the use of the stack.
const DEPTH_MAX: usize = 128;

/// The tokens that are left, in reverse order, each with the number of its line.
struct Parser<'a> {
    tokens: Vec<(usize, &'a str)>,
    /// The line of the latest token that was taken or refused.
    line: usize,
    /// The names that the current type refers to.
    used: Vec<&'a str>,
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = |is_set, mark| if is_set { mark } else { "" };
        writeln!(f, "{FORMAT} {VERSION}")?;
        writeln!(
            f,
            "# Written by `umbel::methods::assert_compatible`. Keep it in the repository."
        )?;
        writeln!(f, "interface {}", self.interface)?;
        for (name, Signature { is_removed, manners, values }) in &self.methods {
            writeln!(f, "\nmethod {name}{}", mark(*is_removed, " (removed)"))?;
            writeln!(f, "  returns {}", join(manners))?;
            for (role, Value { of, default, is_removed }) in values {
                let default =
                    default.as_ref().map(|it| format!(" (default 0x{it})")).unwrap_or_default();
                writeln!(f, "  {role}{default}{}: {}", mark(*is_removed, " (removed)"), of.shape)?;
                for (name, shape) in &of.definitions {
                    writeln!(f, "    type {name} = {shape:#}")?;
                }
            }
        }
        Ok(())
    }
}

/// Reads a file.
pub fn parse(text: &str) -> Result<Record, String> {
    let mut parser = Parser { tokens: tokens(text), line: 1, used: Vec::new() };
    if !parser.eat(FORMAT) {
        return Err(format!(
            "it does not begin with `{FORMAT}`; name another file, or restore this one"
        ));
    }
    if !parser.eat(VERSION) {
        return Err("it has an unknown format; upgrade Umbel".to_owned());
    }
    let record = parser.record();
    record
        .map_err(|why| format!("line {}: {why}; restore the file from the repository", parser.line))
}

fn tokens(text: &str) -> Vec<(usize, &str)> {
    let mut tokens = Vec::new();
    // A line can end in a carriage return alone, which would otherwise not end a comment.
    let lines = text.trim_start_matches('\u{feff}').lines().flat_map(|line| line.split('\r'));
    for (number, mut rest) in (1..).zip(lines.map(str::trim_start)) {
        while let Some(first) = rest.chars().next().filter(|first| *first != '#') {
            let length = match first {
                '"' => rest[1..].find('"').map_or(1, |length| length + 2),
                _ if is_in_word(first) => rest.find(|it| !is_in_word(it)).unwrap_or(rest.len()),
                _ => first.len_utf8(),
            };
            tokens.push((number, &rest[..length]));
            rest = rest[length..].trim_start();
        }
    }
    tokens.reverse();
    tokens
}

fn insert<K: Ord + fmt::Display, V>(
    map: &mut BTreeMap<K, V>,
    key: K,
    value: V,
) -> Result<(), String> {
    let twice = format!("`{key}` stands twice");
    map.insert(key, value).map_or(Ok(()), |_| Err(twice))
}

impl<'a> Parser<'a> {
    fn record(&mut self) -> Result<Record, String> {
        self.require("interface")?;
        let mut record = Record { interface: self.word()?.to_owned(), methods: BTreeMap::new() };
        while !self.tokens.is_empty() {
            self.require("method")?;
            let name = self.word()?.to_owned();
            insert(&mut record.methods, name, self.signature()?)?;
        }
        Ok(record)
    }

    fn signature(&mut self) -> Result<Signature, String> {
        let mut signature = Signature { is_removed: self.mark("removed"), ..Signature::default() };
        self.require("returns")?;
        while signature.manners.is_empty() || self.eat(",") {
            let manner = Manner::ALL.into_iter().find(|manner| self.eat(&manner.to_string()));
            signature.manners.insert(manner.ok_or_else(|| self.expected("`value` or `result`"))?);
        }
        while self.eat("argument") {
            let role = Role::Argument(self.names()?.join("|"));
            insert(&mut signature.values, role, self.value()?)?;
        }
        self.require("answer")?;
        signature.values.insert(Role::Answer, self.value()?);
        if self.eat("error") {
            signature.values.insert(Role::Error, self.value()?);
        } else if signature.manners.iter().any(|manner| manner.can_fail) {
            return Err(self.expected("`error`"));
        }
        Ok(signature)
    }

    fn value(&mut self) -> Result<Value, String> {
        let (default, is_removed) = (self.default()?, self.mark("removed"));
        self.require(":")?;
        let mut of = Type { shape: self.shape(0)?, definitions: BTreeMap::new() };
        while self.eat("type") {
            let name = self.word()?.to_owned();
            self.require("=")?;
            insert(&mut of.definitions, name, self.shape(0)?)?;
        }
        match self.used.drain(..).find(|name| !of.definitions.contains_key(*name)) {
            Some(name) => Err(format!("the type `{name}` has no definition")),
            None => Ok(Value { of, default, is_removed }),
        }
    }

    fn shape(&mut self, depth: usize) -> Result<Shape, String> {
        if depth > DEPTH_MAX {
            return Err(format!("the type has more than {DEPTH_MAX} levels"));
        }
        let part = |it: &mut Self| it.shape(depth + 1);
        let member = |it: &mut Self| {
            let names = it.names()?;
            let shape = if it.eat(":") { part(it)? } else { Shape::Fields(Vec::new()) };
            Ok(Member::new(names, shape))
        };
        if let Some(word) = BUILTINS.iter().find(|word| self.eat(word)) {
            let parts = if self.eat("<") { self.list(">", part)? } else { Vec::new() };
            Ok(Shape::Builtin(word, parts))
        } else if self.eat("(") {
            let element = |it: &mut Self| Ok(Member::new(Vec::new(), part(it)?));
            self.list(")", element).map(Shape::Fields)
        } else if self.eat("struct") {
            self.require("{").and_then(|()| self.list("}", member)).map(Shape::Fields)
        } else if self.eat("enum") {
            self.require("{").and_then(|()| self.list("}", member)).map(Shape::Variants)
        } else if self.eat("reply") {
            self.require("<")?;
            let spelling = self.take(|it| it.len() > 1 && it.starts_with('"'));
            let spelling = spelling.ok_or_else(|| self.expected("a type in quotes"))?;
            self.require(">").map(|()| Shape::Reply(spelling.trim_matches('"').to_owned()))
        } else {
            let name = self.word()?;
            self.used.push(name);
            Ok(Shape::Named(name.to_owned()))
        }
    }

    fn list<T>(
        &mut self,
        end: &str,
        item: impl Fn(&mut Self) -> Result<T, String>,
    ) -> Result<Vec<T>, String> {
        let mut items = Vec::new();
        while !self.eat(end) {
            items.push(item(self)?);
            if !self.eat(",") {
                return self.require(end).map(|()| items);
            }
        }
        Ok(items)
    }

    fn names(&mut self) -> Result<Vec<String>, String> {
        let mut names = Vec::new();
        while names.is_empty() || self.eat("|") {
            names.push(self.word()?.to_owned());
        }
        Ok(names)
    }

    /// Takes the mark of a default, if it comes next.
    fn default(&mut self) -> Result<Option<String>, String> {
        let next = self.tokens.iter().rev().take(2).map(|(_, token)| *token);
        if !(next.eq(["(", "default"]) && self.eat("(") && self.eat("default")) {
            return Ok(None);
        }
        let bytes = self.take(|it| it.starts_with("0x")).ok_or_else(|| self.expected("`0x`"))?;
        self.require(")").map(|()| Some(bytes[2..].to_owned()))
    }

    /// Takes a word in parentheses, if it comes next.
    fn mark(&mut self, word: &str) -> bool {
        let next = self.tokens.iter().rev().take(3).map(|(_, token)| *token);
        next.eq(["(", word, ")"]) && ["(", word, ")"].iter().all(|token| self.eat(token))
    }

    fn word(&mut self) -> Result<&'a str, String> {
        self.take(|token| token.starts_with(is_in_word)).ok_or_else(|| self.expected("a name"))
    }

    fn require(&mut self, token: &str) -> Result<(), String> {
        if self.eat(token) { Ok(()) } else { Err(self.expected(&format!("`{token}`"))) }
    }

    fn eat(&mut self, token: &str) -> bool {
        self.take(|next| next == token).is_some()
    }

    fn take(&mut self, fits: impl Fn(&str) -> bool) -> Option<&'a str> {
        let token;
        (self.line, token) = self.tokens.pop_if(|(_, token)| fits(token))?;
        Some(token)
    }

    fn expected(&mut self, what: &str) -> String {
        let Some(&(line, token)) = self.tokens.last() else {
            return format!("expected {what}, but the file ends");
        };
        self.line = line;
        format!("expected {what}, but found `{}`", token.escape_debug())
    }
}
