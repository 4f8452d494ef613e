//! Tests with real databases.

mod mariadb;
mod mongodb;
mod postgres;
mod redis;

use super::*;
