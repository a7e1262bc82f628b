//! Methods of services.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// A method of a service. The implementing type is the request.
///
/// ```
/// use serde::{Deserialize, Serialize};
/// use umbel::services::Method;
///
/// /// Asks for the price of an item, in cents.
/// #[derive(Clone, Serialize, Deserialize)]
/// struct Price {
///     item: String,
/// }
///
/// impl Method for Price {
///     const NAME: &'static str = "price";
///     const IDEMPOTENT: bool = true;
///     type Answer = u64;
/// }
/// ```
pub trait Method: Serialize + DeserializeOwned + Clone + Send + Sync + 'static {
    /// The method's name, unique in its service.
    const NAME: &'static str;

    /// True if one call may execute the method more than once. If false, a call that may have been
    /// executed is not retried.
    const IDEMPOTENT: bool = false;

    /// The answer to a request.
    type Answer: Serialize + DeserializeOwned + Clone + Send + Sync + 'static;
}
