//! The search for the shape of a type, one part at a time.

use std::any::type_name;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::de::DeserializeOwned;

use crate::Reply;
use crate::shapes::probe::{Kind, Part, Probe, Search, Step};
use crate::shapes::shape::{BUILTINS, Member, OPAQUE, Shape, Type, word};
use crate::wire::{
    self, ActorPath, Answers, Deliver, Encode, Imported, Pending, Unanswered, Wire, WireError,
};

/// The number that the probe gives to a `u64`. No sample has it.
pub(crate) const PROBED: u64 = 2;

/// Maximum number of attempts to make up the values on the way to one part.
const ATTEMPTS_MAX: usize = 500;

/// Maximum number of elements of a tuple that are visited.
const ELEMENTS_MAX: usize = 1024;

/// The state of a search in one Rust type.
struct Tracer {
    /// A function that deserializes the type.
    run: fn(Probe<'_>),
    root: &'static str,
    is_json: bool,
    avoids_samples: bool,
    path: Vec<Step>,
    /// The unnamed parts that the path leads through, since the last named one.
    open: Vec<Part>,
    names: BTreeMap<Part, String>,
    definitions: BTreeMap<String, Shape>,
}

/// A wire without a link, with which addresses and replies can be decoded. It notes a probed reply.
#[derive(Default)]
struct Unplugged(AtomicBool);

/// Returns the type of a value in a message between nodes.
pub fn value<T: DeserializeOwned>() -> Type {
    Tracer::new::<T>().finish(&[])
}

/// Returns the type of a value in JSON, and notes the fields that it requires.
pub fn json<T: DeserializeOwned>() -> Type {
    // A type may panic at a sample, which must not end the program.
    if !cfg!(panic = "unwind") {
        return json_without_samples::<T>();
    }
    Tracer { is_json: true, ..Tracer::new::<T>() }.finish(&[])
}

/// Returns the type of a value in JSON, without the required fields and with only the first element of each tuple.
pub fn json_without_samples<T: DeserializeOwned>() -> Type {
    Tracer { is_json: true, avoids_samples: true, ..Tracer::new::<T>() }.finish(&[])
}

/// Returns the names and the type of each field of a struct.
pub fn fields<T: DeserializeOwned>() -> Vec<(Vec<&'static str>, Type)> {
    let mut tracer = Tracer::new::<T>();
    let Some((Part { kind: Kind::Struct(names), .. }, _)) = tracer.probe() else {
        return vec![(vec![OPAQUE], value::<T>())];
    };
    let field = |names: Vec<_>| {
        let field = Tracer::new::<T>().finish(&[Step::Field(names[0])]);
        (names, field)
    };
    tracer.members(names).into_iter().map(field).collect()
}

impl Tracer {
    fn new<T: DeserializeOwned>() -> Self {
        Self {
            run: |probe| drop(T::deserialize(probe)),
            root: type_name::<T>(),
            is_json: false,
            avoids_samples: false,
            path: Vec::new(),
            open: Vec::new(),
            names: BTreeMap::new(),
            definitions: BTreeMap::new(),
        }
    }

    fn finish(mut self, path: &[Step]) -> Type {
        self.path = path.to_vec();
        let shape = self.shape().unwrap_or(Shape::plain(OPAQUE));
        Type { shape, definitions: self.definitions }
    }

    /// Returns the part at the end of the path. For a reply, also returns the Rust type around it.
    fn probe(&self) -> Option<(Part, Option<&'static str>)> {
        self.probe_offering(Vec::new())
    }

