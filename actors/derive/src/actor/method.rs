//! A method that is a message.

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{
    Attribute, Error, Expr, FnArg, Ident, Lit, Meta, Pat, PatType, ReturnType, Signature, Type,
    Visibility, parse_quote_spanned,
};

use super::block::Block;
use super::marks::Marks;
use super::options;
use super::spans::at;
use super::{spelling, streams};

pub(super) struct Method {
    pub(super) ident: Ident,
    pub(super) visibility: Visibility,
    /// The name for other nodes, services and models.
    pub(super) name: String,
    pub(super) marks: Marks,
    pub(super) docs: TokenStream,
    pub(super) deprecation: Vec<Attribute>,
    pub(super) is_async: bool,
    pub(super) is_mutable: bool,
    /// True if the method takes its context by `&mut`.
    pub(super) changes_context: bool,
    pub(super) parameters: Vec<Parameter>,
    /// The type of the answer: the return type, or that in the reply.
    pub(super) answer: Type,
    /// The declared return type, with a feed in place of an `impl Stream`.
    pub(super) output: Type,
    /// The number of types around that stream, if there is one.
    pub(super) stream_depth: Option<usize>,
    /// True if the answer has the name of a `Result`.
    pub(super) is_fallible: bool,
    /// The function from the returned value to the answer, if their types may differ.
    pub(super) conversion: Option<TokenStream>,
}

pub(super) enum Parameter {
    Argument(Box<Argument>),
    Context(Span),
    Reply(Span),
}

pub(super) struct Argument {
    pub(super) ident: Ident,
    pub(super) name: String,
    pub(super) of: Type,
    pub(super) has_default: bool,
    pub(super) docs: TokenStream,
    pub(super) serde: Vec<Attribute>,
    pub(super) schemars: Vec<Attribute>,
}

impl Method {
    /// Reads a method. `subject` is the type that `Self` stands for, unless the method is in a trait.
    pub(super) fn read(
        (attributes, visibility, signature): (&[Attribute], &Visibility, &Signature),
        marks: Marks,
        subject: Option<&Type>,
    ) -> syn::Result<Self> {
        if let syn::Safety::Unsafe(keyword) = &signature.safety {
            return Err(Error::new_spanned(keyword, "a message cannot be `unsafe`: remove `pub`"));
        }
        if !signature.generics.params.is_empty() {
            let text = "a message cannot be generic: name the types, or make the actor generic";
            return Err(Error::new_spanned(&signature.generics, text));
        }
        let mut output = match &signature.output {
            ReturnType::Default => parse_quote_spanned!(signature.ident.span()=> ()),
            ReturnType::Type(_, output) => spelling::without_self(output, subject)?,
        };
        let stream_depth = streams::replace(&mut output)?;
        spelling::check_owned(&output, "an answer")?;
        let (mut parameters, mut reply) = (Vec::new(), None);
        let mut changes_context = false;
        for (input, attributes) in typed(signature).zip(&marks.parameters) {
            parameters.push(if spelling::context(&input.ty)?.is_some() {
                changes_context |=
                    spelling::reference(&input.ty).is_some_and(|it| it.mutability.is_some());
                Parameter::Context(input.ty.span())
            } else if let Some(answer) = spelling::inside(&input.ty, "Reply") {
                if reply.replace(spelling::without_self(answer, subject)?).is_some() {
                    return Err(Error::new_spanned(input, "a method has at most one `Reply`"));
                }
                Parameter::Reply(input.ty.span())
            } else {
                let argument = Argument::read(input, attributes, (parameters.len(), subject))?;
                Parameter::Argument(Box::new(argument))
            });
        }
        let is_unit = matches!(&output, Type::Tuple(it) if it.elems.is_empty());
        if reply.is_some() && !is_unit && !spelling::is_result(&output) {
            let text =
                "this method answers through its `Reply`: return nothing, or a `Result<(), E>`";
            return Err(Error::new_spanned(output, text));
        }
        Ok(Self {
            ident: signature.ident.clone(),
            visibility: visibility.clone(),
            name: name(marks.name.as_ref())?.unwrap_or_else(|| signature.ident.unraw().to_string()),
            marks,
            docs: docs(attributes),
            deprecation: named(attributes, "deprecated"),
            is_async: signature.asyncness.is_some(),
            is_mutable: spelling::self_is_mutable(signature) == Some(true),
            changes_context,
            parameters,
            is_fallible: spelling::is_result(reply.as_ref().unwrap_or(&output)),
            conversion: None,
            stream_depth,
            answer: reply.unwrap_or_else(|| output.clone()),
            output,
        })
    }

    pub(super) fn arguments(&self) -> impl Iterator<Item = &Argument> {
        self.parameters.iter().filter_map(|parameter| match parameter {
            Parameter::Argument(argument) => Some(&**argument),
            _ => None,
        })
    }

    pub(super) fn takes_reply(&self) -> bool {
        self.parameters.iter().any(|parameter| matches!(parameter, Parameter::Reply(_)))
    }

    /// Returns whether the method only computes its answer from the state and its arguments.
    pub(super) fn is_pure_read(&self) -> bool {
        !self.is_mutable && !self.is_async && self.arguments().count() == self.parameters.len()
    }

    pub(super) fn is_local(&self) -> bool {
        self.marks.local.is_some()
    }

