//! The rules for changes of an interface.
//!
//! A release can contain many updates of the file. So the record keeps all that an earlier version had, and
//! a version that fits the record fits each version since the last accepted break.

use super::difference::{self, Change, Difference};
use super::record::{Manner, Record, Role, Signature, Value};
use super::shape::join;

/// The result of comparing a version with the record of the earlier ones.
pub struct Review {
    /// The breaking changes that were not accepted: the interface or method, and the explanation.
    pub breaks: Vec<(String, String)>,
    /// The changes that the record lacks.
    pub updates: Vec<String>,
    /// The record with all changes.
    pub next: Record,
}

/// The changes of one method, or of the interface's name.
#[derive(Default)]
struct Changes {
    breaking: Vec<String>,
    safe: Vec<String>,
}

impl Review {
    /// Reviews a version for which there is no record.
    pub(super) fn first(current: &Record) -> Self {
        let empty = Record { interface: current.interface.clone(), methods: [].into() };
        let mut review = Self::of(&empty, current, &[]);
        review.updates.insert(0, "there was no such file".to_owned());
        review
    }

    /// Reviews a version. `accepted` has the subjects that may break, such as `Account::withdraw`.
    pub fn of(recorded: &Record, current: &Record, accepted: &[&str]) -> Self {
        let (was, is) = (&recorded.interface, &current.interface);
        let mut review = Self { breaks: Vec::new(), updates: Vec::new(), next: current.clone() };
        let mut all = vec![(is.clone(), Changes::default())];
        all[0].1.breaking.extend((was != is).then(|| {
            format!(
                "the interface was named {was}, so the versions do not find each other\n\
                 keep the old name by `#[umbel::actor(name = \"{was}\")]`"
            )
        }));
        for (name, old) in &recorded.methods {
            let removed = || Signature { is_removed: true, ..old.clone() };
            review.next.methods.entry(name.clone()).or_insert_with(removed);
        }
        for (name, new) in &mut review.next.methods {
            let mut changes = Changes::default();
            match recorded.methods.get(name) {
                Some(old) => changes.method(old, new),
                None => changes.safe.push("the method is new".to_owned()),
            }
            if !changes.safe.is_empty() || !changes.breaking.is_empty() {
                let hidden = new.values.iter().filter(|(_, value)| value.of.has_hidden_parts());
                changes.safe.extend(hidden.map(|(role, _)| {
                    format!("{role}: changes within the parts `?` and `reply` cannot be checked")
                }));
            }
            all.push((format!("{is}::{name}"), changes));
        }
        for (subject, Changes { breaking, mut safe }) in all {
            if accepted.contains(&&*subject) {
                let summaries = breaking.iter().filter_map(|why| why.lines().next());
                safe.extend(summaries.map(|why| format!("accepted: {why}")));
            } else {
                review.breaks.extend(breaking.into_iter().map(|why| (subject.clone(), why)));
            }
            review.updates.extend(safe.iter().map(|what| format!("{subject}: {what}")));
        }
        review
    }
}

impl Changes {
    /// Compares two versions of a method, and adds to `new` what only `old` has.
    fn method(&mut self, old: &Signature, new: &mut Signature) {
        match (old.is_removed, new.is_removed) {
            (true, true) => return,
            (false, true) => return self.safe.push("the method was removed".to_owned()),
            (true, false) => self.safe.push("the method is back".to_owned()),
            (false, false) => {}
        }
        let (fitting, others): (Vec<Manner>, Vec<Manner>) =
            old.manners.iter().partition(|old| new.manners.iter().all(|new| new.fits(**old)));
        let returns = format!("it returns a {}", join(&new.manners));
        if !others.is_empty() {
            self.breaking.push(format!(
                "{returns}, and has returned a {}\n\
                 a method with a `Reply` refuses callers that disagree on `Result`: add a method instead",
                join(others),
            ));
        } else if !new.manners.is_subset(&old.manners) {
            self.safe.push(returns);
        }
        new.manners.extend(fitting);
        for (role, value) in &old.values {
            new.values.entry(role.clone()).or_insert(Value { is_removed: true, ..value.clone() });
        }
        for (role, value) in &new.values {
            let old = old.values.get(role);
            self.presence(role, old.filter(|old| !old.is_removed), value);
            for difference in old.iter().flat_map(|old| difference::between(&old.of, &value.of)) {
                self.difference(role, &difference);
            }
        }
    }

    /// Checks that each version sends the arguments that the other one needs, and no others.
    fn presence(&mut self, role: &Role, old: Option<&Value>, new: &Value) {
        let (of, is_argument) = (&new.of.shape, matches!(role, Role::Argument(_)));
        let why = match (old, new.is_removed) {
            (None, true) => return,
            (None, false) if new.default.is_some() || !is_argument => {
                return self.safe.push(format!("{role} ({of}) is new"));
            }
            (None, false) => {
                "is new and has no default, so each version refuses the other's calls\n\
                              mark it `#[default]`; if it was renamed, keep the old name by `#[name = \"..\"]`"
            }
            (Some(_), true) if !is_argument => {
                return self.safe.push(format!("{role} was removed"));
            }
            (Some(_), true) => {
                "was removed, so this version refuses old calls that contain it\n\
                                keep it, and ignore it; if it was renamed, keep the old name by `#[name = \"..\"]`"
            }
            (Some(old), false) if old.default == new.default => return,
            (Some(old), false) if old.default.is_some() && new.default.is_some() => {
                "has another default, so each version reads the other's as its own\nrestore its `Default`"
            }
            (Some(_), false) if new.default.is_some() => {
                "has gained `#[default]`, so old nodes refuse calls that leave it out\nremove the mark"
            }
            (Some(_), false) => {
                "has lost `#[default]`, so this version refuses old calls that leave it out\nkeep the mark"
            }
        };
        self.breaking.push(format!("{role} ({of}) {why}"));
    }

    fn difference(&mut self, role: &Role, Difference { change, path, old, new }: &Difference<'_>) {
        let advice = match (change, role) {
            (Change::Aliased, _) => return self.safe.push(format!("{role}{path} has other names")),
            (Change::Appended, Role::Argument(_)) => {
                return self.safe.push(format!("{role}{path} has more variants"));
            }
            (Change::Appended, _) => {
                "an old caller cannot decode a new variant, although the method has run: \
                 accept this change, and return the variant only in a later release"
            }
            (Change::Renamed, _) => {
                "fields and variants are read by position, so restore their order; \
                 if one was only renamed, keep the old name by `#[serde(rename = \"..\")]`"
            }
            (Change::Encoding, _) => {
                "the versions can misread each other: keep the old type, \
                 and use the new one in a new method or in a new argument with `#[default]`"
            }
        };
        self.breaking.push(format!("{role}{path} has changed\nold: {old}\nnew: {new}\n{advice}"));
    }
}
