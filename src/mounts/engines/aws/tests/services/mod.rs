//! Tests with other programs.

mod moto;

use super::*;
