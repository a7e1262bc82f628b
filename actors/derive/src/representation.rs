//! Checks of the serde attributes on remote messages.

use syn::punctuated::Punctuated;
use syn::{Attribute, Data, DeriveInput, Error, Fields, Meta, Result, Token, Variant};

/// Rejects serde attributes that could make a message decode as a different one. The format writes
/// fields in order and variants by number. All problems are reported together.
///
/// The types of the fields are not visible to a derive macro. They are checked when a message is
/// encoded or decoded, with one exception: if such a type has a skipped variant in front of others,
/// serde does not reveal it, and the variants are confused.
pub(crate) fn check(input: &DeriveInput) -> Result<()> {
    let container = SerdeAttributes::of(&input.attrs);
    // In this case another type is encoded and decoded.
    if container.find("into").is_some()
        && (container.find("from").is_some() || container.find("try_from").is_some())
    {
        return Ok(());
    }
    let mut faults = Faults::default();
    match &input.data {
        Data::Struct(data) => fields(&data.fields, &mut faults),
        Data::Enum(data) => {
            for variant in &data.variants {
                fields(&variant.fields, &mut faults);
            }
            skipped_variants(data.variants.iter(), &mut faults);
        }
        Data::Union(_) => {}
    }
    faults.into_result()
}

fn fields(fields: &Fields, faults: &mut Faults) {
    for field in fields {
        let attributes = SerdeAttributes::of(&field.attrs);
        let skip = attributes.find("skip");
        let (written, read) =
            (attributes.find("skip_serializing"), attributes.find("skip_deserializing"));
        if skip.is_some() || (written.is_some() && read.is_some()) {
            continue;
        }
        faults.refuse(
            attributes.find("skip_serializing_if").filter(|_| field.ident.is_none()),
            "`skip_serializing_if` cannot cross nodes on a field without a name: the other side would \
             read the next field instead; name the field, or leave the attribute out",
        );
        faults.refuse(
            written.or(read),
            "a field that is skipped on one side only cannot cross nodes: the other side would \
             read the next field instead; write `skip`, or leave it out",
        );
    }
}

/// Rejects skipped variants in front of others. When serde writes a variant, it counts all
/// variants, but when it reads one, it counts only those that are not skipped. The variants after a
/// skipped one would be confused.
fn skipped_variants<'a>(
    variants: impl DoubleEndedIterator<Item = &'a Variant>,
    faults: &mut Faults,
) {
    let mut last = true;
    for variant in variants.rev() {
        let attributes = SerdeAttributes::of(&variant.attrs);
        let skipped = attributes.find("skip").or_else(|| attributes.find("skip_deserializing"));
        if !last {
            faults.refuse(
                skipped,
                "a skipped variant cannot precede others in a message that crosses nodes: the other side \
                 would confuse them; put it last, or leave `skip` out",
            );
        }
        last &= skipped.is_some();
    }
}

/// The arguments of `#[serde(..)]`.
struct SerdeAttributes(Vec<Meta>);

impl SerdeAttributes {
    fn of(attributes: &[Attribute]) -> Self {
        let serde = attributes.iter().filter(|attribute| attribute.path().is_ident("serde"));
        let parsed = serde.filter_map(|attribute| {
            let parser = Punctuated::<Meta, Token![,]>::parse_terminated;
            // Ignore invalid attributes here. serde reports them itself.
            attribute.parse_args_with(parser).ok()
        });
        Self(parsed.flatten().collect())
    }

    fn find(&self, name: &str) -> Option<&Meta> {
        self.0.iter().find(|meta| meta.path().is_ident(name))
    }
}

/// All problems found so far.
#[derive(Default)]
struct Faults(Option<Error>);

impl Faults {
    fn refuse(&mut self, found: Option<&Meta>, why: &str) {
        let Some(meta) = found else { return };
        let error = Error::new_spanned(meta, why);
        match &mut self.0 {
            Some(faults) => faults.combine(error),
            None => self.0 = Some(error),
        }
    }

    fn into_result(self) -> Result<()> {
        self.0.map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use syn::parse_quote;

    use super::*;

    fn faults(input: DeriveInput) -> Vec<String> {
        let faults = check(&input).err().into_iter().flatten();
        faults.map(|fault| fault.to_string()).collect()
    }

    #[test]
    fn unsupported_serde_attributes_are_refused_by_name() {
        for (input, named) in [
            (
                parse_quote!(
                    struct M(#[serde(skip_serializing_if = "Option::is_none")] Option<u8>, u8);
                ),
                "`skip_serializing_if`",
            ),
            (
                parse_quote!(
                    struct M {
                        #[serde(skip_serializing)]
                        a: u8,
                        b: u8,
                    }
                ),
                "one side only",
            ),
            (
                parse_quote!(
                    enum M {
                        A(#[serde(skip_deserializing)] u8, u8),
                    }
                ),
                "one side only",
            ),
            (
                parse_quote!(
                    enum M {
                        #[serde(skip)]
                        A,
                        B,
                    }
                ),
                "put it last",
            ),
            (
                parse_quote!(
                    enum M {
                        #[serde(skip_deserializing)]
                        A,
                        B,
                        #[serde(skip)]
                        C,
                    }
                ),
                "put it last",
            ),
        ] {
            let found = faults(input);
            assert!(found.len() == 1 && found[0].contains(named), "{named}: {found:?}");
        }
    }

    #[test]
    fn all_problems_are_reported_together() {
        let found = faults(parse_quote! {
            enum M { A { #[serde(skip_serializing)] a: Other }, #[serde(skip)] B, C }
        });
        assert_eq!(found.len(), 2, "{found:?}");
    }

    #[test]
    fn harmless_serde_attributes_are_accepted() {
        for input in [
            parse_quote!(
                #[serde(rename_all = "snake_case", deny_unknown_fields)]
                struct M {
                    a: u8,
                }
            ),
            parse_quote!(
                #[serde(crate = "serde", bound(serialize = ""))]
                struct M {
                    a: u8,
                }
            ),
            parse_quote!(
                #[serde(transparent)]
                struct M {
                    #[serde(with = "hex")]
                    a: Vec<u8>,
                }
            ),
            parse_quote!(
                struct M {
                    #[serde(skip)]
                    a: u8,
                    #[serde(default, alias = "c")]
                    b: u8,
                }
            ),
            parse_quote!(
                struct M {
                    #[serde(skip_serializing, skip_deserializing)]
                    a: u8,
                }
            ),
            parse_quote!(
                enum M {
                    A,
                    #[serde(rename = "b")]
                    B,
                    #[serde(skip_serializing)]
                    C,
                    D,
                }
            ),
            parse_quote!(
                enum M {
                    A,
                    #[serde(skip)]
                    B,
                    #[serde(skip)]
                    C,
                }
            ),
            parse_quote!(
                #[serde(from = "Other", into = "Other")]
                enum M {
                    #[serde(skip)]
                    A,
                    B,
                }
            ),
        ] {
            assert_eq!(faults(input), Vec::<String>::new());
        }
    }
}
