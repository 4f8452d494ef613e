//! Tests of the web interface in Chromium: `make test SUITE=browser`.

mod conflicts;
mod control_groups;
mod live;
mod long_list;
mod page;
mod repairs;
mod plugins {
    mod page;
}
mod postgres {
    mod jobs;
}
mod secrets_sync;
mod sites;
mod task_pages;
mod undo;
