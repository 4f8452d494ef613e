//! Host of one template: secrets, files, environment and clock.

use std::collections::{BTreeMap, HashSet};
use std::path::{Component, Path, PathBuf};

use serde_json::{Map, Value};

use super::certificate;
use super::reuse::Reuse;
use super::secrets::{FetchedSecret, SecretQuery, Secrets};
use crate::file::Owner;
use coffer_config_file::fill_address;
use coffer_template::Host;
use coffer_template::bytes::{bytes_of, text_of};
use coffer_template::functions::{check_length, text, time};
use coffer_types::{Clock, SystemClock, text::decode};

/// A file that a template writes besides its own. It is written once the template is rendered.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ExtraFile {
    /// Content in bytes.
    pub content: Vec<u8>,
    /// Mode of the file. Unset: stays as it is.
    pub mode: Option<u32>,
    /// Owner of the file.
    pub owner: Owner,
}

/// Host of a template.
pub struct TemplateSources<'s> {
    /// Shared by all templates.
    pub secrets: &'s mut Secrets,
    /// Shared by all templates of a round.
    pub reuse: &'s mut Reuse,
    /// Certificates that the template got from `reuse`.
    pub reused: HashSet<SecretQuery>,
    /// Destination of the template.
    pub rendered: Option<&'s Path>,
    /// The only folder in which the template may read and write files.
    pub sandbox: Option<&'s Path>,
    /// Fraction of the lifetime after which a certificate is replaced.
    pub threshold: f64,
    /// Files of `writeToFile`.
    pub extra_files: BTreeMap<PathBuf, ExtraFile>,
}

impl TemplateSources<'_> {
    fn secret(&mut self, path: &str, data: &[(String, String)]) -> Result<Value, String> {
        let question = SecretQuery::Secret(path.to_owned(), data.to_vec());
        self.secrets.get(question, |secrets| secrets.ask(path, data).map(|(_, answered)| answered))
    }

    fn secrets(&mut self, path: &str) -> Result<Vec<String>, String> {
        let names = self.secrets.get(SecretQuery::Names(path.to_owned()), |secrets| secrets.names(path))?;
        Ok(names.as_array().into_iter().flatten().filter_map(|name| name.as_str().map(str::to_owned)).collect())
    }

    fn pki_cert(&mut self, path: &str, data: &[(String, String)]) -> Result<Value, String> {
        let (query, threshold) = (SecretQuery::Certificate(path.to_owned(), data.to_vec()), self.threshold);
        if !self.secrets.contains(&query)
            && let Some(value) = self.reuse.find(&query, self.rendered)
        {
            self.reused.insert(query);
            return Ok(value);
        }
        self.secrets.get(query, |secrets| {
            let (response, answered) = secrets.ask(path, data)?;
            let issued =
                certificate::of_answer(&response, SystemClock.now().secs()).ok_or_else(|| format!("{path} issues no certificates"))?;
            let good_for = issued.valid_for(threshold).unwrap_or(answered.good_for);
            Ok(FetchedSecret { value: issued.value, good_for, lease: None, watched: None })
        })
    }

    /// Resolves a path of the template.
    fn path(&self, path: &str) -> Result<PathBuf, String> {
        match self.sandbox {
            Some(sandbox) => inside(sandbox, Path::new(path)).ok_or_else(|| format!("{path} is outside of the sandbox")),
            None => Ok(PathBuf::from(path)),
        }
    }

    /// Follows links. Refuses pipes and devices, whose contents can't be compared with those of the next round.
    fn file_to_write(&self, path: &str) -> Result<PathBuf, String> {
        let target = coffer_cli::regular_file_at(&self.path(path)?).map_err(|error| format!("cannot write {path}: {error}"))?;
        let target = target.ok_or_else(|| format!("cannot write {path}: it is no regular file"))?;
        self.path(&target.to_string_lossy())
    }

    fn file(&mut self, path: &str) -> Result<String, String> {
        self.secrets.reads_files = true;
        let bytes = std::fs::read(self.path(path)?).map_err(|error| format!("cannot read {path}: {error}"))?;
        Ok(decode(bytes.clone()).unwrap_or_else(|_| text_of(&bytes)))
    }

    /// `writeToFile PATH USER GROUP MODE [FLAGS] CONTENT`, where flags are `append` and `newline`.
    fn write_to_file(&mut self, arguments: &[String]) -> Result<Value, String> {
        let ([path, user, group, mode], [rest @ .., content]) =
            arguments.split_first_chunk().ok_or("needs a path, user, group and mode")?
        else {
            return Err("needs a content".to_owned());
        };
        let flags: Vec<&str> = rest.first().map(|flags| flags.split(',').map(str::trim).collect()).unwrap_or_default();
        if let Some(unknown) = flags.iter().find(|flag| !["", "append", "newline"].contains(flag)) {
            return Err(format!("supports the flags append and newline, not {unknown:?}"));
        }
        let mode = match mode.as_str() {
            "" => None,
            digits => Some(u32::from_str_radix(digits, 8).ok().filter(|mode| *mode <= 0o7777).ok_or("needs a mode such as 0600")?),
        };
        let name = |name: &String| Some(name.clone()).filter(|name| !name.is_empty());
        let path = self.file_to_write(path)?;
        let appends = flags.contains(&"append");
        let mut file = match self.extra_files.remove(&path) {
            Some(file) if appends => file,
            None if appends => ExtraFile { content: std::fs::read(&path).unwrap_or_default(), ..ExtraFile::default() },
            _ => ExtraFile::default(),
        };
        file.content.extend_from_slice(&bytes_of(content));
        if flags.contains(&"newline") {
            file.content.push(b'\n');
        }
        check_length(file.content.len())?;
        (file.mode, file.owner) = (mode, Owner { user: name(user), group: name(group) });
        self.extra_files.insert(path, file);
        Ok("".into())
    }
}

