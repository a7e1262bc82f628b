//! Variants that were added to a message after its first release.

use syn::{DataEnum, Error, LitStr, Result, Variant};

/// Returns the variants without `#[message(since = "..")]`. They must come first, because variants
/// are encoded by their number.
pub(crate) fn original_variants(data: &DataEnum) -> Result<Vec<&Variant>> {
    let mut original = Vec::new();
    for (number, variant) in data.variants.iter().enumerate() {
        if is_added(variant)? {
            continue;
        }
        if number > original.len() {
            return Err(Error::new_spanned(
                &variant.ident,
                "this variant follows one with `since`, so older nodes know it by another number: \
                 move the new variants to the end",
            ));
        }
        original.push(variant);
    }
    Ok(original)
}

fn is_added(variant: &Variant) -> Result<bool> {
    let mut is_added = false;
    for attribute in variant.attrs.iter().filter(|attribute| attribute.path().is_ident("message")) {
        attribute.parse_nested_meta(|meta| {
            if !meta.path.is_ident("since") {
                return Err(meta.error("expected `since = \"...\"`"));
            }
            meta.value()?.parse::<LitStr>()?;
            is_added = true;
            Ok(())
        })?;
    }
    Ok(is_added)
}

#[cfg(test)]
mod tests {
    use crate::fingerprint;

    fn of(variants: &str) -> syn::Result<u32> {
        fingerprint("M", &syn::parse_str(&format!("enum M {{ {variants} }}"))?)
    }

    #[test]
    fn only_a_variant_with_since_leaves_the_fingerprint_unchanged() {
        let original = of("A, B(u8)").unwrap();
        assert_eq!(of(r#"A, B(u8), #[message(since = "2")] C"#).unwrap(), original);
        assert_ne!(of("A, B(u8), C").unwrap(), original);
    }

    #[test]
    fn a_new_variant_in_front_of_an_old_one_is_refused() {
        let why = of(r#"A, #[message(since = "2")] C, B(u8)"#).unwrap_err();
        assert!(why.to_string().contains("move the new variants to the end"), "{why}");
    }
}
