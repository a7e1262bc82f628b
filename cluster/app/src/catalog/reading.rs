//! The decision whether a new type reads each JSON value of an old one as it was meant.

use std::collections::BTreeSet;
use std::ptr;

use umbel_actors::shapes::shape::{Member, NULL, OPAQUE, Shape, Type};

/// Maximum number of characters of a type in a description.
const SHOWN_MAX: usize = 80;

/// The sort of a value. Each treats unknown and missing fields in its own way.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    State,
    Message,
    Event,
    /// A stored event as its subscriber reads it. The publisher may write fields that the old type lacks.
    Delivery,
}

/// A place at which the new type does not read all old values.
pub(super) struct Problem {
    /// False if it depends on facts that the types do not show.
    pub(super) is_certain: bool,
    pub(super) text: String,
    /// The names of the outermost variant, which for a message is its method. Empty if the type is no enum.
    pub(super) variant: Vec<String>,
    /// True if it matters even without a stored message of that method.
    pub(super) is_about_new_calls: bool,
}

struct Reading<'a> {
    role: Role,
    old: &'a Type,
    new: &'a Type,
    /// The pairs of shapes that were compared. A definition can contain itself.
    seen: BTreeSet<(*const Shape, *const Shape)>,
    path: Vec<String>,
    variant: Vec<String>,
    problems: Vec<Problem>,
}

/// Returns the places at which `new` fails to read a value of `old`, or misreads it.
pub(super) fn problems(role: Role, old: &Type, new: &Type) -> Vec<Problem> {
    let mut reading = Reading {
        role,
        old,
        new,
        seen: BTreeSet::new(),
        path: Vec::new(),
        variant: Vec::new(),
        problems: Vec::new(),
    };
    reading.compare(&old.shape, &new.shape);
    reading.problems
}

/// Returns whether `old` has named fields or variants, and `new` has them all.
pub(super) fn has_all_names(old: &Type, new: &Type) -> bool {
    match (old.resolve(&old.shape), new.resolve(&new.shape)) {
        (Shape::Fields(old), Shape::Fields(new)) | (Shape::Variants(old), Shape::Variants(new)) => {
            !old.is_empty() && old.iter().all(|it| find(new, it).is_some())
        }
        _ => false,
    }
}

