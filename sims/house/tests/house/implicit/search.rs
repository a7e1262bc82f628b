//! The search of each module for the places that the rule forbids.

use std::collections::BTreeSet;

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use syn::parse::ParseStream;
use syn::visit::{self, Visit};
use syn::{Attribute, BinOp, Block, Expr, FnArg, Item, Pat, Signature, Token, Type};

use super::origins::{Origins, Pattern, arguments, literal};
use super::{Kind, Place};
use crate::modules::{Modules, has, segments};

/// The methods of `str` that report whether a text contains another one.
const SEARCHES: &[&str] = &[
    "contains",
    "ends_with",
    "eq_ignore_ascii_case",
    "find",
    "match_indices",
    "matches",
    "rfind",
    "rsplit_once",
    "split_once",
    "starts_with",
    "strip_prefix",
    "strip_suffix",
];

/// The modules that read the texts of errors in old stored data, which has no other form of these facts.
const STORED_TEXT_READERS: &[&str] = &["umbel_agents::migrate", "umbel_services::migrate"];

pub(super) fn places(modules: &Modules) -> Vec<Place> {
    let texts = modules.items().filter_map(|(_, item)| match item {
        Item::Const(it) => literal(&it.expr).map(|_| it.ident.to_string()),
        _ => None,
    });
    let mut search = Search { text_constants: texts.collect(), ..Search::default() };
    for (path, module) in &modules.0 {
        search.module.clone_from(path);
        search.scope.origins = Origins::of_module(&module.items);
        for item in &module.items {
            search.visit_item(item);
        }
    }
    search.places
}

#[derive(Default)]
struct Search {
    text_constants: BTreeSet<String>,
    module: String,
    scope: Scope,
    places: Vec<Place>,
}

#[derive(Clone, Default)]
struct Scope {
    /// The names of the enclosing items.
    items: Vec<String>,
    hides_methods: bool,
    origins: Origins,
}

impl Search {
    fn add(&mut self, kind: Kind, item: String) {
        self.places.push(Place { kind, module: self.module.clone(), item });
    }

    /// Records a decision by a text, if its origin is known.
    fn decision(&mut self, origin: Option<Kind>) {
        let is_stored = STORED_TEXT_READERS.iter().any(|it| self.module.starts_with(it));
        if let Some(kind) = origin.filter(|kind| !is_stored || *kind != Kind::ErrorText) {
            self.add(kind, self.scope.items.join("::"));
        }
    }

    fn origin(&self, value: &Expr) -> Option<Kind> {
        self.scope.origins.of(value)
    }

    fn scoped(&mut self, search: impl FnOnce(&mut Self)) {
        let outer = self.scope.clone();
        search(self);
        self.scope = outer;
    }

    fn function(&mut self, attributes: &[Attribute], signature: &Signature, body: Option<&Block>) {
        if has(attributes, "cfg", "test") {
            return;
        }
        self.scoped(|this| {
            this.scope.items.push(signature.ident.to_string());
            if std::mem::take(&mut this.scope.hides_methods) || has(attributes, "doc", "hidden") {
                this.add(Kind::HiddenMethod, this.scope.items.join("::"));
            }
            for input in &signature.inputs {
                if let FnArg::Typed(it) = input {
                    this.scope.origins.bind(&Pat::Type(it.clone()), None);
                }
            }
            if let Some(body) = body {
                this.visit_block(body);
            }
        });
    }

    /// Searches a pattern that receives `value`, and binds its variables.
    fn pattern(&mut self, pattern: &Pat, value: &Expr) {
        let origin = self.origin(value);
        let parts = Pattern::read(pattern);
        if parts.has_text {
            self.decision(origin.or(parts.names_error.then_some(Kind::ErrorText)));
        }
        self.scope.origins.bind(pattern, origin);
    }

