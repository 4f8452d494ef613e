//! The packages and the container image.

use std::process::Command;

use crate::support::scripts::{run, script, target_folder};
use coffer_testkit::require;

#[test]
fn the_packages_are_built_and_the_image_starts() {
    run(script("scripts/package.sh").arg("dev"));
    let packages = std::fs::read_dir(target_folder().join("package")).unwrap().map(|entry| entry.unwrap().path());
    let lists = packages.filter_map(|package| match package.extension()?.to_str()? {
        "deb" => Some(Command::new("dpkg-deb").arg("--contents").arg(package).output().unwrap()),
        "gz" => Some(Command::new("tar").arg("-tf").arg(package).output().unwrap()),
        _ => None,
    });
    let lists: String = lists.map(|output| String::from_utf8(output.stdout).unwrap()).collect();
    for file in
        ["haproxy.cfg", "monitoring/alerts.yaml", "monitoring/dashboard.json", "kubernetes/sites.yaml", "chart/templates/_helpers.tpl"]
    {
        assert_eq!(lists.matches(&format!("share/doc/coffer/deploy/{file}\n")).count(), 2, "both packages must contain {file}");
    }
    require("debootstrap", coffer_testkit::find("debootstrap", []).filter(|_| nix::unistd::geteuid().is_root()));
    run(script("scripts/try-image.sh").arg(target_folder().join("package")));
}
