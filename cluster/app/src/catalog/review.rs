//! The decision whether a program may start on the data that earlier versions have stored.

use std::collections::{BTreeMap, BTreeSet};

use umbel_actors::shapes::shape::{Shape, Type};

use super::defaults;
use super::entry::{Entry, Name};
use super::indexes::Index;
use super::reading::{self, Problem, Role, has_all_names};

pub(super) type Entries = BTreeMap<Name, Entry>;

/// The process that starts.
pub(super) struct Program {
    pub(super) name: String,
    /// The modules that have registered.
    pub(super) registered: BTreeSet<String>,
    /// Its other modules, which start later, are not loaded, or run elsewhere.
    pub(super) others: BTreeSet<String>,
    /// The entries of the registered modules.
    pub(super) entries: Vec<Entry>,
    /// False if other programs may run beside it, with modules that it does not know.
    pub(super) is_alone: bool,
    /// True once the application runs, so that a refusal concerns only one module.
    pub(super) has_started: bool,
    pub(super) accepted: BTreeSet<String>,
}

/// The data under one name.
#[derive(Default)]
pub(super) struct Usage {
    pub(super) has_states: bool,
    pub(super) has_events: bool,
    pub(super) has_cursor: bool,
    /// The methods of the first stored messages. A message that names none has the empty text.
    pub(super) methods: BTreeSet<String>,
    pub(super) has_more_mail: bool,
    /// The unique indexes that name the kind.
    pub(super) indexes: Vec<Index>,
}

/// The outcome of a comparison.
#[derive(Default)]
pub(super) struct Review {
    pub(super) refusals: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// The entries to store, unless there is a refusal.
    pub(super) writes: Vec<Entry>,
    /// True if the writes wait, because another module will be refused.
    pub(super) is_postponed: bool,
}

/// Some entries of a program, beside the stored ones.
pub(super) struct Change<'a> {
    pub(super) program: &'a Program,
    pub(super) stored: &'a Entries,
    pub(super) declared: &'a [Entry],
    pub(super) stage: Stage,
}

/// The part of the comparison that is due.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// The types of kinds, and the renames that are certain already. No actor has run yet, and nothing is stored.
    Early,
    /// The rest. The actors may have written in their new types by now.
    Late,
    Both,
}

/// The problems of one entry.
#[derive(Default)]
struct Findings {
    certain: Vec<String>,
    doubtful: Vec<String>,
}

/// Marks the entries that the program lacks.
pub(super) fn removals(program: &Program, stored: &Entries) -> Review {
    let gone = stored.values().filter(|it| program.lacks(it) && program.would_have(it));
    let writes = gone.map(|it| Entry { is_removed: true, ..it.clone() }).collect();
    Review { writes, ..Review::default() }
}

impl Program {
    fn has(&self, old: &Entry) -> bool {
        self.entries.iter().any(|new| new.name == old.name)
    }

    fn lacks(&self, old: &Entry) -> bool {
        !old.is_removed && !self.has(old)
    }

    /// Returns whether an entry would be in this process if it still existed.
    fn would_have(&self, old: &Entry) -> bool {
        self.registered.contains(&old.module)
            || (self.is_alone && !old.is_loaded_later && !self.others.contains(&old.module))
    }

    /// Returns whether a rename of `old`, or of its kind, would give one of the program's entries.
    fn has_successor(&self, old: &Entry) -> bool {
        self.entries.iter().any(|new| match (&old.name, &new.name) {
            (Name::Projection { name, .. }, Name::Projection { name: now, .. }) if name == now => {
                true
            }
            _ => resembles(old, new),
        })
    }
}