    /// Returns whether a value is visibly a text. Errors may be compared as values.
    fn is_text(&self, value: &Expr) -> bool {
        match value {
            Expr::Call(it) => it.args.iter().any(|it| self.is_text(it)),
            Expr::Macro(it) => it.mac.path.is_ident("format"),
            Expr::MethodCall(it) => it.method == "to_string" || it.method == "as_str",
            Expr::Path(it) => segments(&it.path).iter().any(|it| self.text_constants.contains(it)),
            Expr::Reference(it) => self.is_text(&it.expr),
            _ => literal(value).is_some(),
        }
    }

    /// Searches the body of a macro that cannot be parsed as a whole.
    fn tokens(&mut self, tokens: TokenStream, in_local: bool) {
        let tokens = Vec::from_iter(tokens);
        let mut is_hidden = false;
        for end in 1..=tokens.len() {
            use TokenTree::{Group, Ident, Punct};
            match &tokens[..end] {
                [.., Punct(mark), Ident(_), Ident(_)] if mark.as_char() == '\'' => {}
                [.., Ident(word), Ident(name)] | [.., Ident(word), Punct(_), Ident(name)]
                    if word == "fn" && is_hidden =>
                {
                    self.add(Kind::HiddenMethod, name.to_string());
                    is_hidden = false;
                }
                [.., Ident(word), Ident(name)] if word == "static" && in_local => {
                    self.add(Kind::ThreadLocal, name.to_string());
                }
                [.., Ident(name), Punct(mark), Group(body)] if mark.as_char() == '!' => {
                    self.tokens(body.stream(), declares_locals(name));
                }
                [.., Group(group)] => {
                    is_hidden |= group.to_string().replace(' ', "") == "[doc(hidden)]";
                    is_hidden &= group.delimiter() != Delimiter::Brace;
                    // A branch of `select!` is an ordinary block.
                    match syn::parse2(Group(group.clone()).into()) {
                        Ok(block) => self.visit_block(&block),
                        Err(_) => self.tokens(group.stream(), false),
                    }
                }
                [.., Punct(mark)] if mark.as_char() == ';' => is_hidden = false,
                _ => {}
            }
        }
    }
}

