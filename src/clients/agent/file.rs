//! Replaces files atomically: readers see the old or the new content, and the new file never has wider permissions.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, chown, fchown};
use std::path::Path;

use nix::unistd::{Group, User};

use coffer_files::Access;

/// Owner of a file, by names or numbers. Unset: stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Owner {
    /// The user.
    pub user: Option<String>,
    /// The group.
    pub group: Option<String>,
}

impl Owner {
    /// Looks up the numbers.
    fn ids(&self) -> io::Result<(Option<u32>, Option<u32>)> {
        let user = |name: &str| Ok(User::from_name(name)?.map(|user| user.uid.as_raw()));
        let group = |name: &str| Ok(Group::from_name(name)?.map(|group| group.gid.as_raw()));
        Ok((number("user", self.user.as_deref(), user)?, number("group", self.group.as_deref(), group)?))
    }

    /// Changes the owner of a file.
    ///
    /// # Errors
    /// If user or group do not exist, or the system refuses.
    pub fn take(&self, path: &Path) -> io::Result<()> {
        let (user, group) = self.ids()?;
        if user.is_some() || group.is_some() { chown(path, user, group) } else { Ok(()) }
    }
}

fn number(what: &str, name: Option<&str>, find: impl Fn(&str) -> io::Result<Option<u32>>) -> io::Result<Option<u32>> {
    let Some(name) = name else { return Ok(None) };
    if let Ok(number) = name.parse() {
        return Ok(Some(number));
    }
    find(name)?.map(Some).ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, format!("no {what} {name:?}")))
}

/// Replaces the content of a file. Without a mode, the file keeps its own, or gets `0644`.
///
/// # Errors
/// If the owner does not exist, or the file cannot be written.
pub fn replace(path: &Path, content: &[u8], mode: Option<u32>, owner: &Owner) -> io::Result<()> {
    let old = fs::metadata(path).ok();
    let mode = mode.or_else(|| old.as_ref().map(|old| old.mode() & 0o777)).unwrap_or(0o644);
    let (user, group) = owner.ids()?;
    coffer_files::replace_with(path, Access { mode: Some(mode), user, group }, |file| {
        if let Some(old) = &old {
            // Ignore a failure: only root may change owners.
            let _ = fchown(&*file, Some(old.uid()), Some(old.gid()));
        }
        file.write_all(content)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_file_keeps_its_mode() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("token");
        let state = || (fs::read_to_string(&path).unwrap(), path.metadata().unwrap().mode() & 0o777);
        let nobody = Owner::default();
        replace(&path, b"a", None, &nobody).unwrap();
        assert_eq!(state(), ("a".into(), 0o644));
        replace(&path, b"b", Some(0o640), &nobody).unwrap();
        replace(&path, b"c", None, &nobody).unwrap();
        assert_eq!(state(), ("c".into(), 0o640));
        let nobody = Owner { user: Some("no-such-user".into()), group: None };
        assert_eq!(replace(&path, b"d", None, &nobody).unwrap_err().to_string(), "no user \"no-such-user\"");
        assert_eq!((state().0, fs::read_dir(folder.path()).unwrap().count()), ("c".into(), 1), "nothing is left over");
    }
}
