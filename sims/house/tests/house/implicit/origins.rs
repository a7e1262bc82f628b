//! The origin of a value, as far as the syntax of its module shows it.
//!
//! A type's name comes from `type_name`, or is a literal such as `"std::"` or `"Mutex<"`. An error
//! has a name such as `why`, is bound by `Err(..)`, or has a type that ends with `Error` or
//! `Failure`. A value keeps its origin through `let`, `format!` and methods such as `to_string`.

use std::collections::BTreeMap;

use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{Expr, ExprLit, Ident, Item, Lit, Macro, Member, Pat, Stmt, Token};

use super::Kind;

/// The last words in the names of variables, fields and methods that hold an error or its text.
const ERROR_WORDS: &[&str] =
    &["cause", "err", "error", "failure", "reason", "refusal", "warning", "why"];

/// The beginnings of the names of methods that return their receiver in another form, or its parts.
const CONVERSIONS: &[&str] = &[
    "as_", "clone", "expect", "into", "iter", "last", "lines", "message", "next", "replace",
    "rsplit", "source", "split", "to_", "trim", "unwrap",
];

/// The names in scope that have a known origin.
#[derive(Clone, Default)]
pub(super) struct Origins(BTreeMap<String, Kind>);

impl Origins {
    /// Finds the constants that hold a type's name, and the functions that return one.
    pub(super) fn of_module(items: &[Item]) -> Self {
        let mut origins = Self::default();
        for item in items {
            let (name, value) = match item {
                Item::Const(it) => (&it.ident, &*it.expr),
                Item::Fn(it) => match it.block.stmts.last() {
                    Some(Stmt::Expr(value, None)) => (&it.sig.ident, value),
                    _ => continue,
                },
                _ => continue,
            };
            if origins.of(value) == Some(Kind::TypeName) {
                origins.0.insert(name.to_string(), Kind::TypeName);
            }
        }
        origins
    }

    /// Records that `self` is an error, if the name of its type shows that.
    pub(super) fn bind_self(&mut self, of_type: &Ident) {
        if is_error_type(of_type) {
            self.0.insert("self".to_owned(), Kind::ErrorText);
        }
    }

    /// Records the variables of a pattern that receives a value of this origin.
    pub(super) fn bind(&mut self, pattern: &Pat, origin: Option<Kind>) {
        let parts = Pattern::read(pattern);
        // Any other `message` is likely that of an actor.
        let is_message = parts.names_str && parts.variables == ["message"];
        let origin = origin.or((parts.names_error || is_message).then_some(Kind::ErrorText));
        for name in parts.variables {
            match origin {
                Some(kind) => self.0.insert(name, kind),
                None => self.0.remove(&name),
            };
        }
    }

    pub(super) fn of(&self, value: &Expr) -> Option<Kind> {
        match value {
            Expr::Array(it) => it.elems.iter().find_map(|it| self.of(it)),
            Expr::Call(it) => self.of(&it.func),
            Expr::Field(it) => match &it.member {
                Member::Named(name) if name != "message" => by_name(&name.to_string()),
                _ => self.of(&it.base),
            },
            Expr::Index(it) if matches!(*it.index, Expr::Range(_)) => self.of(&it.expr),
            Expr::Lit(_) => literal(value).filter(|it| is_part_of_type(it)).map(|_| Kind::TypeName),
            Expr::Macro(it) if it.mac.path.is_ident("format") => self.of_format(&it.mac),
            Expr::MethodCall(it) => {
                let method = it.method.to_string();
                let converts = CONVERSIONS.iter().any(|start| method.starts_with(start));
                // The method `type_name` of another library is not about Rust's types.
                let named = by_name(&method).filter(|kind| *kind == Kind::ErrorText);
                let named = named.filter(|_| it.args.is_empty());
                named.or_else(|| self.of(&it.receiver).filter(|_| converts))
            }
            Expr::Paren(it) => self.of(&it.expr),
            Expr::Path(it) if it.path.segments.iter().any(|it| is_error_type(&it.ident)) => {
                Some(Kind::ErrorText)
            }
            Expr::Path(it) => self.of_name(&it.path.segments.last()?.ident.to_string()),
            Expr::Reference(it) => self.of(&it.expr),
            Expr::Try(it) => self.of(&it.expr),
            Expr::Unary(it) => self.of(&it.expr),
            _ => None,
        }
    }

    fn of_name(&self, name: &str) -> Option<Kind> {
        self.0.get(name).copied().or_else(|| by_name(name))
    }

    fn of_format(&self, call: &Macro) -> Option<Kind> {
        let arguments = arguments(call)?;
        let template = literal(arguments.first()?)?;
        let mut captured = template.split('{').skip(1).filter_map(|it| it.split([':', '}']).next());
        let origin = captured.find_map(|name| self.of_name(name));
        origin.or_else(|| arguments.iter().skip(1).find_map(|it| self.of(it)))
    }
}

/// The contents of a pattern, including its type.
#[derive(Default)]
pub(super) struct Pattern {
    variables: Vec<String>,
    names_str: bool,
    pub(super) names_error: bool,
    pub(super) has_text: bool,
}

impl Pattern {
    pub(super) fn read(pattern: &Pat) -> Self {
        let mut parts = Self::default();
        parts.visit_pat(pattern);
        parts
    }
}

impl Visit<'_> for Pattern {
    fn visit_pat_ident(&mut self, it: &syn::PatIdent) {
        // The parser takes `None` for a variable too.
        self.variables
            .extend(Some(it.ident.to_string()).filter(|it| !it.starts_with(char::is_uppercase)));
        visit::visit_pat_ident(self, it);
    }

    /// Leaves out generic arguments, because a `Result<String, Error>` is no error.
    fn visit_path_segment(&mut self, it: &syn::PathSegment) {
        self.names_str |= it.ident == "str";
        self.names_error |= it.ident == "Err" || is_error_type(&it.ident);
    }

    fn visit_lit_str(&mut self, _: &syn::LitStr) {
        self.has_text = true;
    }
}

/// Returns the arguments of a macro, if all are expressions.
pub(super) fn arguments(call: &Macro) -> Option<Punctuated<Expr, Token![,]>> {
    call.parse_body_with(Punctuated::parse_terminated).ok()
}

pub(super) fn literal(value: &Expr) -> Option<String> {
    match value {
        Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) => Some(text.value()),
        _ => None,
    }
}

fn by_name(name: &str) -> Option<Kind> {
    if name == "type_name" || name == "type_name_of_val" {
        return Some(Kind::TypeName);
    }
    ERROR_WORDS.contains(&name.rsplit('_').next()?).then_some(Kind::ErrorText)
}

fn is_error_type(name: &Ident) -> bool {
    ["Error", "Failure"].iter().any(|end| name.to_string().ends_with(end))
}

fn is_part_of_type(text: &str) -> bool {
    text.starts_with(char::is_alphabetic)
        && text.chars().all(|it| it.is_alphabetic() || "_:<".contains(it))
        && (text.contains("::") || text.ends_with('<'))
}