impl Visit<'_> for Search {
    fn visit_item(&mut self, item: &Item) {
        self.scoped(|this| {
            match item {
                Item::Const(it) => this.scope.items.push(it.ident.to_string()),
                Item::Fn(it) => return this.function(&it.attrs, &it.sig, Some(&it.block)),
                Item::Impl(it) => {
                    this.scope.hides_methods =
                        it.trait_.is_none() && has(&it.attrs, "doc", "hidden");
                    if let Type::Path(of_type) = &*it.self_ty
                        && let Some(name) = of_type.path.segments.last()
                    {
                        this.scope.items.push(name.ident.to_string());
                        this.scope.origins.bind_self(&name.ident);
                    }
                }
                Item::Macro(it) if has(&it.attrs, "cfg", "test") => return,
                Item::Trait(it) => {
                    this.scope.hides_methods = has(&it.attrs, "doc", "hidden");
                    this.scope.items.push(it.ident.to_string());
                }
                _ => {}
            }
            visit::visit_item(this, item);
        });
    }

    fn visit_impl_item_fn(&mut self, it: &syn::ImplItemFn) {
        self.scoped(|this| {
            this.scope.hides_methods &= matches!(it.vis, syn::Visibility::Public(_));
            this.function(&it.attrs, &it.sig, Some(&it.block));
        });
    }

    fn visit_trait_item_fn(&mut self, it: &syn::TraitItemFn) {
        self.function(&it.attrs, &it.sig, it.default.as_ref());
    }

    fn visit_block(&mut self, it: &Block) {
        self.scoped(|this| visit::visit_block(this, it));
    }

    fn visit_expr_if(&mut self, it: &syn::ExprIf) {
        self.scoped(|this| visit::visit_expr_if(this, it));
    }

    fn visit_local(&mut self, it: &syn::Local) {
        visit::visit_local(self, it);
        if let Some(value) = &it.init {
            self.pattern(&it.pat, &value.expr);
        }
    }

    fn visit_expr_let(&mut self, it: &syn::ExprLet) {
        self.visit_expr(&it.expr);
        self.pattern(&it.pat, &it.expr);
    }

    fn visit_expr_match(&mut self, it: &syn::ExprMatch) {
        self.visit_expr(&it.expr);
        for arm in &it.arms {
            let pattern = match &arm.pat {
                Pat::Guard(guarded) => &guarded.pat,
                pattern => pattern,
            };
            self.scoped(|this| {
                this.pattern(pattern, &it.expr);
                this.visit_arm(arm);
            });
        }
    }

    fn visit_expr_binary(&mut self, it: &syn::ExprBinary) {
        if matches!(it.op, BinOp::Eq(_) | BinOp::Ne(_)) && !is_log_target(&it.left) {
            let origin = self.origin(&it.left).or(self.origin(&it.right));
            let is_text = self.is_text(&it.left) || self.is_text(&it.right);
            self.decision(origin.filter(|kind| is_text || *kind == Kind::TypeName));
        }
        visit::visit_expr_binary(self, it);
    }

    fn visit_expr_path(&mut self, it: &syn::ExprPath) {
        if let [.., module, _] = &segments(&it.path)[..]
            && module == "guess"
        {
            self.decision(Some(Kind::TypeName));
        }
    }

    fn visit_expr_method_call(&mut self, it: &syn::ExprMethodCall) {
        let method = it.method.to_string();
        let receiver = self.origin(&it.receiver);
        if let Some(wanted) = it.args.first()
            && SEARCHES.contains(&method.as_str())
            && !matches!(wanted, Expr::Closure(_))
            && !is_log_target(&it.receiver)
        {
            let origin = self.origin(wanted);
            let is_text = method != "contains" || self.is_text(wanted);
            self.decision(receiver.or(origin.filter(|kind| is_text || *kind == Kind::TypeName)));
        }
        self.visit_expr(&it.receiver);
        let gives_error = ["inspect_err", "is_err_and", "map_err"].contains(&method.as_str());
        let given = if gives_error { Some(Kind::ErrorText) } else { receiver };
        for argument in &it.args {
            self.scoped(|this| {
                if let Expr::Closure(closure) = argument {
                    for input in &closure.inputs {
                        this.scope.origins.bind(input, given);
                    }
                }
                this.visit_expr(argument);
            });
        }
    }

    fn visit_macro(&mut self, it: &syn::Macro) {
        let name = &it.path.segments.last().expect("a macro has a name").ident;
        if name == "matches"
            && let Ok((value, pattern, guard)) = it.parse_body_with(parts_of_matches)
        {
            self.visit_expr(&value);
            self.scoped(|this| {
                this.pattern(&pattern, &value);
                if let Some(guard) = &guard {
                    this.visit_expr(guard);
                }
            });
        } else if let Some(arguments) = arguments(it) {
            for argument in &arguments {
                self.visit_expr(argument);
            }
        } else {
            self.tokens(it.tokens.clone(), declares_locals(name));
        }
    }
}

/// Returns whether a value is the target of a log event, which only looks like the path of a type.
fn is_log_target(value: &Expr) -> bool {
    matches!(value, Expr::MethodCall(it) if it.method == "target")
}

fn declares_locals(name: &syn::Ident) -> bool {
    ["thread_local", "task_local"].iter().any(|end| name.to_string().ends_with(end))
}

/// Parses the value, the pattern and the guard of `matches!`.
fn parts_of_matches(input: ParseStream) -> syn::Result<(Expr, Pat, Option<Expr>)> {
    let value = input.parse()?;
    input.parse::<Token![,]>()?;
    let pattern = Pat::parse_multi_with_leading_vert(input)?;
    let guard = input.parse::<Option<Token![if]>>()?.map(|_| input.parse()).transpose()?;
    input.parse::<Option<Token![,]>>()?;
    Ok((value, pattern, guard))
}