    fn probe_offering(&self, offered: Vec<&'static str>) -> Option<(Part, Option<&'static str>)> {
        let unplugged = Arc::new(Unplugged::default());
        let wire: Arc<dyn Wire> = unplugged.clone();
        let Self { is_json, avoids_samples, .. } = *self;
        let mut search = Search { is_json, avoids_samples, offered, ..Search::default() };
        for _ in 0..ATTEMPTS_MAX {
            search.within = self.root;
            let probe = Probe { path: &self.path, search: &mut search };
            let walk = catch_unwind(AssertUnwindSafe(|| wire::scope(&wire, || (self.run)(probe))));
            // A type that panics at a sample has rejected it. Each start traces JSON, and would print all those panics.
            let has_given_up = self.is_json && walk.is_err();
            if search.found.is_some() || has_given_up || !search.sampler.advance() {
                break;
            }
        }
        Some((search.found?, unplugged.0.load(Ordering::Relaxed).then_some(search.within)))
    }

    fn after<T>(&mut self, step: Step, look: impl FnOnce(&mut Self) -> T) -> T {
        self.path.push(step);
        let seen = look(self);
        self.path.pop();
        seen
    }

    /// Returns the shape after the first of these steps that leads somewhere.
    fn part(&mut self, steps: &[Step]) -> Shape {
        steps.iter().find_map(|step| self.after(*step, Self::shape)).unwrap_or(Shape::plain(OPAQUE))
    }

    /// Returns the shape at the end of the path, or `None` if the probe does not get there.
    fn shape(&mut self) -> Option<Shape> {
        let (part, reply) = self.probe()?;
        if let Some(within) = reply {
            return Some(Shape::Reply(answer_in(within).unwrap_or_else(|| OPAQUE.to_owned())));
        }
        match (part.name, part.kind) {
            (Some("ActorPath"), Kind::Struct(["node", "incarnation", "actor"])) => {
                return Some(Shape::plain("address"));
            }
            (Some("Travelling"), Kind::Enum(["Address", "Entity", ..])) => {
                return Some(Shape::plain("handle"));
            }
            _ => {}
        }
        if let Some(name) = self.names.get(&part) {
            return Some(Shape::Named(name.clone()));
        }
        // A transparent type can contain itself without a name.
        let Some(name) = part.name.or(self.open.contains(&part).then_some("Recursive")) else {
            self.open.push(part);
            let shape = self.content(part.kind);
            self.open.pop();
            return Some(shape);
        };
        let name = self.unused(&word(name));
        self.names.insert(part, name.clone());
        let open = std::mem::take(&mut self.open);
        let shape = self.content(part.kind);
        self.open = open;
        self.definitions.insert(name.clone(), shape);
        Some(Shape::Named(name))
    }

    fn content(&mut self, kind: Kind) -> Shape {
        let first = [Step::Index(0)];
        match kind {
            Kind::Plain(word) => Shape::plain(word),
            Kind::Identifier(_) | Kind::Missing(_) => Shape::plain(OPAQUE),
            Kind::Option => Shape::Builtin("option", vec![self.part(&[Step::Content])]),
            Kind::List => match self.part(&first) {
                Shape::Builtin("u8", _) => Shape::plain("bytes"),
                element => Shape::Builtin("list", vec![element]),
            },
            Kind::Map => {
                Shape::Builtin("map", vec![self.part(&first), self.part(&[Step::Index(1)])])
            }
            // As an element, the content reveals its Rust type.
            Kind::Newtype => self.part(&[Step::Index(0), Step::Content]),
            Kind::Tuple(length) => {
                let element = |index| {
                    let steps = [Step::Index(index)];
                    let steps = if index < ELEMENTS_MAX { &steps[..] } else { &[] };
                    Member::new(Vec::new(), self.part(steps))
                };
                Shape::Fields((0..length.min(ELEMENTS_MAX + 1)).map(element).collect())
            }
            Kind::Struct(names) => {
                let mut fields =
                    self.named(names, |index, name| vec![Step::Field(name), Step::Index(index)]);
                if self.is_json && !self.avoids_samples {
                    self.find_required(&mut fields);
                }
                Shape::Fields(fields)
            }
            Kind::Enum(names) => {
                Shape::Variants(self.named(names, |index, _| vec![Step::Index(index)]))
            }
        }
    }

