//! The attributes of this macro on a method and on its parameters.

use syn::{Attribute, FnArg, Meta, Signature};

use super::Mistakes;

const FLAGS: [&str; 2] = ["local", "idempotent"];
const OF_PARAMETERS: [&str; 5] = ["default", "name", "doc", "serde", "schemars"];

/// All that the compiler accepts on a parameter.
const OF_THE_COMPILER: [&str; 5] = ["allow", "expect", "warn", "deny", "forbid"];

pub(super) struct Marks {
    pub(super) local: Option<Attribute>,
    pub(super) idempotent: Option<Attribute>,
    pub(super) name: Option<Attribute>,
    /// The attributes of each parameter.
    pub(super) parameters: Vec<Vec<Attribute>>,
}

impl Marks {
    /// Removes the attributes that the compiler does not know, or does not allow on a parameter.
    pub(super) fn take(
        attributes: &mut Vec<Attribute>,
        signature: &mut Signature,
        mistakes: &mut Mistakes,
    ) -> Self {
        let [local, idempotent] = FLAGS.map(|flag| {
            let mark = take(attributes, |name| resembles(name, flag)).pop()?;
            if !matches!(&mark.meta, Meta::Path(it) if it.is_ident(flag)) {
                mistakes.add(
                    &mark,
                    format!("write `#[{flag}]`, or the whole path of another attribute"),
                );
            }
            Some(mark)
        });
        let name = take(attributes, |name| name == "name").pop();
        // Another macro on the method may read attributes of its own on the parameters.
        let is_alone =
            attributes.iter().all(|it| is_one_of(it, &OF_THE_COMPILER) || is_one_of(it, &["doc"]));
        let mut parameters = Vec::new();
        for input in &mut signature.inputs {
            let FnArg::Typed(input) = input else { continue };
            parameters.push(take(&mut input.attrs, |name| OF_PARAMETERS.contains(&name)));
            for it in take(&mut input.attrs, |name| is_alone && !OF_THE_COMPILER.contains(&name)) {
                mistakes.add(it, "expected `#[default]`, `#[name = \"..\"]`, `#[serde(..)]` or `#[schemars(..)]`");
            }
        }
        Self { local, idempotent, name, parameters }
    }

    /// Returns one of the attributes that mean something only on a message.
    pub(super) fn any(&self) -> Option<&Attribute> {
        let on_method = self.local.iter().chain(&self.idempotent).chain(&self.name);
        on_method
            .chain(self.parameters.iter().flatten().filter(|it| !it.path().is_ident("doc")))
            .next()
    }
}

fn is_one_of(attribute: &Attribute, names: &[&str]) -> bool {
    names.iter().any(|name| attribute.path().is_ident(name))
}

fn take(attributes: &mut Vec<Attribute>, is_ours: impl Fn(&str) -> bool) -> Vec<Attribute> {
    let is_ours =
        |it: &mut Attribute| it.path().get_ident().is_some_and(|it| is_ours(&it.to_string()));
    attributes.extract_if(.., is_ours).collect()
}

/// Returns whether two names are equal if each may lose one letter.
fn resembles(name: &str, flag: &str) -> bool {
    let shortened = |word: &str| -> Vec<String> {
        let without = |lost| word.char_indices().filter(|it| it.0 != lost).map(|it| it.1).collect();
        (0..=word.len()).map(without).collect()
    };
    let flags = shortened(flag);
    shortened(name).iter().any(|it| flags.contains(it))
}
