//! Output formats: tables for people, JSON and YAML for programs.
//!
//! Scripts parse all three formats, so columns, order of rows and headings must not change.
//! Not here: the selection of the output stream (`invocation`).

pub mod digits;
pub mod json;
pub mod screen;
pub mod secret;
pub mod stdout;
pub mod table;
pub mod value;
pub mod yaml;
