//! `site create`: sets up all machines of a site from the operator's computer, with `setup`, `site invite`, `operator unseal` and
//! `site protect`.
//!
//! Each step finds its state on the machines and in the operator's files, so an interrupted command continues when it is run again.

pub(super) mod configure;
pub(super) mod defaults;
pub(super) mod key_folder;
mod lost;
pub(super) mod nodes;
pub(super) mod programs;
pub(super) mod repair;
pub(super) mod restore;

use std::cell::OnceCell;
use std::path::PathBuf;

use serde_json::json;

use crate::args::Flag;
use crate::commands::setup::steps::{Grant, Keys, MachineState};
use crate::commands::setup::{Stage, admin_name, key_counts};
use crate::commands::site::description::{self, CONFIG};
use crate::commands::site::names::{self, SiteNames};
use crate::commands::version_text;
use crate::failure::{Ending, Failure, Outcome};
use crate::files::{self, read_if_present};
use crate::input;
use crate::invitation::Invitation;
use crate::invocation::Invocation;
use crate::set_folder::{ListedNode, SetFolder};
use coffer_authority::{Authority, NodeAddress, check_site_id};
use coffer_types::{Clock, Secret, SystemClock, Timestamp, hcl};
use key_folder::{KeyFolder, PASSWORD, ROOT_TOKEN};
use programs::{Machines, Set, parse};

const NEW_SET_FLAGS: [&str; 3] = ["key-shares", "key-threshold", "new"];
const FIRST_SITE_FLAGS: [&str; 3] = ["admin", "audit-file", "backup-folder"];

pub(super) const KEYS: Flag =
    Flag::text("keys", "Folder for the keys, which the first site of a set creates. Default: the folder of the set, with -keys appended.");
pub(super) const EXEC: Flag =
    Flag::text("exec", "Shell command that runs coffer as root on the machine {host} or {address}. Default: ssh {host} sudo coffer.");
pub(super) const DURABILITY: Flag = Flag::text(
    "durability",
    "Highest protection to turn on: async or sync. Default: sync with two sites, and all of `site protect` with more.",
);
pub(super) const DRY_RUN: Flag = Flag::switch("dry-run", "Check the machines, and change nothing.");
pub(super) const FORMAT: Flag = Flag::text("format", "Output format: table, json or yaml. VAULT_FORMAT; default table.");

pub(super) const FLAGS: &[Flag] = &[
    Flag::switch("new", "Begin a new set with this site."),
    Flag::text("lost", "Sites whose machines are stopped for good, with commas between them. They are removed first. May name this site."),
    Flag::text("restore", "Snapshot from which this site begins the set again, after the loss of all sites."),
    Flag::text(
        "admin",
        "With -new or -restore: name of a user with all permissions. You are logged in as that user, and the root token is revoked.",
    ),
    Flag::number("key-shares", "With -new: number of unseal keys, or of recovery keys. Default: 5."),
    Flag::number("key-threshold", "With -new: number of keys that unseal. Default: 3."),
    Flag::text("audit-file", "With -new or -restore: audit log on each machine. Default: /var/log/coffer/audit.log."),
    Flag::text(
        "backup-folder",
        "With -new or -restore: folder for snapshots that outlives the machines, such as a network share. Default: /var/lib/coffer-backups on each machine.",
    ),
    KEYS,
    names::FLAG,
    Flag::text("include", "File whose text all nodes of the site add to their configuration, such as a seal stanza."),
    DURABILITY,
    EXEC,
    DRY_RUN,
    FORMAT,
];

struct Creation<'a> {
    run: &'a Invocation,
    site: &'a str,
    nodes: Vec<NodeAddress>,
    names: SiteNames,
    machines: Machines,
    folder: SetFolder,
    keys: KeyFolder,
    /// Key shares that the operator has entered, one on each line.
    entered_shares: OnceCell<Secret<String>>,
}

pub(super) fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(2, usize::MAX)?;
    let creation = Creation::new(run, run.arg(0), &run.parsed.args[1..])?;
    let config = run.text("include").map(input::read_file).transpose().map_err(Failure::local)?;
    config.as_deref().map(hcl::read).transpose().map_err(|error| Failure::local(format!("-include: {error}")))?;
    let states = creation.check().map_err(|failure| failure.with_advice("Nothing was changed."))?;
    let (site, urls) = (creation.site, Vec::from_iter(creation.nodes.iter().map(NodeAddress::api_url)));
    let result = if run.is("dry-run") {
        "Nothing was changed: this was a dry run. All machines are ready.".to_owned()
    } else {
        config.map_or(Ok(()), |text| creation.folder.store_site_config(site, &text))?;
        creation.install_names(&states)?;
        let created = match run.text("restore") {
            Some(file) => creation.restore(file, &states),
            None if run.is("new") => creation.begin_set(&states),
            None => creation.add_site(&states),
        };
        let result = created.map_err(|failure| failure.with_advice("Correct the cause, and run this command again: it continues."))?;
        format!("Success! The site {site:?} is running. {result}")
    };
    if run.is_structured() {
        run.print_structured(
            &json!({ "site": site, "nodes": urls, "dry_run": run.is("dry-run"), "keys": creation.keys.0, "result": result }),
        );
    } else {
        run.print(&result);
    }
    Ok(Ending::Complete)
}

