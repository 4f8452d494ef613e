//! `site attach`: does for a release what `site create` does for machines on the operator's computer.
//!
//! Each step finds its state in the release and in the operator's files, so an interrupted command continues when it is run again.

mod restore;

use std::time::{Duration, Instant};

use serde_json::Value;

use super::release::{INVITATION, Object, RESTORING, Release, STATUS, Settings};
use crate::args::Flag;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::commands::setup::server::{probe, store_authority};
use crate::commands::setup::steps::Keys;
use crate::commands::site::REPLICATION_STATUS;
use crate::commands::site::create::key_folder::{KeyFolder, PASSWORD, share_name};
use crate::commands::site::create::programs::{Set, parse};
use crate::commands::site::create::repair::retry;
use crate::commands::site::create::{DURABILITY, KEYS, check_durability, defaults};
use crate::commands::site::description::{self, CONFIG};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::set_folder::{ListedNode, SetFolder};
use crate::token_file;
use coffer_authority::{Authority, NodeAddress};
use coffer_types::{Ttl, go_duration};

pub const COMMAND: Command = Command {
    name: "site attach",
    summary: "Take the keys of a first site from its Helm release, or invite a further one, and protect the set as far as its sites allow",
    arguments: "[[CONTEXT/]NAMESPACE/]RELEASE...",
    examples: &[
        "site attach coffer/eu",
        "site attach us/coffer/us ap/coffer/ap",
        "site attach -lost eu",
        "site attach -restore=set.snap eu",
    ],
    flags: &[
        Flag::switch("lost", "Each release replaces the site of its name, which is stopped for good."),
        Flag::text("restore", "Snapshot from which one release with join=true begins the set again, after the loss of all sites."),
        KEYS,
        DURABILITY,
        Flag::time("timeout", "Time limit of each wait for the pods. Default: 10m."),
    ],
    prints: OutputKind::Log,
    run,
};

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The operator's own token.
const SET: Set = Set { token: None };

struct Attachment<'a> {
    run: &'a Invocation,
    release: Release,
    settings: Settings,
    /// URL of the site's API.
    url: String,
    folder: SetFolder,
    keys: KeyFolder,
    timeout: Duration,
}

fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(1, usize::MAX)?;
    if run.parsed.has("restore") && (run.is("lost") || run.parsed.args.len() > 1) {
        return Err(Failure::local("-restore takes one release, and excludes -lost"));
    }
    let attachments = run.parsed.args.iter().map(|text| Attachment::new(run, text)).collect::<Result<Vec<_>, _>>()?;
    check_durability(run, !run.parsed.has("restore") && attachments.iter().any(|attachment| attachment.settings.joins))?;
    for attachment in attachments {
        let result =
            attachment.attach().map_err(|failure| failure.with_advice("Correct the cause, and run this command again: it continues."))?;
        run.print(format!("Success! The site {:?} is running at {}. {result}", attachment.settings.site, attachment.url).trim_end());
    }
    Ok(Ending::Complete)
}

impl<'a> Attachment<'a> {
    fn new(run: &'a Invocation, text: &str) -> Result<Self, Failure> {
        let release = Release::parse(text)?;
        let settings =
            release.read(Object::Site).map_err(|failure| failure.during(&format!("Error finding the release {text}")))?.settings()?;
        if (run.is("lost") || run.parsed.has("restore")) && !settings.joins {
            return Err(Failure::local(format!("{text} begins a set of its own: a release that replaces a site needs join=true")));
        }
        let (url, folder) = (settings.address()?.api_url(), SetFolder::locate()?);
        let (keys, timeout) = (KeyFolder::locate(run, &folder)?, run.parsed.time("timeout").map_or(TIMEOUT_DEFAULT, Ttl::duration));
        Ok(Self { run, release, settings, url, folder, keys, timeout })
    }

