//! The description of how a type is encoded, such as `u64 string` for a pair.
//!
//! A type shows its shape by the calls that its `Deserialize` makes. The shape has no names, because
//! the encoding has none: a newtype or a struct has the shape of its fields. Of an enum only the first
//! variant counts, so that others can be appended. Nodes of different releases compare shapes, so the
//! words must never change.

use serde::de::DeserializeOwned;
use umbel_actors::__private::sampler::Sampler;
use umbel_actors::supervision::__private::contained;

use crate::grants::{SHAPE_BYTES_MAX, SHAPE_CUT};

/// Returns the shape of a type. It is cut where it gets too long, or where the type rejects the sample.
pub(super) fn of<T: DeserializeOwned>() -> String {
    outline(|sampler| T::deserialize(sampler).is_ok())
}

fn outline(accepts: fn(&mut Sampler) -> bool) -> String {
    let mut sampler = Sampler::outlining(SHAPE_BYTES_MAX - SHAPE_CUT.len());
    let is_whole = contained::run(|| accepts(&mut sampler)) == Ok(true);
    let mut words = sampler.into_words();
    words.extend((!is_whole).then_some(SHAPE_CUT));
    words.join(" ")
}

#[cfg(test)]
#[expect(dead_code, reason = "only the shapes of these types are read")]
mod tests {
    use std::collections::BTreeMap;
    use std::num::NonZeroU32;

    use serde::Deserialize;
    use umbel_cluster::protocol::Text;

    use super::*;

    #[derive(Deserialize)]
    struct Id(u64);

    #[derive(Deserialize)]
    struct Seat {
        room: Id,
        #[serde(alias = "label")]
        name: String,
    }

    #[derive(Deserialize)]
    enum Owner {
        User { id: Id },
        Nobody,
    }

    #[derive(Deserialize)]
    struct Endless(Box<Endless>);

    #[test]
    fn the_shape_of_a_type_never_changes() {
        assert_eq!([of::<()>(), of::<u64>(), of::<Id>(), of::<i64>()], ["", "u64", "u64", "i64"]);
        assert_eq!(of::<(Seat, u8)>(), "u64 string u8");
        assert_eq!(of::<(Owner, NonZeroU32)>(), "enum( u64 ) u32");
        assert_eq!(of::<Option<Vec<[u8; 2]>>>(), "option( list( u8 u8 ) )");
        assert_eq!(of::<BTreeMap<char, bool>>(), "map( char bool )");
    }

    #[test]
    fn a_shape_is_cut_where_the_type_rejects_the_sample_or_has_no_end() {
        assert_eq!(of::<(Text<0>, u8)>(), "string ..");
        assert_eq!(of::<(u8, Endless)>(), "u8 ..");
        let long = of::<[u128; 32]>();
        assert!(long.len() <= SHAPE_BYTES_MAX && long.ends_with("u128 .."), "{long}");
    }
}
