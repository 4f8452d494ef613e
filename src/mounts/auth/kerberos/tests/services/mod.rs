//! Tests with a real KDC.

mod client;
mod slapd;
mod tickets;

use super::*;