    fn named(
        &mut self,
        names: &[&'static str],
        steps: fn(usize, &'static str) -> Vec<Step>,
    ) -> Vec<Member> {
        let members = self.members(names).into_iter().enumerate();
        let member = |(index, names): (_, Vec<_>)| {
            let shape = self.part(&steps(index, names[0]));
            Member::new(names.into_iter().map(word).collect(), shape)
        };
        members.map(member).collect()
    }

    /// Finds the fields that a struct needs. It names them in order, so the search ends at the first without a sample.
    fn find_required(&mut self, fields: &mut [Member]) {
        let mut required = Vec::new();
        let is_complete = loop {
            let found = self.after(Step::Missing, |it| it.probe_offering(required.clone()));
            match found.map(|(part, _)| part.kind) {
                Some(Kind::Missing(Some(name))) if !required.contains(&name) => required.push(name),
                kind => break kind == Some(Kind::Missing(None)),
            }
        };
        let mut is_known = is_complete;
        for field in fields.iter_mut().rev() {
            let is_required = required.iter().any(|it| field.names.contains(&word(it)));
            is_known |= is_required;
            let is_option = matches!(field.shape, Shape::Builtin("option", _));
            field.is_required = (is_known || is_option).then_some(is_required);
        }
    }

    /// Groups the names of fields or variants with their aliases.
    fn members(&mut self, names: &[&'static str]) -> Vec<Vec<&'static str>> {
        let identify = |&name| (self.after(Step::Identifier(name), |it| it.probe()), name);
        let names: Vec<_> = names.iter().map(identify).collect();
        let members = names.chunk_by(|(a, _), (b, _)| a.is_some() && a == b);
        members.map(|member| member.iter().map(|(_, name)| *name).collect()).collect()
    }

    /// Returns a name that no other type has. Two types, such as `Page<A>` and `Page<B>`, can want one.
    fn unused(&self, wanted: &str) -> String {
        let is_taken = |name: &str| {
            BUILTINS.iter().chain(&["reply", "struct", "enum"]).any(|it| *it == name)
                || self.names.values().any(|it| it == name)
        };
        let (mut name, mut number) = (wanted.to_owned(), 1);
        while is_taken(&name) {
            number += 1;
            name = format!("{wanted}.{number}");
        }
        name
    }
}

/// Returns the `T` of the `Reply<T>` in the name of a Rust type, without modules and spaces.
fn answer_in(rust_type: &str) -> Option<String> {
    let (_, rest) = rust_type.split_once(type_name::<Reply<()>>().strip_suffix("()>")?)?;
    let mut depth = 1;
    let end = rest.find(|it| {
        depth += i32::from(it == '<') - i32::from(it == '>');
        depth == 0
    })?;
    let paths = rest[..end].split_inclusive(['<', '>', '(', ')', '[', ']', ',', ';']);
    let names: String = paths.filter_map(|path| path.rsplit("::").next()).collect();
    Some(names.replace([' ', '"'], ""))
}

impl Wire for Unplugged {
    fn export(&self, _: Arc<dyn Deliver>) -> ActorPath {
        ActorPath { node: "".into(), incarnation: 0, actor: 0 }
    }

    fn import(&self, _: &ActorPath) -> Result<Imported, WireError> {
        Ok(Imported::Gone)
    }

    fn expect_answer(&self, _: Arc<dyn Pending>) -> Result<u64, WireError> {
        Err(WireError::TooManyAsks { max: 0 })
    }

    fn answers(&self, correlation: u64) -> Result<Arc<dyn Answers>, WireError> {
        self.0.fetch_or(correlation == PROBED, Ordering::Relaxed);
        Ok(Arc::new(Self::default()))
    }
}

impl Answers for Unplugged {
    fn answer(&self, _: u64, _: Encode<'_>) {}

    fn refuse(&self, _: u64, _: Unanswered) {}

    fn is_cancelled(&self, _: u64) -> bool {
        true
    }
}
