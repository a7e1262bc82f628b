//! The code execution that a module owns.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout_at};
use umbel_actors::System;
use umbel_code::{Code, CodeOptions};

use crate::modules::part::Part;
use crate::modules::{Failure, Registration};

/// The workers of one instance of a module. After a reload, they end when the instance is dropped.
struct Workers {
    name: String,
    system: System,
    options: CodeOptions,
    code: OnceCell<Code>,
}

/// Lets a module own code execution, and offers it as a service.
pub(crate) fn register(
    module: &mut Registration,
    name: &str,
    options: CodeOptions,
) -> Result<(), Failure> {
    let system = module.system().clone();
    let part = Arc::new(Workers { name: name.to_owned(), system, options, code: OnceCell::new() });
    let workers = part.clone();
    let code = move || workers.code.get().expect("parts start before services").clone();
    module.service(Code::service_from(name, &part.options, code)).part(part);
    Ok(())
}

impl Part for Workers {
    fn name(&self) -> String {
        format!("code/{}", self.name)
    }

    fn start(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            self.code.get_or_try_init(|| Code::start(&self.system, self.options.clone())).await?;
            Ok(())
        })
    }

    fn serve(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn stop(&self, until: Instant) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            let Some(code) = self.code.get() else { return Vec::new() };
            let late = timeout_at(until, code.shutdown()).await.err();
            late.map(|_| format!("the workers of {} did not end in time", self.name()))
                .into_iter()
                .collect()
        })
    }
}
