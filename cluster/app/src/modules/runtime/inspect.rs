//! The modules as operators see them: `umbel modules`, `umbel reload` and `umbel status`.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use umbel_actors::__private::inspect::{FailingTask, View, ViewRow};

use super::Runtime;
use super::shared::Shared;
use super::task::Task;

impl View for Shared {
    fn rows(&self, visit: &mut dyn FnMut(ViewRow)) {
        for module in self.table.all().iter().map(|loaded| self.table.view(loaded)) {
            let lists = [("requires", &module.requires), ("offers", &module.services)];
            let lists = lists.iter().filter(|(_, names)| !names.is_empty());
            let lists: Vec<_> =
                lists.map(|(verb, names)| format!("{verb} {}", names.join(", "))).collect();
            visit(ViewRow {
                name: module.name,
                elsewhere: None,
                state: module.state.to_string(),
                epoch: module.generation,
                reason: lists.join("; "),
            });
        }
    }

    fn failing_tasks(&self) -> Vec<FailingTask> {
        self.table.instances().iter().flat_map(|it| &it.tasks).filter_map(Task::failing).collect()
    }

    fn reload(self: Arc<Self>, name: &str) -> Option<BoxFuture<'static, Result<(), String>>> {
        let runtime = Runtime::new(self);
        let module = runtime.modules().into_iter().find(|module| module.name == name)?;
        Some(Box::pin(
            async move { runtime.reload(&module.name).await.map_err(|why| why.to_string()) },
        ))
    }
}
