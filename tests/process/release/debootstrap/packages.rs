//! The packages and the container image.

use crate::support::scripts::{run, script, target_folder};
use coffer_testkit::require;

#[test]
fn the_packages_are_built_and_the_image_starts() {
    run(script("scripts/package.sh").arg("dev"));
    require("debootstrap", coffer_testkit::find("debootstrap", []).filter(|_| nix::unistd::geteuid().is_root()));
    run(script("scripts/try-image.sh").arg(target_folder().join("package")));
}
