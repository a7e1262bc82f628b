//! A list of faults of all kinds.

use std::fmt;
use std::time::Duration;

use serde::de::value::MapAccessDeserializer;
use serde::de::{self, DeserializeSeed, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::fault::{Fault, NotFaults, Planned};
use crate::network_fault::NetworkFault;
use crate::operation::Operation;
use crate::process_fault::ProcessFault;
use crate::store_fault::StoreFault;

/// A list of faults of all kinds, with their times. [`World::plan`](crate::World::plan) takes it.
///
/// Its text is the JSON that failed runs print. Each list of [`Planned`] faults is a plan, too.
///
/// ```
/// use umbel_sims::{Fault, NetworkFault, Plan};
///
/// let plan = Plan::new()
///     .at(3_000, NetworkFault::HostCut { node: 2, ms: 2_000 })
///     .at(8_000, Fault::Kill { node: 0, down_ms: 500 });
/// assert_eq!(plan.to_string().parse::<Plan>()?, plan);
/// # Ok::<(), umbel_sims::NotFaults>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Plan(pub(crate) Vec<Entry>);

/// A fault of any kind, and its time in milliseconds from the start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Entry {
    pub(crate) at_ms: u64,
    pub(crate) fault: AnyFault,
}

/// A fault of any kind.
#[derive(Clone, PartialEq, Eq, Serialize)]
#[serde(untagged)]
#[non_exhaustive]
pub enum AnyFault {
    /// A fault of a machine, or of all connections between machines.
    Basic(Fault),
    /// A fault of one connection, direction or path, with the retransmissions of TCP.
    Network(NetworkFault),
    /// A planned change of the cluster.
    Operation(Operation),
    /// A fault of the database of durable actors.
    Store(StoreFault),
    /// A fault within processes.
    Process(ProcessFault),
}

impl Plan {
    /// Creates a plan without faults.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a [`Fault`], a [`NetworkFault`], a [`StoreFault`], a [`ProcessFault`] or an [`Operation`],
    /// `at_ms` milliseconds after the start.
    #[must_use]
    pub fn at(mut self, at_ms: u64, fault: impl Into<AnyFault>) -> Self {
        self.0.push(Entry { at_ms, fault: fault.into() });
        self
    }

    /// Returns the faults, with their times in milliseconds from the start.
    pub fn faults(&self) -> impl ExactSizeIterator<Item = (u64, &AnyFault)> {
        self.0.iter().map(|entry| (entry.at_ms, &entry.fault))
    }

    /// Returns the time of the first upgrade of a machine.
    #[cfg(feature = "app")]
    pub(crate) fn first_upgrade(&self) -> Option<Duration> {
        let is_upgrade =
            |it: &&Entry| matches!(it.fault, AnyFault::Operation(Operation::Upgrade { .. }));
        self.0.iter().filter(is_upgrade).map(Entry::at).min()
    }

    #[cfg(feature = "app")]
    pub(crate) fn has_only_operations(&self) -> bool {
        self.faults().all(|(_, it)| matches!(it, AnyFault::Operation(_)))
    }

    pub(crate) fn remove_store_faults(&mut self) {
        self.0.retain(|it| !matches!(it.fault, AnyFault::Store(_)));
    }

    /// Returns the faults of the type [`Fault`].
    pub(crate) fn basic(&self) -> Vec<Planned> {
        let basic = |(at_ms, fault): (u64, &AnyFault)| match fault {
            AnyFault::Basic(fault) => Some(Planned { at_ms, fault: fault.clone() }),
            _ => None,
        };
        self.faults().filter_map(basic).collect()
    }
}

impl From<Vec<Planned>> for Plan {
    fn from(faults: Vec<Planned>) -> Self {
        faults.into_iter().fold(Self::new(), |plan, it| plan.at(it.at_ms, it.fault))
    }
}

/// Writes the plan as JSON, on one line.
impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}

/// Parses a list of faults in JSON, as failed runs print it.
impl std::str::FromStr for Plan {
    type Err = NotFaults;

    fn from_str(json: &str) -> Result<Self, NotFaults> {
        Ok(serde_json::from_str(json)?)
    }
}

impl Entry {
    pub(crate) fn at(&self) -> Duration {
        Duration::from_millis(self.at_ms)
    }
}

impl AnyFault {
    pub(crate) fn is_busy(&self) -> bool {
        matches!(self, Self::Process(ProcessFault::Busy { .. }))
    }

    /// Returns shorter or milder versions of the fault, for the reduction of a failed run.
    pub(crate) fn milder(&self) -> Vec<Self> {
        match self {
            Self::Basic(fault) => fault.milder().into_iter().map(Self::Basic).collect(),
            Self::Network(fault) => fault.milder().into_iter().map(Self::Network).collect(),
            Self::Operation(it) => it.milder().into_iter().map(Self::Operation).collect(),
            Self::Process(fault) => fault.milder().into_iter().map(Self::Process).collect(),
            Self::Store(fault) => fault.milder().into_iter().map(Self::Store).collect(),
        }
    }
}

impl From<Fault> for AnyFault {
    fn from(fault: Fault) -> Self {
        Self::Basic(fault)
    }
}

impl From<NetworkFault> for AnyFault {
    fn from(fault: NetworkFault) -> Self {
        Self::Network(fault)
    }
}

impl From<Operation> for AnyFault {
    fn from(operation: Operation) -> Self {
        Self::Operation(operation)
    }
}

impl From<ProcessFault> for AnyFault {
    fn from(fault: ProcessFault) -> Self {
        Self::Process(fault)
    }
}

