//! The sections of modules whose names a variable cannot spell.

use std::sync::Arc;

use serde_json::Value;
use umbel_config::__private::merge_variables;

use super::RuntimeConfig;

impl RuntimeConfig {
    /// Gives the variables for `MY_SHOP` to the module `my-shop`, unless another known module has that spelling too.
    pub(crate) fn match_sections<'a>(&mut self, known: impl Iterator<Item = &'a String>) {
        let known = Vec::from_iter(known);
        for section in Vec::from_iter(self.modules.keys().cloned()) {
            let mut modules = known.iter().filter(|it| spelling(it) == spelling(&section));
            if let Some(&module) = modules.next()
                && modules.all(|other| *other == module)
                && *module != section
            {
                self.merge_section(&section, module);
            }
        }
    }

    /// Merges two sections, unless the program has set one of them.
    fn merge_section(&mut self, from: &str, to: &str) {
        let is_set = |name: &str| self.modules.contains_key(name) && self.written(name).is_none();
        if is_set(from) || is_set(to) {
            return;
        }
        let Some(tree) = self.tree.as_mut().map(Arc::make_mut) else { return };
        if merge_variables(tree, &["modules", from], &["modules", to])
            && let Some(merged) = tree.get("modules").and_then(|it| it.get(to))
            && let Ok(merged) = merged.read::<Value>()
        {
            self.modules.remove(from);
            self.modules.insert(to.to_owned(), merged);
        }
    }
}

/// Returns a module's name as a part of the name of a variable.
pub(crate) fn spelling(module: &str) -> String {
    module.to_uppercase().replace('-', "_")
}
