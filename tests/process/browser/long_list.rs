//! A folder with more names than a browser displays at once.

use std::time::Duration;

use serde_json::json;

use crate::support::browser::Browser;
use crate::support::page::first_run;
use coffer_testkit::cluster::Node;
use coffer_testkit::{free_ports, wait_until};

/// A multiple of the page size: no further page follows the last one.
const NAMES: usize = 3000;
const WRITERS: usize = 8;

#[test]
fn scrolling_a_long_list_keeps_only_a_part_of_it_in_the_page() {
    let browser = Browser::start();
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::new(folder.path(), "long", "long-0", free_ports(), &[]);
    node.start();
    let (root, _) = first_run(&browser, &node);
    node.put_ok("sys/mounts/list", &root, &json!({ "type": "kv" }));
    std::thread::scope(|scope| {
        for writer in 0..WRITERS {
            let (node, root) = (&node, &root);
            scope.spawn(move || {
                for n in (writer..NAMES).step_by(WRITERS) {
                    node.put_ok(&format!("list/n{n:04}"), root, &json!({ "a": 1 }));
                }
            });
        }
    });

    browser.open(&format!("http://127.0.0.1:{}/ui/secrets/list/", node.port));
    browser.sees("n0000");
    wait_until("the last name is visible", Duration::from_secs(60), || {
        browser.script("window.scrollTo(0, document.body.scrollHeight)");
        browser.text().contains(&format!("n{:04}", NAMES - 1))
    });
    assert!(!browser.text().contains("Show more"), "there is no further page");
    let rows = browser.script("return document.querySelectorAll('[data-rows] li').length").as_u64().unwrap();
    assert!(rows < 2500, "{rows} rows are in the page");
    // Removed rows return at their position when scrolling back.
    assert!(!browser.text().contains("n0300"));
    browser.script("document.querySelector('[data-rows] li[aria-hidden]').scrollIntoView()");
    browser.sees("n0300");
    let names = "return [...document.querySelectorAll('[data-rows] li a')].map(link => link.textContent).join()";
    let names = browser.script(names);
    let names: Vec<&str> = names.as_str().unwrap().split(',').collect();
    assert!(names.is_sorted() && names[0] == "n0000", "{names:?}");
}
