//! Tests of the chat: in two terminals, in a simulation, in a browser, and with many readers.

#![cfg(target_os = "linux")]

mod board;
mod browser;
mod crowd;
mod guest;
mod nginx;
mod postgres;
mod simulation;
mod terminals;
