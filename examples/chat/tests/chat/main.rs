//! Tests of the chat: in two terminals, in a simulation, in a browser, and with many readers.

#![cfg(target_os = "linux")]

mod browser;
mod crowd;
mod guest;
mod postgres;
mod simulation;
mod terminals;
