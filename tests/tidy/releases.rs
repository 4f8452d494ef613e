//! Only the modules `release` know other releases. Code that reads their data names them in a comment that begins with `Stored by`.

use regex::Regex;

use super::sources;

#[test]
fn only_the_modules_release_name_other_releases() {
    let mention = Regex::new(
        r"(?ix) \b(earlier|older)\ (release|build)s?\b | \bruns?\ an\ (earlier|older)\ version\b | [^.\dv]0\.[1-9]\.0\b[^.]
          | \b(c5bdec2|21ca75b|3a83311|17148a5|73e40c8|1ca6827)",
    );
    let mention = mention.expect("the pattern is valid");
    let mut violations = Vec::new();
    for file in sources("src").iter().filter(|file| !file.path.ends_with("release.rs")) {
        let mut is_about_stored_data = false;
        for (number, line) in file.code().lines().enumerate() {
            is_about_stored_data = line.contains("Stored by 0.") || is_about_stored_data && line.trim_start().starts_with("//");
            if !is_about_stored_data && mention.is_match(&format!(" {line} ")) {
                violations.push(format!("{}:{}: {}", file.name(), number + 1, line.trim()));
            }
        }
    }
    assert!(violations.is_empty(), "move these into a module `release`, or delete them:\n{}", violations.join("\n"));
}
