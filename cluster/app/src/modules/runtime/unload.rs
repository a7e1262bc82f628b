//! Unloading modules. While a module finishes its work, other modules can be changed.

use std::sync::Arc;

use tokio::time::Instant;

use super::shared::Shared;
use crate::modules::error::UnloadError;
use crate::modules::options::Dependents;

impl Shared {
    /// Unloads a module, and with [`Dependents::Cascade`] first those that require it. Returns their
    /// names in the order in which they were stopped.
    ///
    /// A shutdown cancels this method, and then stops the modules itself.
    pub(super) async fn unload(
        self: &Arc<Self>,
        module: String,
        dependents: Dependents,
    ) -> Result<Vec<String>, UnloadError> {
        let order = || {
            let mut order = self.table.dependents(&module);
            order.push(module.clone());
            order
        };
        let turn = self.begin_change(order).await.ok_or(UnloadError::Stopped)?;
        if self.table.find(&module).is_none() {
            let known = self.known.lock().keys().cloned().collect();
            return Err(UnloadError::NotLoaded { module, known });
        }
        let mut order = order();
        if dependents == Dependents::Refuse && order.len() > 1 {
            order.pop();
            return Err(UnloadError::Required { module, dependents: order });
        }
        let _unloading = self.unloading.begin(&order);
        drop(turn);
        for module in &order {
            tokio::select! {
                biased;
                () = self.stopping() => return Err(UnloadError::Stopped),
                () = self.stop_module(module, Instant::now() + self.resources.options.drain) => {}
            }
        }
        Ok(order.clone())
    }

    /// Returns an error if the caller is a part of the module, or with [`Dependents::Cascade`] of one
    /// that requires it. Such a caller must not wait until its own module has stopped.
    pub(super) fn refuse_own_caller(
        &self,
        module: &str,
        dependents: Dependents,
    ) -> Result<(), UnloadError> {
        let mut stopped = match dependents {
            Dependents::Refuse => Vec::new(),
            Dependents::Cascade => self.table.dependents(module),
        };
        stopped.push(module.to_owned());
        let is_caller = |module: &String| {
            self.table.find(module).is_some_and(|loaded| loaded.is_caller(&self.resources.system))
        };
        match stopped.into_iter().find(is_caller) {
            Some(module) => Err(UnloadError::Caller { module }),
            None => Ok(()),
        }
    }
}
