//! The modules that a runtime starts, and their order.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::modules::config::RuntimeConfig;
use crate::modules::error::BuildError;
use crate::modules::module::{Factory, SharedModule};
use crate::modules::order::{OrderError, order};

/// Modules whose requirements and sections were checked, in the order of their start.
pub struct Plan {
    pub(crate) config: RuntimeConfig,
    /// All registered modules, also those that do not run here.
    pub(crate) factories: BTreeMap<String, Factory>,
    pub(crate) elsewhere: BTreeSet<String>,
    /// All modules that may have migrations, also those that run elsewhere.
    #[cfg(feature = "database")]
    pub(crate) with_migrations: umbel_database::__private::Program,
    /// The modules that run here, in the order of their start.
    pub(crate) modules: Vec<(String, SharedModule)>,
}

impl Plan {
    /// Creates each module once, checks the requirements, and determines the order of the start.
    ///
    /// # Errors
    /// Returns a [`BuildError`] if the modules or the configuration are inconsistent.
    pub fn new(
        factories: &[Factory],
        mut config: RuntimeConfig,
        is_on_a_node: bool,
    ) -> Result<Self, BuildError> {
        let mut made = Vec::new();
        for factory in factories {
            let module = factory.make().map_err(BuildError::Make)?;
            made.push((module.name().to_owned(), module, factory.clone()));
        }
        let mut elsewhere = config.elsewhere.clone();
        if let Some(run) = &config.run {
            let is_registered = |name: &String| made.iter().any(|(module, ..)| module == name);
            if let Some(unknown) = run.iter().find(|name| !is_registered(name)) {
                let known = made.iter().map(|(module, ..)| module.clone()).collect();
                return Err(BuildError::Unknown { module: unknown.clone(), known });
            }
        }
        // On a node, modules that do not run here are assumed to run on other nodes.
        if is_on_a_node && let Some(run) = &config.run {
            let others = made.iter().filter(|(name, ..)| !run.contains(name));
            elsewhere.extend(others.map(|(name, ..)| name.clone()));
        }
        let mut factories = BTreeMap::new();
        for (name, _, factory) in &made {
            if factories.insert(name.clone(), factory.clone()).is_some() {
                return Err(OrderError::Duplicate { module: name.clone() }.into());
            }
        }
        // A module that only another program registers may have migrations too.
        #[cfg(feature = "database")]
        let with_migrations = (made.iter().filter(|(_, it, _)| !it.migrations().is_empty()))
            .map(|(name, it, _)| (name.clone(), Some(it.migrations().to_vec())))
            .chain(
                (elsewhere.iter().filter(|it| !factories.contains_key(*it)))
                    .map(|it| (it.clone(), None)),
            )
            .collect();
        let runs = |name: &String| config.run.as_ref().is_none_or(|run| run.contains(name));
        made.retain(|(name, ..)| !elsewhere.contains(name) && runs(name));
        let requires: Vec<_> =
            made.iter().map(|(name, module, _)| (name.clone(), module.requires())).collect();
        let order = order(&requires, &elsewhere).map_err(|why| match why {
            OrderError::Missing { module, requires } if factories.contains_key(&requires) => {
                OrderError::NotRun { module, requires }
            }
            why => why,
        })?;
        config.match_sections(factories.keys().chain(&elsewhere));
        let may_have_section =
            |name: &&String| factories.contains_key(*name) || elsewhere.contains(*name);
        if let Some(unknown) = config.modules.keys().find(|name| !may_have_section(name)) {
            let known: BTreeSet<_> = factories.keys().chain(&elsewhere).cloned().collect();
            let known = known.into_iter().collect();
            return Err(BuildError::Section { module: unknown.clone(), known });
        }
        let mut modules: BTreeMap<_, _> =
            made.into_iter().map(|(name, module, _)| (name, module)).collect();
        #[cfg(not(feature = "database"))]
        if let Some((module, _)) = modules.iter().find(|(_, it)| it.needs_database()) {
            return Err(BuildError::NoDatabase { module: module.clone() });
        }
        let in_order = |name: String| {
            let module = modules.remove(&name).expect("the order contains only these modules");
            (name, module)
        };
        let modules = order.into_iter().map(in_order).collect();
        Ok(Self {
            config,
            factories,
            elsewhere,
            #[cfg(feature = "database")]
            with_migrations,
            modules,
        })
    }

    /// Returns the names of the modules in the order of their start.
    pub fn order(&self) -> impl Iterator<Item = &str> {
        self.modules.iter().map(|(name, _)| name.as_str())
    }

    /// Returns the first module that needs a database.
    pub(crate) fn needs_database(&self) -> Option<&str> {
        self.modules.iter().find(|(_, it)| it.needs_database()).map(|(name, _)| name.as_str())
    }
}

impl fmt::Debug for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.order()).finish()
    }
}
