//! Values that modules offer to each other.

use std::any::{Any, type_name};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// The values that a module offers to others, by key and type.
#[derive(Default)]
pub(crate) struct Offers(BTreeMap<String, Offer>);

struct Offer {
    value: Arc<dyn Any + Send + Sync>,
    type_name: &'static str,
}

/// The error of using a value that another module should offer.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum OfferError {
    /// A module may use only offers of modules that it requires. Others may not have started yet.
    #[error("module '{by}' uses '{module}' but does not require it")]
    NotRequired {
        /// The module that uses the offer.
        by: String,
        /// The module.
        module: String,
    },
    /// The module does not run in this process. Offered values are not sent to other nodes: call a
    /// service instead.
    #[error(
        "module '{module}' does not run in this process: its offers are only available where it runs; call a \
         service instead"
    )]
    NotHere {
        /// The module.
        module: String,
    },
    /// The module offers nothing under this key.
    #[error("module '{module}' does not offer '{key}': it offers {}", listed(offered))]
    Absent {
        /// The module.
        module: String,
        /// The key.
        key: String,
        /// The keys under which the module offers values.
        offered: Vec<String>,
    },
    /// The module offers a value of another type under this key.
    #[error("module '{module}' offers '{key}' as {is}, not as {wanted}")]
    WrongType {
        /// The module.
        module: String,
        /// The key.
        key: String,
        /// The type of the value.
        is: &'static str,
        /// The requested type.
        wanted: &'static str,
    },
}

fn listed(offered: &[String]) -> String {
    match offered {
        [] => "nothing".to_owned(),
        offered => format!("'{}'", offered.join("', '")),
    }
}

impl Offers {
    /// Adds a value. Returns `false` if there is already one under this key.
    pub(crate) fn add<T: Send + Sync + 'static>(&mut self, key: String, value: T) -> bool {
        let offer = Offer { value: Arc::new(value), type_name: type_name::<T>() };
        self.0.insert(key, offer).is_none()
    }

    fn get<T: Send + Sync + 'static>(&self, module: &str, key: &str) -> Result<Arc<T>, OfferError> {
        let (module, key) = (module.to_owned(), key.to_owned());
        let Some(offer) = self.0.get(&key) else {
            let offered = self.0.keys().cloned().collect();
            return Err(OfferError::Absent { module, key, offered });
        };
        let (is, wanted) = (offer.type_name, type_name::<T>());
        let wrong = |_| OfferError::WrongType { module, key, is, wanted };
        offer.value.clone().downcast().map_err(wrong)
    }
}

impl fmt::Debug for Offers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let offers = self.0.iter().map(|(key, offer)| (key, offer.type_name));
        f.debug_map().entries(offers).finish()
    }
}

/// The offers of the instances that serve, by the name of their module.
#[derive(Default)]
pub(crate) struct OfferTable(ArcSwap<BTreeMap<String, Arc<Offers>>>);

impl OfferTable {
    /// Sets the offers of a module, in place of those of its previous instance.
    pub(crate) fn insert(&self, module: &str, offers: &Arc<Offers>) {
        self.0.rcu(|table| {
            let mut table = BTreeMap::clone(table);
            table.insert(module.to_owned(), offers.clone());
            table
        });
    }

    pub(crate) fn remove(&self, module: &str) {
        self.0.rcu(|table| {
            let mut table = BTreeMap::clone(table);
            table.remove(module);
            table
        });
    }

    pub(crate) fn clear(&self) {
        self.0.store(Arc::default());
    }

    pub(crate) fn get<T: Send + Sync + 'static>(
        &self,
        module: &str,
        key: &str,
    ) -> Result<Arc<T>, OfferError> {
        match self.0.load().get(module) {
            Some(offers) => offers.get(module, key),
            None => Err(OfferError::NotHere { module: module.to_owned() }),
        }
    }
}
