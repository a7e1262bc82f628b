//! The templates by name.

use std::collections::BTreeMap;

use super::is_name;
use crate::sandboxes::error::require;
use crate::sandboxes::manager::Shared;
use crate::sandboxes::{Level, Network, Resources, SandboxError, Template, pool};

const TEMPLATES_MAX: usize = 100;

/// The templates of one [`Sandboxes`](crate::sandboxes::Sandboxes). A name can be registered only once.
#[derive(Clone, Copy)]
pub struct Templates<'a>(pub(crate) &'a Shared);

impl Templates<'_> {
    /// Adds a template, and begins to fill its pool if it has one.
    ///
    /// The first call with the name of a built-in template replaces that template.
    ///
    /// With a [state directory](crate::sandboxes::SandboxesOptions::state_directory), the call blocks until the
    /// template is stored. The first call for a name after a restart replaces the stored template.
    /// Existing sandboxes keep the template with which they were created.
    ///
    /// # Errors
    /// Returns an error if the template is invalid or cannot be stored, the name is taken, or there
    /// are 100 templates.
    pub fn register(&self, name: &str, template: Template) -> Result<(), SandboxError> {
        require(
            is_name(name),
            "a template's name must have 1 to 64 letters, digits or -_.+ and begin with a letter or digit",
        )?;
        template.check()?;
        template.warn_of_sockets(name);
        let size = template.pool;
        if size > 0 {
            pool::check(self.0, &template, size)?;
        }
        let mut templates = self.0.templates.lock();
        let replaces = self.0.store.as_ref().is_some_and(|store| store.is_inherited(name))
            || built_in().get(name).is_some_and(|original| templates.get(name) == Some(original));
        if templates.contains_key(name) && !replaces {
            return Err(SandboxError::NameTaken(name.into()));
        }
        if templates.len() >= TEMPLATES_MAX && !replaces {
            return Err(SandboxError::full("templates", TEMPLATES_MAX));
        }
        if let Some(store) = &self.0.store {
            store.save_template(name, &template)?;
        }
        let earlier = templates.insert(name.into(), template.clone());
        drop(templates);
        if earlier.is_some_and(|earlier| earlier != template) {
            self.0.has_tools.lock().remove(name);
            pool::outdate(self.0, name);
        }
        if size > 0 {
            pool::resize(self.0, name, size);
        }
        Ok(())
    }

    /// Returns a template.
    ///
    /// # Errors
    /// Returns [`SandboxError::UnknownTemplate`].
    pub fn get(&self, name: &str) -> Result<Template, SandboxError> {
        let template = self.0.templates.lock().get(name).cloned();
        template.ok_or_else(|| SandboxError::UnknownTemplate {
            name: name.chars().take(64).collect(),
            known: self.all().into_keys().collect(),
        })
    }

    /// Returns all templates by name.
    #[must_use]
    pub fn all(&self) -> BTreeMap<String, Template> {
        self.0.templates.lock().clone()
    }
}

pub(crate) fn built_in() -> BTreeMap<String, Template> {
    use Level::{Container, Process};
    let rows = [
        ("basic-agent", Process, (1.0, 2.0, 64), "python3 pip", Network::None),
        ("code-executor", Container, (2.0, 4.0, 64), "python3 node git", Network::Restricted),
        ("data-analyst", Process, (4.0, 8.0, 64), "jupyter pandas numpy", Network::None),
        // Threads count as processes, and Chromium starts about a hundred.
        (
            "web-navigator",
            Container,
            (2.0, 4.0, 512),
            "playwright selenium chromium",
            Network::None,
        ),
    ];
    BTreeMap::from(rows.map(|(name, isolation, (cpu, memory_gb, processes), tools, network)| {
        let resources = Resources { cpu, memory_gb, processes, ..Resources::default() };
        let tools = tools.split(' ').map(String::from).collect();
        (name.into(), Template { isolation, resources, tools, network, ..Template::default() })
    }))
}
