//! Outcomes of version 1, which name an unavailable tool only in a warning.

use std::collections::BTreeSet;

/// The beginning of the warning that names a tool.
const GIVEN_UP: &str = "the turn went on without the unavailable tool ";

/// Returns the tools that these warnings name.
pub(crate) fn unavailable_tools<'a>(
    warnings: impl IntoIterator<Item = &'a str>,
) -> BTreeSet<String> {
    warnings.into_iter().filter_map(|it| it.strip_prefix(GIVEN_UP)).map(str::to_owned).collect()
}