    fn attach(&self) -> Result<String, Failure> {
        if let Some(file) = self.run.text("restore") {
            return self.restore(file);
        }
        if self.release.read(Object::Keys)?.get(RESTORING).is_some() {
            return Err(Failure::local("A restore of this release was interrupted: add -restore"));
        }
        if self.check_member().is_err() {
            if self.settings.joins && !self.release.read(Object::Site)?.is_done() {
                self.invite()?;
            }
            self.await_job()?;
        }
        self.take_keys()?;
        // A removed site still responds with its id, and must get neither an authority nor the operator's token.
        if self.folder.urls_of(&self.settings.site)?.is_empty() {
            let (folder, site) = (self.folder.path().display(), &self.settings.site);
            return Err(Failure::local(format!(
                "{folder} has no site {site:?}: set COFFER_SET. If the site was removed, delete its data and install it again, as in \
                 docs/tasks/kubernetes.md#a-lost-site"
            )));
        }
        if !self.settings.joins && self.settings.is_internal() && self.check_member().is_err() {
            return Ok(format!("This computer can't reach it, so you are not logged in.\n{}", self.keys.advice()));
        }
        retry(|| self.check_member())?;
        self.update_authority()?;
        retry(|| self.release.finish())?;
        self.release.await_pods(self.timeout)?;
        self.update_list()?;
        let password = self.keys.read(PASSWORD)?;
        let is_only_site = self.folder.nodes()?.len() == 1;
        if let Some(password) = password.as_ref().filter(|_| is_only_site) {
            defaults::log_in(&self.settings.admin, password.expose())?;
        }
        // A set without a description gets one with `site protect`.
        if description::has_any_site(&SET.read(CONFIG)?) {
            self.describe()?;
        }
        Ok(if self.settings.joins {
            defaults::protect(self.run, &SET, password)?.to_owned()
        } else if is_only_site && password.is_some() {
            format!("You are logged in.\n{}", self.keys.advice())
        } else {
            String::new()
        })
    }

    fn root(&self) -> Result<Authority, Failure> {
        let missing = || format!("{} has no set with ca.key: attach the first site, or set COFFER_SET", self.folder.path().display());
        self.folder.authority()?.ok_or_else(|| Failure::local(missing()))
    }

    fn client(&self) -> Result<Client, Failure> {
        self.settings.client(&self.url, self.root()?.certificate())
    }

    /// Checks that the site responds at its host, with a certificate of the set.
    fn check_member(&self) -> Result<(), Failure> {
        let (site, url) = (&self.settings.site, &self.url);
        let failed = |reason| Failure::remote(format!("{url} must lead from this computer to the service of {site:?}, but: {reason}"));
        let status = probe(&self.client()?, REPLICATION_STATUS).map_err(failed)?;
        if status["site_id"] == *site { Ok(()) } else { Err(failed(format!("it reports the site {}", status["site_id"]))) }
    }

    /// Keeps an invitation with which the site has been activated. Any other one may have expired.
    fn invite(&self) -> Result<(), Failure> {
        self.root()?;
        let (site, keys) = (self.settings.site.as_str(), self.release.read(Object::Keys)?);
        let is_taken = SET.members()?.iter().any(|member| member["id"] == site && member["api_address"].is_string());
        if is_taken && keys.get(INVITATION).is_some() {
            return Ok(());
        }
        if is_taken && !self.run.is("lost") {
            return Err(Failure::remote(format!("The set has a site {site:?}. If this release replaces it, use -lost.")));
        }
        let names = self.settings.names()?;
        let created = if is_taken {
            let replace = |flag| SET.run(&["site", "replace", "-force", "-ttl=24h", flag, site, &self.url], None);
            replace("-dry-run")?;
            names.store(&self.folder)?;
            replace("-format=json")?
        } else {
            let names = format!("-names={}", Vec::from_iter(names.hosts.iter().map(NodeAddress::host)).join(","));
            SET.run(&["site", "invite", "-format=json", "-ttl=24h", &names, site, &self.url], None)?
        };
        let created: Value = parse(&created)?;
        self.release.update(&keys, &[(INVITATION, created["invitation"].as_str())]).map(drop)
    }

