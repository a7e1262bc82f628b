//! The place of an event, by which an error names it and an operator skips it.

use std::fmt;
use std::str::FromStr;

use crate::Page;
use crate::actors::events::seen_events;
use crate::store::shard_of;

/// The place of an event among those of its kind. Its text is `SHARD:NUMBER`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventPlace {
    pub(super) shard: u8,
    pub(super) number: u64,
}

impl EventPlace {
    /// Returns the place and the actor's key, if a page has one event and has missed none.
    pub(super) fn of_only_event(page: &Page) -> Option<(Self, &str)> {
        let ([event], 0) = (page.events.as_slice(), page.missed) else { return None };
        let shard = shard_of(&event.key);
        let number = seen_events(&page.next)[usize::from(shard)];
        Some((Self { shard, number }, &*event.key))
    }
}

impl fmt::Display for EventPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.shard, self.number)
    }
}

impl FromStr for EventPlace {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (shard, number) = text.split_once(':')?;
            Some(Self { shard: shard.parse().ok()?, number: number.parse().ok()? })
        };
        parse().ok_or("write the event as the projection's error does, such as 17:3")
    }
}
