//! Policies for agents in the language Cedar.
//!
//! ```text
//! permit (principal == Agent::"desk", action == Action::"call", resource);
//!
//! @approval("manager")
//! permit (principal, action, resource == Tool::"refund") when { context.arguments.cents > 2500 };
//! ```
//!
//! The principal is the agent's kind. The resource is a `Tool`, a `Space` of the memory, a `Topic`, or an `Agent` kind.
//! `context` has `arguments`, `key`, `resource` (its name), `labels`, and `remaining` with `tokens` and `calls`.
//! A fraction is a `decimal`, and a `null` is left out.
//!
//! The conditions of all matching permits apply: `@approval`, `@approval("role")`, `@sandboxed("2")`,
//! `@at_most("10/60s")`, `@redact("iban, phone")` and `@record_in_full`. `@id` and `@doc` are free text.
//! `@at_most` needs an `@id`, under which its count is stored.
//!
//! Unlike in plain Cedar, a policy that cannot be evaluated denies the action. A schema finds such mistakes
//! when the policies are loaded. `shop.cedarschema` declares the arguments that `shop.cedar` reads, and Umbel adds
//! the entities, the actions and the rest of the context:
//!
//! ```text
//! type Arguments = { cents: Long, note?: String };
//! ```
//!
//! A schema is not compared with the tools. It has at most 32 records and sets, and an expression at most 32 levels.
//!
//! The feature `cedar` switches on serde_json's feature `preserve_order` for the whole program.

mod labels;
mod policies;
mod request;
mod schema;

pub use policies::Cedar;