impl Host for TemplateSources<'_> {
    fn call(&mut self, name: &str, arguments: &[Value]) -> Result<Value, String> {
        let texts: Vec<String> = arguments.iter().map(text).collect::<Result<_, _>>()?;
        let first = texts.first().map(String::as_str).unwrap_or_default();
        match name {
            "secret" => self.secret(first, &data(&texts[1..])?),
            "secrets" => self.secrets(first).map(Value::from),
            "pkiCert" => self.pki_cert(first, &data(&texts[1..])?),
            "file" => self.file(first).map(Value::from),
            "writeToFile" => self.write_to_file(&texts),
            "sockaddr" => fill_address(&format!("{{{{ {} }}}}", texts.join(" "))).map(Value::from),
            "env" => Ok(std::env::var(first).ok().into()),
            "timestamp" => Ok(match first {
                "" => time::in_layout(SystemClock.now(), "2006-01-02T15:04:05Z07:00").into(),
                "unix" => SystemClock.now().secs().to_string().into(),
                layout => time::in_layout(SystemClock.now(), layout).into(),
            }),
            _ => Err("is not available here".to_owned()),
        }
    }

    fn explain_missing_field(&self, members: &Map<String, Value>, name: &str) -> Option<String> {
        let is_secret = members.contains_key("LeaseID") && members.contains_key("Data");
        is_secret.then(|| format!("a secret has no field {name}: its values are in .Data, or in .Data.data for KV version 2"))
    }
}

/// Splits `key=value` arguments.
fn data(arguments: &[String]) -> Result<Vec<(String, String)>, String> {
    let pair = |pair: &String| {
        let (key, value) = pair.split_once('=').ok_or("data must be quoted key=value pairs")?;
        Ok((key.to_owned(), value.to_owned()))
    };
    arguments.iter().map(pair).collect()
}

/// Resolves a path within a folder. `None`: the path, after symbolic links, is outside.
fn inside(folder: &Path, path: &Path) -> Option<PathBuf> {
    let joined = folder.join(path);
    if joined.components().any(|part| part == Component::ParentDir) {
        return None;
    }
    let real = joined.canonicalize().unwrap_or(joined);
    let folder = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
    real.starts_with(folder).then_some(real)
}

