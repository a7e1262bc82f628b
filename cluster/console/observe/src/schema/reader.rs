//! One reader for all objects of the schema. It skips unknown fields, and absent ones keep their defaults.
//!
//! A derived `Deserialize` for each object does the same, but those were the largest functions of
//! this crate, which every node compiles.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor,
};

use super::{
    Actor, Child, Data, Event, Figures, Finding, Heard, Instance, Item, Kind, Letter, Link, Member,
    Missing, Request, Severity, Time, Topic,
};

trait Object {
    fn field(&mut self, name: &str) -> Field<'_>;
}

trait Rows {
    fn add(&mut self) -> &mut dyn Object;
}

impl<T: Object + Default> Rows for Vec<T> {
    fn add(&mut self) -> &mut dyn Object {
        self.push_mut(T::default())
    }
}

/// Lists the fields of each object. The pattern does not compile if one is missing.
macro_rules! objects {
    ($($object:ident: $($field:ident)*;)*) => {$(
        impl Object for $object {
            fn field(&mut self, name: &str) -> Field<'_> {
                let Self { $($field),* } = self;
                match name {
                    $(stringify!($field) => $field.into(),)*
                    _ => Field::Unknown,
                }
            }
        }

        impl<'de> Deserialize<'de> for $object {
            fn deserialize<D: Deserializer<'de>>(source: D) -> Result<Self, D::Error> {
                let mut object = Self::default();
                source.deserialize_map(&mut object as &mut dyn Object)?;
                Ok(object)
            }
        }
    )*};
}

objects! {
    Finding: rule severity subject nodes view since title cause evidence consequence next;
    Member: node incarnation state since reason roles version address allows heard_by figures rates
        traffic;
    Heard: node ms_ago;
    Figures: node at actors rate waiting counted_ms_ago links failures pause_ms cpu_percent
        memory_bytes observer_us;
    Link: from to state for_ms peer_is_down address heard_ms round_trip_ms bytes_per_second
        unsent_bytes open_asks error paused_actor silences_ms;
    Child: node path name depth kind state for_ms restart backoff_first_ms backoff_max_ms restarts
        recent_failures waiting last_failure restarts_used restarts_max period_ms;
    Actor: node id name kind waiting capacity senders_waiting rate busy_ms;
    Kind: kind actors rate waiting rates;
    Instance: name node actor message health load tags;
    Topic: topic node scope subscribers published lost;
    Letter: node to message reason count last;
    Item: name holder state epoch reason;
    Event: number at node kind severity subject text reason;
    Missing: node why;
    Data: summary story attention members links tree actors kinds registry topics letters items
        events history rates cursors left_out refused plain_links;
    Request: v get change name confirm node by all kinds since at after whole operator;
}

/// Lists the types of fields that serde reads by itself.
macro_rules! fields {
    ($($variant:ident($type:ty),)*) => {
        /// The place for a value.
        enum Field<'a> {
            $($variant(&'a mut $type),)*
            Rows(&'a mut dyn Rows),
            NextRow(&'a mut dyn Rows),
            Unknown,
        }

        $(impl<'a> From<&'a mut $type> for Field<'a> {
            fn from(place: &'a mut $type) -> Self {
                Self::$variant(place)
            }
        })*

        impl<'de> DeserializeSeed<'de> for Field<'_> {
            type Value = ();

            fn deserialize<D: Deserializer<'de>>(self, source: D) -> Result<(), D::Error> {
                match self {
                    $(Self::$variant(place) => *place = Deserialize::deserialize(source)?,)*
                    Self::Rows(rows) => source.deserialize_seq(rows)?,
                    Self::NextRow(rows) => source.deserialize_map(rows.add())?,
                    Self::Unknown => _ = IgnoredAny::deserialize(source)?,
                }
                Ok(())
            }
        }
    };
}

fields! {
    Flag(bool), Depth(u8), Version(u32), Severity(Severity),
    Number(u64), MaybeNumber(Option<u64>), Numbers(Vec<u64>), MaybeFraction(Option<f64>),
    Text(String), MaybeText(Option<String>), Texts(Vec<String>),
    Time(Time), MaybeTime(Option<Time>),
    Figures(Option<Figures>), Story(Option<[String; 2]>),
    Cursors(BTreeMap<String, u64>), PlainLinks(Vec<(String, u64, u64)>),
}

impl<'a, T: Object + Default> From<&'a mut Vec<T>> for Field<'a> {
    fn from(rows: &'a mut Vec<T>) -> Self {
        Self::Rows(rows)
    }
}

impl<'de> Visitor<'de> for &mut dyn Object {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        while let Some(name) = fields.next_key::<String>()? {
            fields.next_value_seed(self.field(&name))?;
        }
        Ok(())
    }
}

impl<'de> Visitor<'de> for &mut dyn Rows {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of objects")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut rows: A) -> Result<(), A::Error> {
        while rows.next_element_seed(Field::NextRow(self))?.is_some() {}
        Ok(())
    }
}
