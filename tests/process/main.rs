//! Tests with real server processes. The folder of a test is its suite: see `docs/contributing/testing.md`.

#![allow(clippy::unwrap_used, reason = "tests")]

mod basic;
mod browser;
mod release;
mod services;
mod sites;
mod support;
mod vault;