#[cfg(test)]
mod tests {
    use super::super::functions::DIALECT;
    use super::*;
    use crate::config::Rendering;
    use coffer_cli::{Client, Connection, Parsed};
    use coffer_template::{Delimiters, Template};

    #[test]
    fn files_are_written_besides_the_destination() {
        let folder = tempfile::tempdir().unwrap();
        let client = Client::at(Connection::read(&Parsed::default()).unwrap()).unwrap();
        let mut secrets = Secrets::new(client, Rendering::default());
        let mut reuse = Reuse::new(0.9, 0);
        let mut render = |text: &str, sandbox: Option<&Path>| {
            let text = text.replace("DIR", &folder.path().display().to_string());
            let mut sources = TemplateSources {
                secrets: &mut secrets,
                reuse: &mut reuse,
                reused: HashSet::new(),
                rendered: None,
                sandbox,
                threshold: 0.9,
                extra_files: BTreeMap::new(),
            };
            let template = Template::parse(&text, &Delimiters::default(), &DIALECT).unwrap();
            template
                .render(&mut sources, &Value::Null, coffer_template::OnMissingKey::Print)
                .map(|text| (text, sources.extra_files))
                .map_err(|error| error.to_string())
        };
        std::fs::write(folder.path().join("log"), "old\n").unwrap();
        let keystore = r#"{{ base64Decode "/u3+7Q==" | writeToFile "DIR/store" "" "" "0600" }}"#;
        let (text, files) =
            render(&format!("a{keystore}{}", r#"{{ "new" | writeToFile "DIR/log" "" "" "" "append,newline" }}"#), None).unwrap();
        assert_eq!(text, b"a");
        let file = |content: &[u8], mode| ExtraFile { content: content.to_vec(), mode, owner: Owner::default() };
        let expected = [("log", file(b"old\nnew\n", None)), ("store", file(b"\xfe\xed\xfe\xed", Some(0o600)))];
        assert_eq!(files, expected.map(|(name, file)| (folder.path().join(name), file)).into());
        let outside = folder.path().join("sandbox");
        assert!(render(keystore, Some(&outside)).unwrap_err().contains("outside of the sandbox"));
        assert!(render(r#"{{ writeToFile "DIR/x" "" "" "rw" "" }}"#, None).unwrap_err().contains("0600"));
        std::os::unix::fs::symlink(folder.path().join("log"), folder.path().join("link")).unwrap();
        let (_, files) = render(r#"{{ "x" | writeToFile "DIR/link" "" "" "" }}"#, None).unwrap();
        assert_eq!(Vec::from_iter(files.into_keys()), [folder.path().join("log")]);
        nix::unistd::mkfifo(&folder.path().join("pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert!(render(r#"{{ "x" | writeToFile "DIR/pipe" "" "" "" }}"#, None).unwrap_err().contains("no regular file"));
        // The bytes of a file are those of the output.
        std::fs::write(folder.path().join("store"), b"\xfe\xed").unwrap();
        assert_eq!(render(r#"{{ file "DIR/store" }}"#, None).unwrap().0, b"\xfe\xed");
    }

    #[test]
    fn files_outside_of_the_sandbox_are_not_readable() {
        let folder = tempfile::tempdir().unwrap();
        let sandbox = folder.path().join("in");
        std::fs::create_dir(&sandbox).unwrap();
        std::fs::write(sandbox.join("a"), "").unwrap();
        std::fs::write(folder.path().join("b"), "").unwrap();
        std::os::unix::fs::symlink(folder.path().join("b"), sandbox.join("link")).unwrap();
        let is_inside = |path: &str| inside(&sandbox, Path::new(path)).is_some();
        assert!(is_inside("a") && is_inside(&sandbox.join("a").display().to_string()));
        assert!(!is_inside("../b") && !is_inside("/etc/passwd") && !is_inside("link"));
    }
}