impl Reading<'_> {
    fn compare(&mut self, old: &Shape, new: &Shape) {
        use Shape::{Builtin, Fields, Named, Variants};

        let old = self.old.resolve(old);
        let new = self.new.resolve(new);
        if !self.seen.insert((ptr::from_ref(old), ptr::from_ref(new))) {
            return;
        }
        let change = format!("was `{}`, and is `{}`", shown(old), shown(new));
        let are_all =
            |members: &[Member], word| members.iter().all(|it| it.shape == Shape::plain(word));
        match (old, new) {
            (Builtin("option", old), Builtin("option", new)) => {
                self.compare(content(old), content(new))
            }
            (Builtin(NULL, _), Builtin("option", _)) => {}
            (_, Builtin("option", new)) => self.compare(old, content(new)),
            (Builtin("list", old), Builtin("list", new)) => {
                self.element(content(old), content(new))
            }
            (Builtin("map", old), Builtin("map", new)) => self.map(old, new),
            (Builtin(OPAQUE, _), Builtin(OPAQUE, _)) | (Named(_), Named(_)) => {}
            (Builtin(OPAQUE, _), _) | (_, Builtin(OPAQUE, _)) => self.note(false, change),
            (Builtin("bytes", _), Builtin("list", new)) if self.holds_bytes(content(new)) => {}
            (Builtin(old, _), Builtin(new, _)) if is_widening(old, new) => {}
            (Fields(old), Builtin("list", new)) if is_tuple(old) => {
                for old in old {
                    self.element(&old.shape, content(new));
                }
            }
            (Fields(old), Builtin("bytes", _)) if is_tuple(old) && are_all(old, "u8") => {}
            // With `panic = "abort"`, an array shows only its first element.
            (Fields(old), Builtin("bytes", _))
                if is_tuple(old) && are_all(&old[..1], "u8") && are_all(&old[1..], OPAQUE) =>
            {
                self.note(false, change);
            }
            // JSON reads a list into a struct by position.
            (Fields(old), Fields(new)) if is_tuple(old) && old.len() == new.len() => {
                for (index, (old, new)) in old.iter().zip(new).enumerate() {
                    self.within(index.to_string(), |it| it.compare(&old.shape, &new.shape));
                }
            }
            (Fields(old), Fields(new)) if !is_tuple(old) && !is_tuple(new) => self.fields(old, new),
            (Variants(old), Variants(new)) => self.variants(old, new),
            (Variants(old), Builtin("string", _)) if are_all(old, NULL) => {}
            // The texts may all be names of variants.
            (Builtin("string", _), Variants(_)) => self.note(false, change),
            // Under `flatten`, a struct shows itself as a map.
            (Fields(all), Builtin("map", _)) | (Builtin("map", _), Fields(all))
                if !is_tuple(all) =>
            {
                self.note(false, change);
            }
            _ => self.note(true, change),
        }
    }

    fn holds_bytes(&self, element: &Shape) -> bool {
        matches!(self.new.resolve(element), Shape::Builtin(word, _) if is_widening("u8", word))
    }

    fn map(&mut self, old: &[Shape], new: &[Shape]) {
        let ([old_key, old], [new_key, new]) = (old, new) else { return };
        // JSON has each key as a text.
        if *self.new.resolve(new_key) != Shape::plain("string") {
            self.within("key".to_owned(), |it| it.compare(old_key, new_key));
        }
        self.element(old, new);
    }

    fn element(&mut self, old: &Shape, new: &Shape) {
        self.within("*".to_owned(), |it| it.compare(old, new));
    }

    fn fields(&mut self, old: &[Member], new: &[Member]) {
        let mut added: Vec<_> = new.iter().filter(|it| find(old, it).is_none()).collect();
        let is_outermost = self.path.is_empty();
        for field in old {
            self.within(field.names.join("|"), |it| match find(new, field) {
                Some(new) => it.member(field, new),
                None => match it.successor(field, &mut added) {
                    // A subscriber that misses a required field fails loudly, and the publisher may well write it.
                    Some(new) => it.renamed(
                        it.role != Role::Delivery || new.is_required != Some(true),
                        field,
                        new,
                    ),
                    None => it.removed_field(is_outermost),
                },
            });
        }
        // An argument with `#[default]` is not written while it has that value, but a field inside an argument is.
        if self.role == Role::Message && self.path.len() > 1 {
            for field in added.iter().filter(|it| it.is_required != Some(true)) {
                self.within(field.names.join("|"), Self::changed_calls);
            }
        }
        for field in added.into_iter().filter(|it| it.is_required != Some(false)) {
            let advice = if self.role == Role::Message && self.path.len() == 1 {
                "#[default]"
            } else {
                "#[serde(default)]"
            };
            self.within(field.names.join("|"), |it| match field.is_required {
                Some(_) => {
                    it.note(it.role != Role::Delivery, format!("is new, and has no `{advice}`"))
                }
                None => it.note(false, format!("is new; make sure that it has `{advice}`")),
            });
        }
    }

    fn changed_calls(&mut self) {
        let what = "is new; make sure that it has `skip_serializing_if`, or a call that is repeated across this release \
                    counts as another call, and gives its messages other ids";
        self.note(false, what.to_owned());
        if let Some(problem) = self.problems.last_mut() {
            problem.is_about_new_calls = true;
        }
    }

    fn removed_field(&mut self, is_outermost: bool) {
        match self.role {
            Role::State if is_outermost => {
                self.note(false, "was removed, but stays in the stored states".to_owned());
            }
            Role::State | Role::Message => self.note(true, "was removed".to_owned()),
            Role::Event | Role::Delivery => {}
        }
    }

    fn variants(&mut self, old: &[Member], new: &[Member]) {
        let mut added: Vec<_> = new.iter().filter(|it| find(old, it).is_none()).collect();
        for variant in old {
            if self.path.is_empty() {
                // Each method is judged by its own stored calls, also if it shares a type with another one.
                self.seen.clear();
                self.variant.clone_from(&variant.names);
            }
            self.within(variant.names.join("|"), |it| match find(new, variant) {
                Some(new) => it.member(variant, new),
                None => match it.successor(variant, &mut added) {
                    Some(new) => it.renamed(true, variant, new),
                    None => it.note(true, "was removed".to_owned()),
                },
            });
        }
    }

    fn member(&mut self, old: &Member, new: &Member) {
        for name in old.names.iter().filter(|it| !new.names.contains(it)) {
            let what = format!("has lost the name `{name}`, which stored data may still have");
            self.note(self.role != Role::Delivery, what);
        }
        if (old.is_required, new.is_required) == (Some(false), Some(true)) {
            self.note(false, "has lost its default".to_owned());
        }
        self.compare(&old.shape, &new.shape);
    }

    /// Takes the first added member that would read the values of a removed one.
    fn successor<'m>(&self, old: &Member, added: &mut Vec<&'m Member>) -> Option<&'m Member> {
        let index = added.iter().position(|new| {
            let (seen, path) = (self.seen.clone(), self.path.clone());
            let mut trial =
                Reading { seen, path, variant: Vec::new(), problems: Vec::new(), ..*self };
            trial.compare(&old.shape, &new.shape);
            trial.problems.iter().all(|it| !it.is_certain)
        })?;
        Some(added.remove(index))
    }

    fn renamed(&mut self, is_certain: bool, old: &Member, new: &Member) {
        let new = new.names.join("|");
        let aliases: Vec<_> = old.names.iter().map(|it| format!("alias = {it:?}")).collect();
        let old = old.names.join("|");
        // The outermost names of a message are those of methods and their arguments.
        let keep = match self.role {
            _ if aliases.len() > 1 => format!("#[serde({})]", aliases.join(", ")),
            Role::Message if self.path.len() <= 2 => format!("#[name = \"{old}\"]"),
            _ => format!("#[serde(rename = \"{old}\")]"),
        };
        self.note(is_certain, format!("is now named `{new}`, without `{keep}`"));
    }

    fn within(&mut self, name: String, look: impl FnOnce(&mut Self)) {
        self.path.push(name);
        look(self);
        self.path.pop();
    }

    fn note(&mut self, is_certain: bool, what: String) {
        let root = match self.role {
            Role::State => "state",
            Role::Message => "message",
            Role::Event | Role::Delivery => "event",
        };
        let path: String = self.path.iter().map(|it| format!(".{it}")).collect();
        let text = format!("`{root}{path}` {what}");
        let variant = self.variant.clone();
        self.problems.push(Problem { is_certain, text, variant, is_about_new_calls: false });
    }
}