impl<'a> Creation<'a> {
    fn new(run: &'a Invocation, site: &'a str, addresses: &[String]) -> Result<Self, Failure> {
        check_site_id(site).map_err(Failure::local)?;
        admin_name(run).and(key_counts(run))?;
        let is_first = run.is("new") || run.parsed.has("restore");
        if let Some(flag) = NEW_SET_FLAGS.iter().find(|flag| run.parsed.has(flag) && (!run.is("new") || run.parsed.has("restore"))) {
            return Err(Failure::local(format!("-{flag} applies only to a new set, with -new and without -restore")));
        }
        if let Some(flag) = FIRST_SITE_FLAGS.iter().find(|flag| run.parsed.has(flag) && !is_first) {
            return Err(Failure::local(format!("-{flag} applies only with -new or -restore")));
        }
        check_durability(run, !is_first)?;
        if run.parsed.has("lost") && is_first {
            return Err(Failure::local("-lost applies only to a set that still has a site, without -new and -restore"));
        }
        let machines = Machines::from_flag(run)?;
        let nodes = addresses.iter().map(|text| NodeAddress::parse(text)).collect::<Result<Vec<_>, _>>().map_err(Failure::local)?;
        if let Some((_, twice)) = nodes.iter().enumerate().find(|(at, node)| nodes[..*at].contains(node)) {
            return Err(Failure::local(format!("{twice} is named twice")));
        }
        let folder = SetFolder::locate()?;
        let keys = KeyFolder::locate(run, &folder)?;
        let names = SiteNames::chosen(run, &folder, site)?;
        Ok(Self { run, site, nodes, names, machines, folder, keys, entered_shares: OnceCell::new() })
    }

    /// Returns the state of each machine, or names all that are not ready.
    fn check(&self) -> Result<Vec<MachineState>, Failure> {
        let (mut states, mut failures) = (Vec::new(), Vec::new());
        for node in &self.nodes {
            self.run.warn(&format!("Checking {node}"));
            self.check_machine(node).map_or_else(|failure| failures.push(failure.text), |state| states.push(state));
        }
        if !failures.is_empty() {
            return Err(Failure::remote(failures.join("\n")));
        }
        if let Some(file) = self.run.text("restore") {
            return self.check_restore(file, &states).map(|()| states);
        }
        let (folder, listed, first) = (self.folder.path().display(), self.folder.nodes()?, &states[0]);
        let has_cluster = first.is_first && first.stage != Some(Stage::Prepared);
        let is_listed = listed.iter().any(|node| node.url == self.nodes[0].api_url());
        let reason = match self.run.is("new") {
            false if listed.is_empty() => format!("{folder} has no set: begin one with -new, or set COFFER_SET"),
            false if first.is_first && !is_listed => format!("{} is a node of another set", self.nodes[0]),
            true if !listed.is_empty() && !is_listed => format!("{folder} belongs to another set: set COFFER_SET to a new folder"),
            true if first.stage.is_some() && !(first.is_first && is_listed) => format!("{} is a node of another set", self.nodes[0]),
            true if self.keys.0.exists() && !has_cluster => {
                format!("{} may have the keys of another set: choose -keys", self.keys.0.display())
            }
            _ => return self.check_names(&listed).and_then(|()| self.check_lost(&states)).map(|()| states),
        };
        Err(Failure::local(reason))
    }

    /// An invitation repeats this check for its nodes, so it runs only if names may change without one.
    fn check_names(&self, listed: &[ListedNode]) -> Result<(), Failure> {
        let others = Vec::from_iter(listed.iter().filter(|node| node.site != self.site).cloned());
        if self.run.parsed.has("names") { self.names.check_overlap(self.run, &self.folder, &[], &others) } else { Ok(()) }
    }

    fn check_machine(&self, node: &NodeAddress) -> Result<MachineState, Failure> {
        self.check_release(node)?;
        parse(&self.step(node, "check", &[], "")?)
    }