impl Change<'_> {
    /// Returns the names whose data decides the review. For the newest version, there are none.
    pub(super) fn names_in_question(&self) -> BTreeSet<&Name> {
        let mut names = BTreeSet::new();
        for new in self.declared {
            let stored = self.stored.get(&new.name);
            if stored.is_some_and(|old| old.version != new.version) {
                names.insert(&new.name);
            }
            if stored.is_none_or(|old| old.is_removed) {
                names.extend(self.predecessors(new).flat_map(|old| [&old.name, &new.name]));
            }
        }
        names
    }

    pub(super) fn review(&self, usages: &BTreeMap<Name, Usage>) -> Review {
        let mut review = Review::default();
        for new in self.declared {
            let old = self.stored.get(&new.name);
            let mut findings = self.findings(new, usages);
            if self.stage != Stage::Early {
                findings.doubtful.extend(changed_default(old, new));
                findings.doubtful.extend(missing_hidden_field(old, new));
                let next = old.unwrap_or(new).after(new);
                if old != Some(&next) {
                    review.writes.push(next);
                }
            }
            review.add(new, findings, self.program.accepted.contains(&new.change()));
        }
        review
    }

    /// Compares the types of a stored name, or seeks the former name of a new one.
    fn findings(&self, new: &Entry, usages: &BTreeMap<Name, Usage>) -> Findings {
        let mut findings = Findings::default();
        let unused = Usage::default();
        let usage = |entry: &Entry| usages.get(&entry.name).unwrap_or(&unused);
        let stored = self.stored.get(&new.name);
        let is_compared = self.stage == Stage::Late && new.name.is_kind();
        if let Some(old) = stored.filter(|old| old.version != new.version && !is_compared) {
            findings.compare(old, new, usage(new));
            // The check before a deploy has not run the migrations, which may replace the index.
            findings.compare_indexes(old, new, usage(new), self.stage == Stage::Early);
        }
        // A name that has run without an entry is older than the catalog.
        if stored.map_or(!usage(new).has_run(&new.name), |old| old.is_removed) {
            for old in self.predecessors(new).filter(|old| usage(old).has_data(&old.name)) {
                // A name that returns may be a rollback, and one that follows a removal may be unrelated.
                let is_certain =
                    stored.is_none() && !old.is_removed && self.is_gone(old) && resembles(old, new);
                if is_certain || self.stage != Stage::Early {
                    findings.add(is_certain, renamed(old, new));
                }
            }
        }
        // A migration may have moved the rows to the new name, and left the index behind.
        if stored.is_none() && self.stage != Stage::Early {
            for old in self.predecessors(new).filter(|old| resembles(old, new)) {
                let covers_new =
                    |it: &Index| usage(new).indexes.iter().any(|own| own.name == it.name);
                let left = usage(old).indexes.iter().filter(|it| !covers_new(it));
                findings.doubtful.extend(left.map(|it| index_of_former_kind(old, it)));
            }
        }
        findings
    }

    fn missing(&self) -> impl Iterator<Item = &Entry> {
        self.stored.values().filter(|old| self.program.lacks(old))
    }

    /// Returns the missing and the removed entries of which `new` may be a later name.
    fn predecessors<'a>(&'a self, new: &'a Entry) -> impl Iterator<Item = &'a Entry> {
        let are_kinds = |old: &Entry| old.name.is_kind() && new.name.is_kind();
        let missing = self
            .missing()
            .filter(move |old| resembles(old, new) || (are_kinds(old) && self.is_gone(old)));
        let removed = self.stored.values().filter(|old| old.is_removed && !self.program.has(old));
        missing.chain(removed.filter(move |old| resembles(old, new)))
    }

    /// Returns whether a missing entry cannot belong to another process.
    fn is_gone(&self, old: &Entry) -> bool {
        let program = self.program;
        if program.is_alone || old.module != program.name {
            return program.would_have(old);
        }
        // Different programs of one cluster all have the application's own module. A rename leaves the rest of it as it is.
        let mut missing = self.missing().filter(|it| it.module == old.module);
        program.would_have(old) && missing.all(|it| program.has_successor(it))
    }
}

