//! The well-known types that carry an error of any type, such as `anyhow::Error`.
//!
//! The error of a method needs only `Display`, and generic code cannot ask whether it has more. So Umbel knows
//! these types one by one: to find their causes, and to replace them where an answer is encoded.

use std::error::Error as StdError;
use std::fmt::Display;
use std::marker::PhantomData;
use std::{io, ptr};

use super::{Error, ErrorChain};

type Source<'a> = Option<&'a (dyn StdError + 'static)>;

/// Returns the source of a carrier, also of one inside an [`Error`]. Returns `None` for any other type.
#[allow(unsafe_code, reason = "`E` need not be `'static`, so `Any` cannot downcast it")]
pub(super) fn source_of<'a, E>(why: &'a E) -> Source<'a> {
    let (id, why) = (typeid::of::<E>(), ptr::from_ref(why));
    macro_rules! look_into {
        ($($carrier:ty),*) => {$(
            // SAFETY: types with equal ids differ at most in their lifetimes. Only the boxes have one, in which
            // they and `Error` are covariant. The cast shortens it to `'a`, which `E` outlives.
            if id == typeid::of::<$carrier>() {
                return unsafe { &*why.cast::<$carrier>() }.source();
            } else if id == typeid::of::<Error<$carrier>>() {
                let Error::Failed(why) = (unsafe { &*why.cast::<Error<$carrier>>() }) else { return None };
                return why.source();
            }
        )*};
    }
    look_into!(
        anyhow::Error,
        Box<dyn StdError + Send + Sync + 'a>,
        Box<dyn StdError + Send + 'a>,
        io::Error,
        ErrorChain
    );
    None
}

/// A stand-in for the return type of a method. If a constant named that type itself, the compiler would check
/// its bounds, which can depend on the handle, and so on that constant.
pub trait Declared {
    /// The return type.
    type Answer;
}

/// The test of a return type, under whichever name. Generated code reads `Survey::<D>::HAS_CARRIER`. The
/// compiler takes the inherent constant if its bound holds, and otherwise that of [`HasNoCarrier`].
#[derive(Debug)]
pub struct Survey<D>(PhantomData<D>);

impl<D: Declared<Answer: Portable<true>>> Survey<D> {
    /// The result of the test.
    pub const HAS_CARRIER: bool = true;
}

/// The other result of a [`Survey`].
pub trait HasNoCarrier {
    /// The result of the test.
    const HAS_CARRIER: bool = false;
}

impl<D> HasNoCarrier for Survey<D> {}

/// The way from the value that a method returns to the answer that is encoded.
pub trait Portable<const HAS_CARRIER: bool> {
    /// The answer.
    type Answer;

    /// Converts the value.
    fn answer(value: Self) -> Self::Answer;
}

impl<T> Portable<false> for T {
    type Answer = T;

    #[inline]
    fn answer(value: T) -> T {
        value
    }
}

macro_rules! portable {
    ($([$($parameter:tt)*] $carrier:ty => $convert:path;)*) => {$(
        impl<T, $($parameter)*> Portable<true> for Result<T, $carrier> {
            type Answer = Result<T, ErrorChain>;

            #[inline]
            fn answer(value: Self) -> Self::Answer {
                value.map_err($convert)
            }
        }
    )*};
}

portable! {
    [] anyhow::Error => ErrorChain::new;
    [] Box<dyn StdError + Send + Sync> => ErrorChain::new;
    [] io::Error => ErrorChain::new;
    [E: Display + 'static] Error<E> => ErrorChain::of_call;
}
