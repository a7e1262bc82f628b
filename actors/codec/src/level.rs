/// The depth that is left below a value, and the form of its message.
///
/// Both share one word, so that an encoder or decoder fits into two registers. The compiler can then test
/// the form once before a loop, instead of for each element.
#[derive(Clone, Copy)]
pub(super) struct Level(usize);

impl Level {
    #[inline]
    pub(super) fn top(depth_max: usize, has_names: bool) -> Self {
        Self((depth_max.min(usize::MAX / 2) * 2) | usize::from(has_names))
    }

    /// Returns the level of the value's content, or `None` if that is too deep.
    #[inline]
    pub(super) fn below(self) -> Option<Self> {
        if self.0 >= 2 { Some(Self(self.0 - 2)) } else { None }
    }

    #[inline]
    pub(super) fn has_names(self) -> bool {
        self.0 & 1 == 1
    }
}