    fn check_release(&self, node: &NodeAddress) -> Result<(), Failure> {
        let version = self.machines.run(node, &["version"], "")?;
        let (theirs, ours) = (version.expose().trim(), version_text("coffer"));
        if theirs != ours.trim() {
            return Err(Failure::remote(format!("{node} has {theirs:?}, and this computer {:?}: install the same release", ours.trim())));
        }
        Ok(())
    }

    fn step(&self, node: &NodeAddress, step: &str, flags: &[String], input: &str) -> Result<Secret<String>, Failure> {
        self.machines.step(self.site, node, step, flags, input)
    }

    fn begin_set(&self, states: &[MachineState]) -> Result<String, Failure> {
        if states[0].stage != Some(Stage::Done) {
            if !self.keys.0.exists() {
                self.keys.create(&self.initialize()?)?;
            }
            self.step(&self.nodes[0], "confirm", &[], "")?;
        }
        let root = Set { token: self.keys.read(ROOT_TOKEN)? };
        self.unseal(&root, &self.nodes[..1])?;
        // A run that was interrupted at its end has revoked the token, and left its file.
        let is_root_valid = root.token.is_some() && root.read("auth/token/lookup-self").is_ok();
        let admin = admin_name(self.run)?.zip(self.keys.read(PASSWORD)?);
        let set = if is_root_valid { root } else { self.log_in_as_admin()?.unwrap_or(Set { token: None }) };
        self.join(&set, &self.nodes[1..], &states[1..], true)?;
        if is_root_valid {
            if let Some((name, _)) = &admin {
                set.write(&format!("auth/userpass/users/{name}"), &json!({ "token_ttl": "12h", "token_max_ttl": "12h" }))?;
            }
            self.finish_first_site(&set, states)?;
        }
        if admin.is_some() {
            files::remove(&self.keys.0.join(ROOT_TOKEN))?;
        }
        Ok(format!("You are logged in.\n{}", self.keys.advice()))
    }

    /// Applies the defaults, and logs the operator in. The token of `root` is revoked if an administrator can replace it.
    fn finish_first_site(&self, root: &Set, states: &[MachineState]) -> Result<(), Failure> {
        defaults::apply(self.run, root, states.iter().map(|state| state.disk_free_bytes).min().unwrap_or(0))?;
        self.describe(root)?;
        match self.log_in_as_admin()? {
            Some(_) => root.run(&["token", "revoke", "-self"], None),
            None => Set { token: None }.run(&["login", "-"], root.token.as_ref().map(|token| token.expose().as_str())),
        }
        .map(drop)
    }

    fn describe(&self, set: &Set) -> Result<(), Failure> {
        set.write(CONFIG, &description::of_site(self.site, &self.folder.urls_of(self.site)?))
    }

    fn log_in_as_admin(&self) -> Result<Option<Set>, Failure> {
        let admin = admin_name(self.run)?.zip(self.keys.read(PASSWORD)?);
        admin.map(|(name, password)| defaults::log_in(name, password.expose())).transpose()
    }

    /// Initializes the first node. The key of the root authority stays on this computer.
    fn initialize(&self) -> Result<Keys, Failure> {
        let (first, now) = (&self.nodes[0], SystemClock.now());
        let root = self.folder.authority()?.map_or_else(|| Authority::generate_root(now), Ok)?;
        self.folder.store_authority(root.certificate(), Some(root.key()))?;
        self.folder.update_nodes(|_| false, &[ListedNode { url: first.api_url(), site: self.site.to_owned() }])?;
        let authority = self.names.issuer(&root).generate_intermediate(self.site, std::slice::from_ref(first), now)?;
        let grant = Grant {
            ca_pem: root.certificate().to_owned(),
            certificate: authority.certificate().to_owned(),
            private_key: authority.key().expose().clone(),
            config: self.folder.site_config(self.site)?,
        };
        let (shares, threshold) = key_counts(self.run)?;
        let mut flags = vec![format!("-key-shares={shares}"), format!("-key-threshold={threshold}")];
        flags.extend(admin_name(self.run)?.map(|name| format!("-admin={name}")));
        self.run.warn(&format!("Initializing {first}"));
        parse(&self.step(first, "initialize", &flags, &json!(grant).to_string())?)
    }

    fn root_authority(&self) -> Result<Authority, Failure> {
        let missing = || Failure::local(format!("{} lacks ca.crt or ca.key", self.folder.path().display()));
        Ok(self.names.issuer(&self.folder.authority()?.ok_or_else(missing)?))
    }

