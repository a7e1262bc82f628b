//! Calling services from blocking code.

use serde_json::Value;
use tokio::runtime::Handle;

use super::{CallOptions, ServiceHandle, ServiceManager};
use crate::error::CallError;
use crate::method::Method;

/// Calls services from blocking code, for example from a thread that does not belong to the
/// runtime. Created by [`ServiceManager::blocking`]. Timers and tasks run on the manager's runtime,
/// which must keep running during the call.
///
/// ```
/// # use serde::{Deserialize, Serialize};
/// # use umbel::services::{CallError, Method, ServiceManager};
/// # #[derive(Clone, Serialize, Deserialize)]
/// # struct Price { item: String }
/// # impl Method for Price { const NAME: &'static str = "price"; type Answer = u64; }
/// fn total(services: &ServiceManager) -> Result<u64, CallError> {
///     let catalog = services.blocking().service("catalog");
///     Ok(catalog.call(Price { item: "tea".into() })? + catalog.call(Price { item: "cup".into() })?)
/// }
/// # let _ = total;
/// ```
#[derive(Clone, Debug)]
pub struct BlockingServices {
    services: ServiceManager,
    runtime: Handle,
}

/// A handle for calling one service from blocking code.
#[derive(Clone, Debug)]
pub struct BlockingHandle {
    handle: ServiceHandle,
    runtime: Handle,
}

impl BlockingServices {
    pub(super) fn new(services: ServiceManager, runtime: Handle) -> Self {
        Self { services, runtime }
    }

    /// Returns a handle for the service of this name.
    #[must_use]
    pub fn service(&self, name: &str) -> BlockingHandle {
        BlockingHandle { handle: self.services.service(name), runtime: self.runtime.clone() }
    }
}

impl BlockingHandle {
    /// Calls a method and blocks until it is answered. See [`ServiceHandle::call`].
    ///
    /// # Errors
    /// Returns a [`CallError`], which reports whether the request was executed.
    ///
    /// # Panics
    /// Panics if called from asynchronous code, whose thread must not be blocked. Use a
    /// [`ServiceHandle`] there.
    pub fn call<M: Method>(&self, request: M) -> Result<M::Answer, CallError> {
        self.runtime.block_on(self.handle.call(request))
    }

    /// Calls a method with options. See [`BlockingHandle::call`].
    ///
    /// # Errors
    /// Returns a [`CallError`], which reports whether the request was executed.
    ///
    /// # Panics
    /// Panics if called from asynchronous code.
    pub fn call_with<M: Method>(
        &self,
        options: CallOptions,
        request: M,
    ) -> Result<M::Answer, CallError> {
        self.runtime.block_on(self.handle.call_with(options, request))
    }

    /// Calls a method by its name and blocks until it is answered. See
    /// [`ServiceHandle::call_json`].
    ///
    /// # Errors
    /// Returns a [`CallError`], which reports whether the request was executed.
    ///
    /// # Panics
    /// Panics if called from asynchronous code.
    pub fn call_json(&self, method: &str, request: Value) -> Result<Value, CallError> {
        self.runtime.block_on(self.handle.call_json(method, request))
    }

    /// Calls a method by its name, with options. See [`BlockingHandle::call_json`].
    ///
    /// # Errors
    /// Returns a [`CallError`], which reports whether the request was executed.
    ///
    /// # Panics
    /// Panics if called from asynchronous code.
    pub fn call_json_with(
        &self,
        options: CallOptions,
        method: &str,
        request: Value,
    ) -> Result<Value, CallError> {
        self.runtime.block_on(self.handle.call_json_with(options, method, request))
    }
}
