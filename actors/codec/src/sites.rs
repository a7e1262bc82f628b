//! The parts of types that are known to need no names.
//!
//! A *site* is a place in a type that only some of its values reach: the content of an option, a variant
//! or a collection. The encoder identifies it by a hash of the way from the nearest struct or enum, so a
//! recursive type has few sites, too. A value whose sites have all passed a trial needs no trial itself.
//!
//! The hashes are made of addresses and type ids. They never leave the thread, and cost no more than a multiplication.

use std::any::TypeId;
use std::cell::Cell;
use std::hash::{Hash, Hasher};

/// Maximum number of sites that a thread remembers. Beyond it, the thread begins anew.
pub(super) const SITES_MAX: usize = 4096;

const SLOTS: usize = 2 * SITES_MAX;

/// The hash of a place in a type.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Site(u64);

/// A set of sites, with linear probing. Most lookups are one comparison.
pub(super) struct Known {
    slots: Box<[Cell<Site>; SLOTS]>,
    len: Cell<usize>,
}

/// The sites of the value that is being encoded.
#[derive(Default)]
pub(super) struct Sites<'k> {
    /// `None` if the sites are of no interest.
    known: Option<&'k Known>,
    root: Site,
    /// The place of the next value.
    pub(super) current: Site,
    /// The sites that are not known, in order.
    new: Vec<Site>,
}

impl Site {
    /// Returns the place after one more step.
    #[inline]
    pub(super) fn then(self, step: usize) -> Self {
        Self((self.0 ^ step as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(26))
    }

    /// Returns the place after some parts that have no sites. The compiler computes the product.
    #[inline]
    pub(super) fn skip(self, parts: u32) -> Self {
        Self(self.0.wrapping_add(u64::from(parts).wrapping_mul(0xd6e8_feb8_6659_fd93)))
    }

    /// Returns the place of a part of this type.
    #[inline]
    pub(super) fn then_type(mut self, of: TypeId) -> Self {
        of.hash(&mut self);
        self
    }

    /// Returns the place of a struct or enum, of which serde passes only the name.
    #[inline]
    fn then_name(self, name: &'static str) -> Self {
        self.then(name.as_ptr().addr() ^ name.len().rotate_right(16))
    }
}

impl Hasher for Site {
    fn write(&mut self, bytes: &[u8]) {
        self.write_u64(crate::hash::place(bytes));
    }

    #[inline]
    fn write_u64(&mut self, step: u64) {
        *self = self.then(step as usize);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl Known {
    pub(super) fn new() -> Self {
        let slots = vec![Cell::default(); SLOTS].try_into().ok().expect("the lengths are equal");
        Self { slots, len: Cell::new(0) }
    }

    /// Returns the slot that has this site, or the free one that would take it.
    fn slot(&self, site: Site) -> &Cell<Site> {
        let mut at = site.0 as usize % SLOTS;
        while ![site, Site::default()].contains(&self.slots[at].get()) {
            at = (at + 1) % SLOTS;
        }
        &self.slots[at]
    }
}

impl<'k> Sites<'k> {
    /// Begins a value of the type that `root` stands for.
    #[inline]
    pub(super) fn new(known: &'k Known, root: usize) -> Self {
        let root = Site::default().then(root);
        let mut sites = Self { known: Some(known), root, current: root, new: Vec::new() };
        sites.reach(root);
        sites
    }

    /// Enters a struct, or the variant of an enum.
    #[inline]
    pub(super) fn enter(&mut self, name: &'static str, variant: u32) {
        self.current = self.root.skip(variant).then_name(name);
    }

    /// Notes that the value has reached a site, and goes on from there.
    #[inline]
    pub(super) fn reach(&mut self, site: Site) {
        self.current = site;
        if let Some(known) = self.known
            && known.slots[site.0 as usize % SLOTS].get().0 != site.0
        {
            self.search(known, site);
        }
    }

    #[cold]
    #[inline(never)]
    fn search(&mut self, known: &Known, site: Site) {
        if known.slot(site).get() != site
            && self.new.len() < SITES_MAX
            && let Err(at) = self.new.binary_search(&site)
        {
            self.new.insert(at, site);
        }
    }

    #[inline]
    pub(super) fn are_known(&self) -> bool {
        self.new.is_empty()
    }

    /// Remembers that the sites of this value need no names.
    pub(super) fn remember(&self) {
        let Some(known) = self.known else { return };
        if known.len.get() + self.new.len() > SITES_MAX {
            known.slots.iter().for_each(|slot| slot.set(Site::default()));
            known.len.set(0);
        }
        self.new.iter().for_each(|site| known.slot(*site).set(*site));
        known.len.set(known.len.get() + self.new.len());
    }
}