fn find<'m>(all: &'m [Member], wanted: &Member) -> Option<&'m Member> {
    all.iter().find(|it| it.shares_a_name(wanted))
}

/// Returns the only parameter of an option or a list.
fn content(parameters: &[Shape]) -> &Shape {
    const UNKNOWN: &Shape = &Shape::plain(OPAQUE);
    parameters.first().unwrap_or(UNKNOWN)
}

fn is_tuple(fields: &[Member]) -> bool {
    fields.first().is_some_and(|it| it.names.is_empty())
}

fn shown(shape: &Shape) -> String {
    shape.to_string().chars().take(SHOWN_MAX).collect()
}

/// Returns whether the plain type `new` holds each value of `old` exactly.
fn is_widening(old: &str, new: &str) -> bool {
    match (digits(old), digits(new)) {
        (Some((old_sign, old)), Some((new_sign, new))) => old_sign <= new_sign && old <= new,
        _ => old == new || (old, new) == ("char", "string"),
    }
}

/// The numbers that a type has, from the fewest to the most.
#[derive(PartialEq, PartialOrd)]
enum Numbers {
    Unsigned,
    Signed,
    Fractions,
}

/// Returns the numbers of a numeric type, and how many binary digits it holds exactly.
fn digits(word: &str) -> Option<(Numbers, u32)> {
    let (letter, bits) = word.split_at_checked(1)?;
    match (letter, bits.parse::<u32>().ok()?) {
        ("u", bits) => Some((Numbers::Unsigned, bits)),
        ("i", bits) => Some((Numbers::Signed, bits - 1)),
        ("f", 32) => Some((Numbers::Fractions, f32::MANTISSA_DIGITS)),
        ("f", _) => Some((Numbers::Fractions, f64::MANTISSA_DIGITS)),
        _ => None,
    }
}
