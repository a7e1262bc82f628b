//! Tests of the shop, as its customers see it.

mod customer;
mod layouts;
mod traces;