    /// Stores the authority with which `node` renews its certificate.
    fn store_authority(&self, set: &Set, node: &NodeAddress) -> Result<(), Failure> {
        let authority = self.root_authority()?.generate_intermediate(self.site, std::slice::from_ref(node), SystemClock.now())?;
        let request =
            json!({ "addresses": [node.api_url()], "certificate": authority.certificate(), "private_key": authority.key().expose() });
        set.run(&["write", &format!("-address={}", node.api_url()), "sys/sites/authority", "-"], Some(&request.to_string())).map(drop)
    }

    /// Stores the names of the site. Running nodes get them first, so that an interrupted command is repeated.
    fn install_names(&self, states: &[MachineState]) -> Result<(), Failure> {
        let former = SiteNames::stored(&self.folder, self.site)?.hosts;
        if states[0].stage == Some(Stage::Done) && former != self.names.hosts {
            for url in self.folder.urls_of(self.site)? {
                let node = NodeAddress::parse(&url).map_err(Failure::local)?;
                self.store_authority(&Set { token: None }, &node)?;
                repair::retry(|| self.has_names(&node, &former))?;
            }
        }
        self.names.store(&self.folder)
    }

    fn add_site(&self, states: &[MachineState]) -> Result<String, Failure> {
        let set = Set { token: None };
        self.remove_lost(states)?;
        self.join(&set, &self.nodes, states, states[0].stage == Some(Stage::Done))?;
        self.describe(&set)?;
        defaults::protect(self.run, &set, self.keys.read(PASSWORD)?).map(str::to_owned)
    }

    fn invitation_file(&self) -> PathBuf {
        beside(&self.folder, &format!("{}.invitation", self.site))
    }

    /// Lets `nodes` join, and unseals them. The invitation is kept until then, because a new site accepts no token for another one.
    fn join(&self, set: &Set, nodes: &[NodeAddress], states: &[MachineState], has_site: bool) -> Result<(), Failure> {
        let file = self.invitation_file();
        let is_valid = |text: &String| {
            let expires = Invitation::decode(text).ok().and_then(|invitation| Timestamp::parse_rfc3339(&invitation.expire_time));
            expires.is_some_and(|expires| expires > SystemClock.now())
        };
        let mut pending =
            Vec::from_iter(nodes.iter().zip(states).filter(|(_, state)| state.stage != Some(Stage::Done)).map(|(node, _)| node));
        let invitation = match read_if_present(&file)?.filter(is_valid) {
            Some(text) => {
                pending = nodes.iter().collect();
                Secret::new(text)
            }
            None if pending.is_empty() => Secret::default(),
            None => {
                let addresses = Vec::from_iter(pending.iter().map(ToString::to_string));
                let args = ["site", "invite", "-format=json", "-ttl=24h"].into_iter().chain(has_site.then_some("-add")).chain([self.site]);
                let created: serde_json::Value = parse(&set.run(&Vec::from_iter(args.chain(addresses.iter().map(String::as_str))), None)?)?;
                let text = Secret::new(created["invitation"].as_str().unwrap_or_default().to_owned());
                files::replace(&file, text.expose(), 0o600, None)?;
                text
            }
        };
        for node in pending {
            self.run.warn(&format!("Joining {node}"));
            self.machines.run(node, &["setup", "-join=-", &format!("-address={node}")], invitation.expose())?;
        }
        self.unseal(set, &self.nodes)?;
        files::remove(&file)
    }

    /// Prompts for the keys if the folder has none.
    fn unseal(&self, set: &Set, nodes: &[NodeAddress]) -> Result<(), Failure> {
        let shares = self.entered_shares.get().cloned().map_or_else(|| self.keys.shares(), Ok)?;
        let nodes = Vec::from_iter(nodes.iter().map(|node| format!("-node={}", node.api_url())));
        let args = Vec::from_iter(["operator", "unseal", "-all"].into_iter().chain(nodes.iter().map(String::as_str)));
        set.run(&args, Some(shares.expose().as_str()).filter(|shares| !shares.is_empty())).map(drop)
    }
}

pub(super) fn check_durability(run: &Invocation, is_further_site: bool) -> Result<(), Failure> {
    if run.text("durability").is_some_and(|level| !["async", "sync"].contains(&level) || !is_further_site) {
        return Err(Failure::local("-durability must be async or sync, and applies only to a further site"));
    }
    Ok(())
}

fn show_result(run: &Invocation, site: &str, result: &str) {
    if run.is_structured() {
        run.print_structured(&json!({ "site": site, "dry_run": run.is("dry-run"), "result": result }));
    } else {
        run.print(result);
    }
}

/// Returns a path beside the set's folder, for secrets that operators don't share.
fn beside(folder: &SetFolder, suffix: &str) -> PathBuf {
    PathBuf::from(format!("{}-{suffix}", folder.path().components().as_path().display()))
}
