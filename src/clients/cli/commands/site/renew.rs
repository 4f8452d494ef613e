//! `site renew`: issues a node's API certificate with the root authority, for a node that stayed sealed until its certificate expired.
//!
//! The host comes from the operator, and only the public key from the node's file: a node must not get a certificate for another one.

use super::create::repair::renew_all;
use super::names::SiteNames;
use crate::failure::{Ending, Failure, Outcome};
use crate::input;
use crate::invocation::Invocation;
use crate::set_folder::{self, SetFolder};
use coffer_authority::{NodeAddress, NodeCertificate};
use coffer_types::{Clock as _, SystemClock};

pub(super) fn run(run: &mut Invocation) -> Outcome {
    if run.is("all") {
        return run.expect_args(0, 0).and_then(|()| renew_all(run));
    }
    run.expect_args(2, 2)?;
    if let Some(flag) = ["exec", "dry-run", "format"].iter().find(|flag| run.parsed.has(flag)) {
        return Err(Failure::local(format!("-{flag} requires -all")));
    }
    let address = NodeAddress::parse(run.arg(0)).map_err(Failure::local)?;
    let folder = SetFolder::locate()?;
    if !set_folder::nodes(None)?.contains(&address.api_url()) {
        return Err(Failure::local(format!("{} is not among the nodes in {}", address.api_url(), folder.path().display())));
    }
    let text = if run.arg(1) == "-" { input::read_text(&mut std::io::stdin()) } else { input::read_file(run.arg(1)) };
    run.print(issue(&folder, &address, &NodeCertificate::parse(&text.map_err(Failure::local)?)?)?.trim_end());
    Ok(Ending::Complete)
}

pub(super) fn issue(folder: &SetFolder, address: &NodeAddress, former: &NodeCertificate) -> Result<String, Failure> {
    let root = folder.authority()?.ok_or_else(|| Failure::local(format!("{} lacks ca.crt or ca.key", folder.path().display())))?;
    if former.host != address.host() {
        return Err(Failure::local(format!("the certificate is for {:?}, not for {:?}", former.host, address.host())));
    }
    let site = folder.nodes()?.into_iter().find(|node| node.url == address.api_url()).map(|node| node.site).unwrap_or_default();
    Ok(SiteNames::stored(folder, &site)?.issuer(&root).issue(address.host(), &former.public_key, SystemClock.now())?)
}