    /// Polls until `check` succeeds. Its error is the reason for waiting.
    fn wait<T>(&self, check: impl Fn() -> Result<T, Failure>) -> Result<T, Failure> {
        let (began, mut reported, site) = (Instant::now(), String::new(), &self.settings.site);
        loop {
            let reason = match check() {
                Ok(result) => return Ok(result),
                Err(failure) => Vec::from_iter(failure.text.split_whitespace()).join(" "),
            };
            if began.elapsed() >= self.timeout {
                return Err(Failure::remote(format!("Waited {} for {site:?}: {reason}", go_duration(self.timeout))));
            }
            if reason != reported {
                self.run.warn(&format!("Waiting for {site:?}: {reason}"));
                reported = reason;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn await_job(&self) -> Result<(), Failure> {
        self.wait(|| match self.release.read(Object::Site)? {
            site if site.is_done() => Ok(()),
            site => Err(Failure::remote(site.get(STATUS).unwrap_or("its job has not begun"))),
        })
    }

    /// Moves the keys of a new set to this computer. The release loses them last.
    fn take_keys(&self) -> Result<(), Failure> {
        let stored = self.release.read(Object::Keys)?;
        let shares = Vec::from_iter((1..=u8::MAX).filter_map(|number| stored.get(&share_name(number))).map(str::to_owned));
        let Some(root) = stored.root()?.filter(|_| !shares.is_empty()) else { return Ok(()) };
        if self.folder.is_in_use() && self.folder.authority()?.is_none_or(|own| own.certificate() != root.certificate()) {
            let folder = self.folder.path().display();
            return Err(Failure::local(format!(
                "{folder} belongs to another set. For a further site of it, install the release with join=true."
            )));
        }
        if !self.keys.0.exists() {
            self.keys.create(&Keys { shares, root_token: None, password: stored.get(PASSWORD).map(str::to_owned) })?;
        } else if !self.keys.shares()?.expose().lines().eq(&shares) {
            return Err(Failure::local(format!("{} may have the keys of another set: choose -keys", self.keys.0.display())));
        }
        self.folder.store_authority(root.certificate(), Some(root.key()))?;
        self.update_list()?;
        self.release.update(&stored, &Vec::from_iter(stored.keys().map(|key| (key, None))))?;
        self.run.warn(&format!("The keys have moved to {}, and the authority to {}", self.keys.0.display(), self.folder.path().display()));
        Ok(())
    }

    /// Replaces the release's authority if the root or the site's hosts have changed.
    fn update_authority(&self) -> Result<(), Failure> {
        let (root, secret) = (self.root()?, self.release.read(Object::Authority)?);
        let former = secret.authority()?.filter(|former| self.settings.check_authority(former).is_ok());
        let names = self.settings.names()?;
        let former = former.filter(|former| former.names().len() == names.hosts.len());
        if former.as_ref().is_some_and(|former| root.has_issued(former.certificate())) {
            return Ok(());
        }
        let authority = self.settings.generate_authority(&root)?;
        // With the same hosts, the nodes keep their authority, which clients of a former root may still need.
        if former.is_none() {
            let others = Vec::from_iter(self.folder.nodes()?.into_iter().filter(|node| node.site != self.settings.site));
            names.check_overlap(self.run, &self.folder, &[self.settings.address()?], &others)?;
            store_authority(&self.authorized_client()?, std::slice::from_ref(&self.url), &authority)?;
        }
        self.release.store_authority(&secret, &authority, root.certificate(), None).map(drop)
    }

    /// The operator of a single site may never have reached it to log in.
    fn authorized_client(&self) -> Result<Client, Failure> {
        match self.keys.read(PASSWORD)? {
            Some(password) if self.folder.nodes()?.len() == 1 => self.settings.log_in(&self.client()?, password.expose()),
            _ => Ok(self.client()?.with_token(token_file::find()?)),
        }
    }

    fn describe(&self) -> Result<(), Failure> {
        SET.write(CONFIG, &description::of_site(&self.settings.site, std::slice::from_ref(&self.url)))
    }

    fn update_list(&self) -> Result<(), Failure> {
        let own = ListedNode { url: self.url.clone(), site: self.settings.site.clone() };
        self.settings.names()?.store(&self.folder)?;
        self.folder.update_nodes(|node| node.site == own.site && node.url != own.url, std::slice::from_ref(&own))
    }
}