/// Returns whether `new` is what a rename would make of `old`.
fn resembles(old: &Entry, new: &Entry) -> bool {
    let (before, now) = (&old.version, &new.version);
    let keeps_names = |old: &Option<Type>, new: &Option<Type>| {
        old.as_ref().zip(new.as_ref()).is_some_and(|(old, new)| has_all_names(old, new))
    };
    match (&old.name, &new.name) {
        (Name::Kind(_), Name::Kind(_)) => {
            keeps_names(&before.state, &now.state) || keeps_names(&before.message, &now.message)
        }
        (Name::Projection { kind: old, .. }, Name::Projection { kind: new, .. }) => old == new,
        (Name::Subscription { module, topic }, Name::Subscription { module: to, topic: of }) => {
            topic == of
                || (module == to && (before == now || keeps_names(&before.event, &now.event)))
        }
        _ => false,
    }
}

fn renamed(old: &Entry, new: &Entry) -> String {
    let result = match (&old.name, &new.name) {
        (Name::Kind(kind), _) => format!(
            "all its actors begin as their `Default`; keep the stored name by `#[umbel::actor(durable, name = {kind:?})]`"
        ),
        (Name::Projection { name, .. }, _) => {
            format!("it applies all events again; keep the name {name:?}")
        }
        (Name::Subscription { topic, .. }, Name::Subscription { topic: new, .. })
            if topic != new =>
        {
            format!("it loses the events that wait; keep the `TOPIC` {topic:?}")
        }
        (Name::Subscription { module, .. }, _) => format!(
            "it handles the events of the last hour again, and loses older ones that wait; keep the module's name {module:?}"
        ),
    };
    format!("it is new, and {} is missing. If that is a rename, {result}", old.name)
}

fn index_of_former_kind(old: &Entry, Index { name, .. }: &Index) -> String {
    format!(
        "it is new, and the unique index `{name}` covers only {}, which is missing. If that is a rename, the index \
         admits duplicates. In a migration, drop it, or replace it with one for the new name",
        old.name
    )
}

fn changed_default(old: Option<&Entry>, new: &Entry) -> Option<String> {
    let what = if new.has_varying_default && !new.stores_default {
        "its `Default` differs from call to call".to_owned()
    } else {
        let old = old.filter(|old| !old.stores_default)?;
        let difference = defaults::difference(old.default.as_ref()?, new.default.as_ref()?)?;
        format!("its `Default` has changed: {difference}")
    };
    Some(format!(
        "{what}. An actor whose writes have all left it at its `Default` has no row, and changes too; \
         `const STORES_DEFAULT: bool = true` stores later writes"
    ))
}

/// Finds a missing field of a state whose shape shows none, as under `flatten`. Its `Default` still shows them.
fn missing_hidden_field(old: Option<&Entry>, new: &Entry) -> Option<String> {
    let old = old.filter(|old| old.version.format == new.version.format)?;
    let state = new.version.state.as_ref()?;
    let is_hidden =
        state.has_hidden_parts() && matches!(state.resolve(&state.shape), Shape::Builtin(..));
    let (before, now) = (old.default.as_ref()?.as_object()?, new.default.as_ref()?.as_object()?);
    let field = before.keys().find(|it| is_hidden && !now.contains_key(*it))?;
    Some(format!(
        "`state.{field}` is missing. If that is a rename, keep it by `#[serde(rename = {field:?})]`"
    ))
}

impl Usage {
    /// Returns whether a rename would lose or repeat data of this name.
    fn has_data(&self, name: &Name) -> bool {
        let has_mail = !self.methods.is_empty();
        match name {
            Name::Kind(_) => self.has_states || self.has_events || has_mail,
            _ => (self.has_cursor && self.has_events) || has_mail,
        }
    }

    fn has_run(&self, name: &Name) -> bool {
        // Mail proves nothing, because it is also stored for a kind that has never run.
        self.has_cursor || (name.is_kind() && (self.has_states || self.has_events))
    }
}

impl Findings {
    fn add(&mut self, is_certain: bool, text: String) {
        if is_certain { self.certain.push(text) } else { self.doubtful.push(text) }
    }