    /// Returns the name in the style of a type: `PayOut` for `pay_out`.
    pub(super) fn variant(&self) -> Ident {
        let name = self.ident.unraw().to_string();
        let capital = |word: &str| {
            let mut letters = word.chars();
            letters
                .next()
                .into_iter()
                .flat_map(char::to_uppercase)
                .chain(letters)
                .collect::<String>()
        };
        let name: String = name.split('_').map(capital).collect();
        let is_valid = name.starts_with(char::is_alphabetic) && name != "Self";
        format_ident!("{}{name}", if is_valid { "" } else { "_" }, span = self.ident.span())
    }

    /// Returns the kind of the answer, as a type.
    pub(super) fn returns(&self) -> TokenStream {
        let answer = &self.answer;
        match self.is_fallible {
            true => quote!(::umbel::methods::Fallible<#answer>),
            false => quote!(::umbel::methods::Value<#answer>),
        }
    }

    /// Returns a call of the method on `actor`, in a scope with `arguments`, `responder` and `context`.
    pub(super) fn call(
        &self,
        block: &Block,
        owner: &TokenStream,
        actor: &TokenStream,
    ) -> TokenStream {
        let values = self.parameters.iter().map(|parameter| match parameter {
            Parameter::Argument(argument) => {
                let field = &argument.ident;
                at(field.span(), quote!(arguments.#field))
            }
            Parameter::Context(span) => at(*span, quote!(context)),
            Parameter::Reply(span) => at(*span, quote!(responder.into_reply())),
        });
        let ident = &self.ident;
        let (span, function) = (ident.span(), at(ident.span(), quote!(#owner::#ident)));
        let actor = at(span, actor);
        let call = quote_spanned!(span=> #function(#actor, #(#values),*));
        let call = awaited(self.is_async, span, call);
        let call = match self.stream_depth {
            Some(depth) => streams::convert(&call, depth, span),
            None => call,
        };
        let call = match &self.conversion {
            Some(convert) => quote_spanned!(span=> #convert(#call)),
            None => call,
        };
        let (subject, Self { is_mutable, is_async, .. }) = (&block.subject, self);
        let index = block.methods.iter().position(|it| std::ptr::eq(it, self));
        let fields = self.arguments().map(|it| &it.ident);
        let before = at(
            span,
            quote! {
                ::umbel::__private::report!(call #subject, #index, #is_mutable, #is_async #(, arguments.#fields)*);
            },
        );
        let after = (!self.takes_reply())
            .then(|| at(span, quote!(::umbel::__private::report!(answer answer);)));
        let answer = at(span, quote!(answer));
        quote_spanned!(span=> { #before let #answer = #call; #after #answer })
    }
}

/// Returns code that finds the error in a variable `answer` of any type, as an `Option<ErrorReport>`.
pub(super) fn error_in_answer() -> TokenStream {
    quote! {{
        use ::umbel::__private::Inspect as _;
        (&&&&&&&::umbel::__private::Answered(&answer)).umbel_error()
    }}
}

/// Returns the value of a call. If its future is not `Send`, the compiler reports that at `span`.
pub(super) fn awaited(is_async: bool, span: Span, call: TokenStream) -> TokenStream {
    match is_async {
        true => quote_spanned!(span=> ::umbel::__private::sendable(#call).await),
        false => call,
    }
}

impl Argument {
    fn read(
        input: &PatType,
        attributes: &[Attribute],
        (position, subject): (usize, Option<&Type>),
    ) -> syn::Result<Self> {
        spelling::check_owned(&input.ty, "an argument")?;
        let (ident, own_name) = match &*input.pat {
            // An underscore only says that this version does not read the argument.
            Pat::Ident(it) => {
                let name = it.ident.unraw().to_string();
                (it.ident.clone(), name.strip_prefix('_').unwrap_or(&name).to_owned())
            }
            pattern => {
                let ident = format_ident!("argument_{position}", span = pattern.span());
                (ident.clone(), ident.to_string())
            }
        };
        let default = named(attributes, "default").pop();
        if let Some(default) = default.as_ref().filter(|it| !matches!(it.meta, Meta::Path(_))) {
            return Err(Error::new_spanned(
                default,
                "write `#[default]`: the value is `Default::default()`",
            ));
        }
        Ok(Self {
            ident,
            name: name(named(attributes, "name").last())?.unwrap_or(own_name),
            of: spelling::without_self(&input.ty, subject)?,
            has_default: default.is_some(),
            docs: docs(attributes),
            serde: named(attributes, "serde"),
            schemars: named(attributes, "schemars"),
        })
    }
}

/// Returns the parameters after `self`.
pub(super) fn typed(signature: &Signature) -> impl Iterator<Item = &PatType> {
    signature.inputs.iter().filter_map(|input| match input {
        FnArg::Receiver(_) => None,
        FnArg::Typed(it) => Some(it),
    })
}

fn named(attributes: &[Attribute], name: &str) -> Vec<Attribute> {
    attributes.iter().filter(|it| it.path().is_ident(name)).cloned().collect()
}

/// Returns the documentation for a generated item. It is never missing, and its examples run only once.
fn docs(attributes: &[Attribute]) -> TokenStream {
    let docs = named(attributes, "doc").into_iter().map(|it| it.meta);
    quote!(#[doc = ""] #[cfg_attr(not(doctest), #(#docs),*)])
}

/// Returns the text of `#[name = ".."]`.
fn name(attribute: Option<&Attribute>) -> syn::Result<Option<String>> {
    let Some(attribute) = attribute else { return Ok(None) };
    match &attribute.meta {
        Meta::NameValue(syn::MetaNameValue {
            value: Expr::Lit(syn::ExprLit { lit: Lit::Str(name), .. }),
            ..
        }) => Ok(Some(options::name(name.clone())?.value())),
        _ => Err(Error::new_spanned(attribute, "write `#[name = \"the_former_name\"]`")),
    }
}