impl From<StoreFault> for AnyFault {
    fn from(fault: StoreFault) -> Self {
        Self::Store(fault)
    }
}

/// Writes the fault under the name that it has in JSON.
impl fmt::Debug for AnyFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Basic(fault) => fault.fmt(f),
            Self::Network(fault) => fault.fmt(f),
            Self::Operation(operation) => operation.fmt(f),
            Self::Process(fault) => fault.fmt(f),
            Self::Store(fault) => f.write_str("Store").and_then(|()| fault.fmt(f)),
        }
    }
}

// The name of the fault selects its type. An untagged enum would try both types, and report neither
// the wrong field nor its position.
impl<'de> Deserialize<'de> for AnyFault {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(ByName)
    }
}

struct ByName;

impl<'de> Visitor<'de> for ByName {
    type Value = AnyFault;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a fault")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut rest: A) -> Result<AnyFault, A::Error> {
        let name: String = rest.next_key()?.ok_or_else(|| de::Error::invalid_length(0, &self))?;
        let fault = MapAccessDeserializer::new(Named { name: Some(&name), rest });
        if NetworkFault::NAMES.contains(&name.as_str()) {
            NetworkFault::deserialize(fault).map(AnyFault::Network)
        } else if Operation::NAMES.contains(&name.as_str()) {
            Operation::deserialize(fault).map(AnyFault::Operation)
        } else if ProcessFault::NAMES.contains(&name.as_str()) {
            ProcessFault::deserialize(fault).map(AnyFault::Process)
        } else if StoreFault::NAMES.contains(&name.as_str()) {
            StoreFault::deserialize(fault).map(AnyFault::Store)
        } else {
            Fault::deserialize(fault).map(AnyFault::Basic)
        }
    }
}

/// A fault whose name has been read already.
struct Named<'a, A> {
    name: Option<&'a str>,
    rest: A,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Named<'_, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        let unknown = |why: de::value::Error| {
            let others = [
                &NetworkFault::NAMES[..],
                &Operation::NAMES,
                &StoreFault::NAMES,
                &ProcessFault::NAMES,
            ]
            .concat();
            de::Error::custom(format_args!("{why}, `{}`", others.join("`, `")))
        };
        let name = self.name.take().map(|name| seed.deserialize(name.into_deserializer()));
        name.transpose().map_err(unknown)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.rest.next_value_seed(seed)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::chance::Chance;
    use crate::fault::Faults;

    #[test]
    fn every_kind_of_network_fault_is_drawn_and_can_be_parsed_again() {
        let (mut chance, mut names) = (Chance::new(1), BTreeSet::new());
        for _ in 0..200 {
            let plan = Plan::new().at(1, NetworkFault::draw(&mut chance, 3));
            let text = plan.to_string();
            assert_eq!(text.parse::<Plan>().unwrap(), plan);
            names.insert(text.split('"').nth(5).unwrap().to_owned());
        }
        assert_eq!(names, NetworkFault::NAMES.map(str::to_owned).into());
    }

    #[test]
    fn every_fault_of_the_store_but_a_restore_and_a_standby_is_drawn_and_all_can_be_parsed_again() {
        let (mut chance, mut names) = (Chance::new(1), BTreeSet::new());
        let drawn: Vec<_> = (0..200).map(|_| StoreFault::draw(&mut chance, 3)).collect();
        assert!(!drawn.iter().any(|it| matches!(it, StoreFault::Restored { .. })));
        let planned = [StoreFault::Restored { back_ms: 1 }, StoreFault::standby(0, 1)];
        for fault in drawn.into_iter().chain(planned) {
            let plan = Plan::new().at(1, fault);
            let text = plan.to_string();
            assert_eq!(text.parse::<Plan>().unwrap(), plan);
            names.insert(text.split('"').nth(5).unwrap().to_owned());
        }
        assert_eq!(names, StoreFault::NAMES.map(str::to_owned).into());
    }

    #[test]
    fn every_operation_can_be_parsed_again() {
        let (node, down_ms) = (1, 2);
        let operations = [
            Operation::Restart { node, down_ms },
            Operation::RollingRestart { down_ms },
            Operation::ReplaceDisk { node, down_ms },
            Operation::Add { node },
            Operation::Remove { node },
        ];
        let plan = operations.into_iter().fold(Plan::new(), |plan, it| plan.at(1, it));
        assert_eq!(plan.to_string().parse::<Plan>().unwrap(), plan);
    }

    #[test]
    fn a_list_of_basic_faults_has_the_same_text_as_a_plan() {
        let list = Faults::Random(200).plan(&mut Chance::new(1), 3, Duration::from_secs(10));
        let text = serde_json::to_string(&list).unwrap();
        let plan: Plan = text.parse().unwrap();
        assert_eq!((plan.to_string(), plan.basic()), (text, list));
    }

    #[test]
    fn a_wrong_fault_is_refused_with_the_reason() {
        let refused = |fault: &str| {
            let text = format!(r#"[{{"at_ms":1,"fault":{fault}}}]"#);
            text.parse::<Plan>().unwrap_err().to_string()
        };
        let unknown = refused(r#"{"host_cat":{}}"#);
        assert!(unknown.contains("`kill`") && unknown.contains("`host_cut`"), "{unknown}");
        assert!(refused(r#"{"host_cut":{"node":1}}"#).contains("missing field `ms`"));
        assert!(refused("{}").contains("expected a fault"));
        refused(r#"{"reset":{"a":0,"b":1},"host_cut":{"node":1,"ms":1}}"#);
    }
}
