//! Runtimes whose own random numbers are seeded.
//!
//! tokio uses random numbers, too: for the branch of an unbiased `select!` that is tried first, and
//! for the waiter of a `watch` that is woken first. All runtimes of one [`Builder`] draw from the
//! seed with which it was made. That seed is a hash of the number of seeds that the *process* has
//! made, so a second identical run, or a run beside another test, would differ. The method that
//! sets it, `Builder::rng_seed`, exists only if the whole program is compiled with `--cfg
//! tokio_unstable`, which a library cannot require.
//!
//! Therefore the seed is located in the builder's memory and overwritten. This cannot fail
//! silently. The keys of the hasher are ours (they come from an [`Ambient`]), so the possible seeds
//! are known. Either all 64 bits are found, or an error is returned. This applies to tokio 1.54.

#![allow(unsafe_code, reason = "a field of tokio's, private without `tokio_unstable`, is set")]

use std::collections::BTreeMap;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::io;
use std::thread;

use tokio::runtime::Builder;

use super::{Ambient, NotInForce, real};
use crate::chance::Chance;

/// Maximum number of seeds that the process may have made: a few per run, which takes at least
/// milliseconds.
const MADE_MAX: u32 = 1 << 24;

/// tokio stores a seed of 64 bits as two words.
#[cfg(unix)]
const WORD: usize = size_of::<u32>();

/// A builder of current-thread runtimes with seeded random numbers.
#[derive(Debug)]
pub(crate) struct Runtimes {
    builder: Builder,
    /// The positions of the seed's upper and lower word in the builder, in words.
    upper: usize,
    lower: usize,
}

impl Runtimes {
    /// Creates the builder. This starts two threads, so a program that runs many seeds keeps the
    /// result.
    pub(crate) fn new() -> Result<Self, NotInForce> {
        // Two threads with equal answers draw the same keys for their first hasher, before anything
        // else (an allocator, for example) draws any. They increment the keys for their second
        // hasher. One thread returns that hasher to us, and the other lets tokio use it.
        let ambient = Ambient::new(0);
        let keys = on_a_fresh_thread(move || {
            ambient.enter(|| {
                let _ = RandomState::new();
                RandomState::new()
            })
        })?;
        let builder = on_a_fresh_thread(move || {
            ambient.enter(|| {
                let _ = RandomState::new();
                Builder::new_current_thread()
            })
        })?;
        let words = words(&builder)?;
        let (upper, lower) = place(&words, &keys).ok_or(NotInForce::Tokio)?;
        Ok(Self { builder, upper, lower })
    }

    /// Returns the builder. The runtimes that it builds from now on draw different random numbers,
    /// which all follow from `seed`. Its other settings stay.
    pub(crate) fn seeded(&mut self, seed: u64) -> &mut Builder {
        let drawn = Chance::new(seed).next();
        // tokio's generator does not advance from zero.
        let drawn = if drawn == 0 { 1 } else { drawn };
        let builder = (&raw mut self.builder).cast::<u32>();
        // SAFETY: `place` has found both words within the builder, which no other code uses. They
        // are a seed: two integers of any value except both zero.
        unsafe {
            builder.add(self.upper).write((drawn >> 32) as u32);
            builder.add(self.lower).write(drawn as u32);
        }
        &mut self.builder
    }

    /// Returns the builder, for the settings that all runtimes share.
    pub(crate) fn builder(&mut self) -> &mut Builder {
        &mut self.builder
    }
}

fn on_a_fresh_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let done = real(|| thread::Builder::new().spawn(work))?.join();
    Ok(done.expect("making a hasher or a builder does not panic"))
}

/// Returns the memory of the builder. Parts of it are not initialised, such as padding, so it
/// cannot be read here. The kernel copies whatever is there.
#[cfg(unix)]
fn words(builder: &Builder) -> io::Result<Vec<u32>> {
    use std::io::Read;
    use std::os::fd::AsRawFd;

    const { assert!(align_of::<Builder>().is_multiple_of(WORD)) };
    let mut bytes = vec![0; size_of::<Builder>()];
    let (mut reader, writer) = io::pipe()?;
    // SAFETY: this many bytes are readable as long as the builder is borrowed.
    let written =
        unsafe { libc::write(writer.as_raw_fd(), std::ptr::from_ref(builder).cast(), bytes.len()) };
    if written < 0 {
        return Err(io::Error::last_os_error());
    }
    drop(writer);
    reader.read_exact(&mut bytes)?;
    let (words, _) = bytes.as_chunks::<WORD>();
    Ok(words.iter().copied().map(u32::from_ne_bytes).collect())
}

/// Nothing is simulated on this platform, whatever the builder contains.
#[cfg(not(unix))]
fn words(_: &Builder) -> Result<Vec<u32>, NotInForce> {
    Err(NotInForce::Platform)
}

/// Returns the positions of the upper and lower word of a seed that a hasher with these keys makes.
/// Tries as many seeds as the process has made, which takes a few milliseconds after 100,000 runs.
fn place(words: &[u32], keys: &RandomState) -> Option<(usize, usize)> {
    let seed = |upper: u32, lower: u32| u64::from(upper) << 32 | u64::from(lower);
    let mut places = BTreeMap::new();
    for (index, pair) in words.windows(2).enumerate() {
        places.insert(seed(pair[0], pair[1]), (index, index + 1));
        places.insert(seed(pair[1], pair[0]), (index + 1, index));
    }
    (1..MADE_MAX).find_map(|made| places.get(&keys.hash_one(made)).copied())
}

#[cfg(test)]
mod tests;