    /// Compares two versions of one name, for the sorts of data that it has.
    fn compare(&mut self, old: &Entry, new: &Entry, usage: &Usage) {
        let (before, now) = (&old.version, &new.version);
        let problems = |role, before: &Option<Type>, now: &Option<Type>| {
            let both = before.as_ref().zip(now.as_ref());
            let mut all =
                both.map(|(before, now)| reading::problems(role, before, now)).unwrap_or_default();
            // This type has run before, so the start may be a rollback.
            if old.known.contains(&new.version.digest(role)) {
                all.retain(|it| it.is_certain);
                all.iter_mut().for_each(|it| it.is_certain = false);
            }
            all
        };
        if usage.has_states && now.format < before.format {
            self.add(
                false,
                format!("it cannot read the states that have the `FORMAT` {}", before.format),
            );
            // The catalog has only the type of the newest format.
            if !old.known.contains(&now.digest(Role::State)) {
                let text = "its state has a lower `FORMAT` and a type that has never started, so the two cannot be compared. \
                            Test it on the stored states with `Actors::check`, and then accept the change";
                self.add(true, text.to_owned());
            }
        } else if usage.has_states && now.format == before.format {
            for Problem { is_certain, text, .. } in problems(Role::State, &before.state, &now.state)
            {
                self.add(
                    is_certain,
                    format!("{text}. To convert the states, raise `FORMAT` and write `upgrade`"),
                );
            }
        }
        for Problem { is_certain, text, variant, is_about_new_calls } in
            problems(Role::Message, &before.message, &now.message)
        {
            let is_stored =
                usage.methods.iter().any(|it| variant.is_empty() || variant.contains(it));
            if is_about_new_calls {
                self.add(false, text);
            } else if is_stored || usage.has_more_mail {
                let text = format!(
                    "{text}. Keep the old form until no message, reminder or dead letter has it"
                );
                self.add(is_certain && is_stored, text);
            }
        }
        let (role, has_events) = match new.name {
            Name::Kind(_) => (Role::Event, usage.has_events),
            _ => (Role::Delivery, usage.has_data(&new.name)),
        };
        for Problem { is_certain, text, .. } in problems(role, &before.event, &now.event) {
            if has_events {
                self.add(is_certain, format!("{text}. Stored events are never converted"));
            }
        }
    }

    /// Finds the unique indexes that would no longer see each value of their fields.
    fn compare_indexes(&mut self, old: &Entry, new: &Entry, usage: &Usage, has_migrated: bool) {
        let Some((before, now)) = old.version.state.as_ref().zip(new.version.state.as_ref()) else {
            return;
        };
        let is_rollback = old.known.contains(&new.version.digest(Role::State));
        for Index { name, .. } in usage.indexes.iter().filter(|it| it.loses_a_field(before, now)) {
            self.add(
                has_migrated && !is_rollback,
                format!(
                    "a field in the unique index `{name}` has another name or a new alias, or was removed, so the index can miss \
                     duplicates. In a migration, drop it, or replace it with one on `coalesce` of all the field's names"
                ),
            );
        }
        if usage.has_states && new.version.format > old.version.format {
            self.doubtful.extend(usage.indexes.iter().map(|Index { name, .. }| {
                format!(
                    "its `FORMAT` is higher, but idle actors keep their old rows. If `upgrade` converts a field of the unique \
                     index `{name}`, that index has to give one value for both forms, or it misses duplicates"
                )
            }));
        }
    }
}

impl Review {
    fn add(&mut self, entry: &Entry, findings: Findings, is_accepted: bool) {
        let Findings { certain, doubtful } = findings;
        let name = &entry.name;
        self.warnings.extend(doubtful.iter().map(|text| format!("{name}: {text}")));
        if is_accepted {
            self.warnings.extend(certain.iter().map(|text| format!("{name} is accepted: {text}")));
        } else if !certain.is_empty() {
            self.refusals.push(format!(
                "{name}: {}.\n  If the change is intended, add `.accept_change({:?})` to `App::builder`, or list that value in `app.accept_changes`.",
                certain.join(".\n  "),
                entry.change(),
            ));
        }
    }
}
