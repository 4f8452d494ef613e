//! `site renew`: issues a node's API certificate with the root authority, for a node that stayed sealed until its certificate expired.
//!
//! The host comes from the operator, and only the public key from the node's file: a node must not get a certificate for another one.

use crate::failure::{Ending, Failure, Outcome};
use crate::input;
use crate::invocation::Invocation;
use crate::set_folder::{self, SetFolder};
use coffer_authority::{NodeAddress, NodeCertificate};
use coffer_types::{Clock as _, SystemClock};

pub(super) fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(2, 2)?;
    let address = NodeAddress::parse(run.arg(0)).map_err(Failure::local)?;
    let folder = SetFolder::locate()?;
    let path = folder.path().display();
    if !set_folder::nodes()?.contains(&address.api_url()) {
        return Err(Failure::local(format!("{} is not among the nodes in {path}", address.api_url())));
    }
    let root = folder.authority()?.ok_or_else(|| Failure::local(format!("{path} lacks ca.crt or ca.key")))?;
    let text = if run.arg(1) == "-" { input::read_text(&mut std::io::stdin()) } else { input::read_file(run.arg(1)) };
    let former = NodeCertificate::parse(&text.map_err(Failure::local)?)?;
    if former.host != address.host() {
        return Err(Failure::local(format!("the certificate is for {:?}, not for {:?}", former.host, address.host())));
    }
    run.print(root.issue(address.host(), &former.public_key, SystemClock.now())?.trim_end());
    Ok(Ending::Complete)
}
