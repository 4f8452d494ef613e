//! Tests of the API and the command line with a running server.

#![allow(clippy::unwrap_used, reason = "tests")]

mod api;
mod cli;
mod completion;
mod dev;
mod enforcement;
mod process;
mod service;
mod single;
mod without_cloud;
