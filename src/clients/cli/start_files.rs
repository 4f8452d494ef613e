//! `-autocomplete-install` and `-autocomplete-uninstall`: adds completion to the start files of the installed shells.
//!
//! A file is replaced atomically; links are followed. Not here: the completion (`complete`).

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use super::complete;
use super::failure::Failure;
use coffer_files::Access;

/// Suffix of added lines, by which they are found again.
const MARKER: &str = "# by -autocomplete-install";

/// Adds completion to the start files. The result lists the changed files.
///
/// # Errors
/// If there are no start files, or all of them have completion.
pub fn install(program: &str) -> Result<Failure, Failure> {
    let own = env::current_exe().map_err(|error| Failure::local(format!("cannot find the path of this program: {error}")))?;
    let own = own.display().to_string().replace('\'', "'\\''");
    let mut changed = Vec::new();
    for (shell, path) in files(&home()?, program) {
        let line = format!("source <('{own}' completion {shell}) {}", mark(program));
        let add = |text: &str| match shell {
            "fish" => complete::script(shell, program),
            _ if text.lines().any(|line| line.ends_with(&mark(program))) => Some(text.to_owned()),
            _ if text.is_empty() || text.ends_with('\n') => Some(format!("{text}{line}\n")),
            _ => Some(format!("{text}\n{line}\n")),
        };
        changed.extend(change(&path, add)?);
    }
    report(
        changed,
        "completion is already installed, or there is no start file of bash, zsh or fish",
        "completion installed, restart the shell",
    )
}

/// Removes completion from the start files.
///
/// # Errors
/// If no start file has completion.
pub fn uninstall(program: &str) -> Result<Failure, Failure> {
    let mut changed = Vec::new();
    for (shell, path) in files(&home()?, program) {
        let remove = |text: &str| match shell {
            "fish" => None,
            _ => Some(text.split_inclusive('\n').filter(|line| !line.trim_end().ends_with(&mark(program))).collect()),
        };
        changed.extend(change(&path, remove)?);
    }
    report(changed, "completion is not installed", "completion removed, restart the shell")
}

fn mark(program: &str) -> String {
    format!("{MARKER} of {program}")
}

fn report(changed: Vec<PathBuf>, error: &str, message: &str) -> Result<Failure, Failure> {
    if changed.is_empty() {
        return Err(Failure::local(error));
    }
    let lines: Vec<String> = changed.iter().map(|path| format!("{}: {message}", path.display())).collect();
    Ok(Failure::output(lines.join("\n")))
}

fn home() -> Result<PathBuf, Failure> {
    env::var_os("HOME").filter(|home| !home.is_empty()).map(PathBuf::from).ok_or_else(|| Failure::local("HOME is not set"))
}

/// Returns the start files of the installed shells. fish has a file for each program.
fn files(home: &Path, program: &str) -> Vec<(&'static str, PathBuf)> {
    let fish = home.join(".config/fish");
    let start = [("bash", home.join(".bashrc")), ("zsh", home.join(".zshrc"))].into_iter().filter(|(_, path)| path.is_file());
    start.chain(fish.is_dir().then(|| ("fish", fish.join(format!("completions/{program}.fish"))))).collect()
}

/// Replaces the contents of a file with the result of `edit`, or removes the file for `None`. Returns the path if the file changed.
fn change(path: &Path, edit: impl Fn(&str) -> Option<String>) -> Result<Option<PathBuf>, Failure> {
    let failed = |error: io::Error| Failure::local(format!("cannot change {}: {error}", path.display()));
    let before = match fs::read_to_string(path) {
        Ok(text) => Some(text),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => return Err(failed(error)),
    };
    let after = edit(before.as_deref().unwrap_or_default());
    if after == before {
        return Ok(None);
    }
    match after {
        Some(text) => replace(path, &text).map_err(failed)?,
        None => fs::remove_file(path).map_err(failed)?,
    }
    Ok(Some(path.to_owned()))
}

fn replace(path: &Path, text: &str) -> io::Result<()> {
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    let mode = fs::metadata(&path).ok().map(|metadata| metadata.mode() & 0o7777);
    coffer_files::replace(&path, text.as_bytes(), Access { mode, ..Access::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_file_keeps_its_link_and_mode() {
        use std::os::unix::fs::{PermissionsExt, symlink};
        let folder = tempfile::tempdir().unwrap();
        let [real, link] = ["real", "link"].map(|name| folder.path().join(name));
        fs::write(&real, "a\n").unwrap();
        fs::set_permissions(&real, fs::Permissions::from_mode(0o600)).unwrap();
        symlink(&real, &link).unwrap();
        assert_eq!(change(&link, |text| Some(format!("{text}b\n"))).unwrap(), Some(link.clone()));
        assert_eq!(change(&link, |text| Some(text.to_owned())).unwrap(), None);
        assert!(link.is_symlink());
        assert_eq!(fs::read_to_string(&real).unwrap(), "a\nb\n");
        assert_eq!(fs::metadata(&real).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(change(&folder.path().join("none"), |_| None).unwrap(), None);
    }
}
