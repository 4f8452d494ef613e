//! Static assets: style sheet, scripts and logo, compiled into the program. Their addresses contain a content hash, so browsers can cache
//! them.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::LazyLock;

use super::browser::Response;

const STYLE: &str = include_str!("assets/style.css");
const SCRIPT: &str = include_str!("assets/page.js");
const FORMS: &str = include_str!("assets/forms.js");
const LOGO: &str = include_str!("assets/mark.svg");

/// Hash of all assets.
pub static VERSION: LazyLock<String> = LazyLock::new(|| {
    let mut hasher = DefaultHasher::new();
    [STYLE, SCRIPT, FORMS, LOGO].hash(&mut hasher);
    format!("{:016x}", hasher.finish())
});

/// Returns the address of an asset.
pub fn at(name: &str) -> String {
    format!("/ui/assets/{}/{name}", *VERSION)
}

/// Finds the asset at `path`, which is relative to `/ui/`. The address of another version returns the current one, without caching.
pub fn find(path: &str) -> Option<Response> {
    let (version, name) = path.strip_prefix("assets/")?.split_once('/')?;
    let (content_type, text) = match name {
        "style.css" => ("text/css; charset=utf-8", STYLE),
        "page.js" => ("text/javascript; charset=utf-8", SCRIPT),
        "forms.js" => ("text/javascript; charset=utf-8", FORMS),
        "mark.svg" => ("image/svg+xml", LOGO),
        _ => return None,
    };
    let keep = if version == *VERSION { "public, max-age=31536000, immutable" } else { "no-store" };
    Some(Response::new(200, content_type, text).with("cache-control", keep).with("x-content-type-options", "nosniff"))
}
