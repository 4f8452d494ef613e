//! `pki verify-sign` and `pki list-intermediates`: whether one issuer has issued another.

use serde_json::{Map, Value};
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::args::Flag;
use crate::call::ApiCall;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, keys_of, members_of};
use crate::output::table;
use coffer_types::pem;

/// The commands of this file.
pub const COMMANDS: &[Command] = &[
    Command {
        name: "pki verify-sign",
        summary: "Check whether one issuer has issued another",
        arguments: "PARENT CHILD",
        examples: &["pki verify-sign pki/issuer/root pki_int/issuer/default"],
        flags: &[],
        prints: OutputKind::Format,
        run: verify_sign,
    },
    Command {
        name: "pki list-intermediates",
        summary: "List the issuers that an issuer has issued",
        arguments: "PARENT [CHILD...]",
        examples: &["pki list-intermediates pki/issuer/root", "pki list-intermediates pki/issuer/root pki_int other/issuer/default"],
        flags: &[
            Flag::switch("subject_match", "Compare the names in the certificates. Default: true."),
            Flag::switch("key_id_match", "Compare the key ids in the certificates. Default: true."),
            Flag::switch("direct_sign", "Verify the child's signature with the parent's key. Default: true."),
            Flag::switch("indirect_sign", "Verify the child's chain up to the parent. Default: true."),
            Flag::switch("path_match", "Look for the parent in the child's ca_chain. Default: false."),
            Flag::switch("use_names", "Print names of issuers instead of ids, if they have names."),
        ],
        prints: OutputKind::Format,
        run: list_intermediates,
    },
];

/// The results in the order of the output, each with the flag that selects it.
const RESULTS: [(&str, &str); 5] = [
    ("subject_match", "subject_match"),
    ("path_match", "path_match"),
    ("trust_match", "indirect_sign"),
    ("key_id_match", "key_id_match"),
    ("signature_match", "direct_sign"),
];

/// Certificate and chain of an issuer, in DER.
struct IssuerCerts {
    own: Vec<u8>,
    chain: Vec<Vec<u8>>,
}

impl IssuerCerts {
    fn read(client: &Client, path: &str) -> Result<Self, Failure> {
        let answer =
            client.envelope(&ApiCall::get(path).unwrapped()).map_err(|error| error.during(&format!("Failed to read issuer: {path}")))?;
        let issuer = members_of(&answer.unwrap_or_default());
        let der = |text: Option<&Value>| {
            let block = pem::first_block(text.and_then(Value::as_str).unwrap_or_default().as_bytes());
            block.map(|block| block.der).map_err(|error| Failure::local(format!("{path} has no valid certificate: {error}")))
        };
        let chain = issuer.get("ca_chain").and_then(Value::as_array).into_iter().flatten();
        Ok(Self { own: der(issuer.get("certificate"))?, chain: chain.map(|one| der(Some(one))).collect::<Result<_, _>>()? })
    }

    /// Compares this issuer with a possible child, in the order of [`RESULTS`].
    fn relation(&self, child: &Self) -> Result<[bool; 5], Failure> {
        let parse = |der| X509Certificate::from_der(der).map(|(_, cert)| cert).map_err(|error| Failure::local(error.to_string()));
        let (parent, issued) = (parse(&self.own)?, parse(&child.own)?);
        let chain = child.chain.iter().map(|der| parse(der)).collect::<Result<Vec<_>, _>>()?;
        Ok([
            parent.subject().as_raw() == issued.issuer().as_raw(),
            child.chain.contains(&self.own),
            is_trusted(&parent, &issued, &chain),
            subject_key_id(&parent).is_some_and(|id| authority_key_id(&issued) == Some(id)),
            has_signed(&parent, &issued),
        ])
    }
}

fn has_signed(parent: &X509Certificate<'_>, child: &X509Certificate<'_>) -> bool {
    child.verify_signature(Some(parent.public_key())).is_ok()
}

/// Reports whether `child` is trusted if `parent` is: directly, or through certificates of `chain`.
fn is_trusted(parent: &X509Certificate<'_>, child: &X509Certificate<'_>, chain: &[X509Certificate<'_>]) -> bool {
    let mut current = child;
    // Each step uses another certificate, so a circle ends.
    for _ in 0..=chain.len() {
        if parent.subject().as_raw() == current.issuer().as_raw() && has_signed(parent, current) {
            return true;
        }
        let next = chain.iter().find(|cert| cert.subject().as_raw() == current.issuer().as_raw() && has_signed(cert, current));
        let Some(next) = next else { return false };
        current = next;
    }
    false
}

fn subject_key_id<'c>(cert: &'c X509Certificate<'_>) -> Option<&'c [u8]> {
    cert.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
        _ => None,
    })
}

fn authority_key_id<'c>(cert: &'c X509Certificate<'_>) -> Option<&'c [u8]> {
    cert.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(id) => id.key_identifier.as_ref().map(|id| id.0),
        _ => None,
    })
}

fn verify_sign(run: &mut Invocation) -> Outcome {
    match run.parsed.args.len() {
        0 => return Err(Failure::local("Not enough arguments (expected potential issuer and issued, got nothing)")),
        1 => return Err(Failure::local("Not enough arguments (expected both potential issuer and issued, got only one)")),
        2 => {}
        got => return Err(Failure::local(format!("Too many arguments (expected only potential issuer and issued, got {got} arguments)"))),
    }
    let (parent, child, client) = (run.path(0), run.path(1), run.client()?);
    let results = IssuerCerts::read(&client, &parent)?.relation(&IssuerCerts::read(&client, &child)?)?;
    let results = RESULTS.iter().zip(results).map(|((name, _), result)| ((*name).to_owned(), result));
    if run.is_structured() {
        run.print_structured(&Value::Object(results.map(|(name, result)| (name, result.into())).collect()));
    } else {
        let rows = results.map(|(name, result)| vec![name, result.to_string()]).collect();
        run.print(&format!("issuer:{parent}\nissued:{child}\n\n{}", table::with_heading(&["field", "value"], rows)));
    }
    Ok(Ending::Complete)
}

fn list_intermediates(run: &mut Invocation) -> Outcome {
    if run.parsed.args.is_empty() {
        return Err(Failure::local("Not enough arguments (expected potential parent, got nothing)"));
    }
    let client = run.client()?;
    let parent = IssuerCerts::read(&client, &run.path(0))?;
    let mut children: Vec<String> = (1..run.parsed.args.len()).map(|at| run.path(at)).collect();
    if children.is_empty() {
        let mounts = client.envelope(&ApiCall::get("sys/mounts").unwrapped()).map_err(|error| error.during("Failed to list mounts"))?;
        let mounts = members_of(&mounts.unwrap_or_default());
        let is_pki = |mount: &Value| mount.get("type").is_some_and(|kind| kind == "pki");
        children = mounts.iter().filter(|(_, mount)| is_pki(mount)).map(|(path, _)| path.trim_end_matches('/').to_owned()).collect();
    }
    let is_selected = |flag: &str| if run.parsed.has(flag) { run.is(flag) } else { flag != "path_match" };
    let mut matches = Map::new();
    for child in &children {
        for issuer in issuers(&client, child, run.is("use_names"))? {
            let results = parent.relation(&IssuerCerts::read(&client, &issuer)?)?;
            let is_match = RESULTS.iter().zip(results).all(|((_, flag), result)| result || !is_selected(flag));
            matches.insert(issuer, is_match.into());
        }
    }
    matches.sort_keys();
    if run.is_structured() {
        run.print_structured(&Value::Object(matches));
    } else {
        let rows = matches.iter().map(|(issuer, is_match)| vec![issuer.clone(), is_match.to_string()]).collect();
        run.print(&table::with_heading(&["intermediate", "match?"], rows));
    }
    Ok(Ending::Complete)
}

/// Returns the path of an issuer, or those of all issuers of a mount.
fn issuers(client: &Client, path: &str, uses_names: bool) -> Result<Vec<String>, Failure> {
    if path.contains("/issuer/") {
        return Ok(vec![path.to_owned()]);
    }
    let list =
        client.find(&ApiCall::list(format!("{path}/issuers")).unwrapped()).map_err(|error| error.during("Failed to list issuers"))?;
    let list = list.unwrap_or_default();
    let name = |id: &str| {
        let name = list.get("data")?.get("key_info")?.get(id)?.get("issuer_name")?.as_str().filter(|name| !name.is_empty());
        name.filter(|_| uses_names).map(str::to_owned)
    };
    let ids = keys_of(&list).unwrap_or_default();
    Ok(ids.into_iter().map(|id| format!("{path}/issuer/{}", name(&id).unwrap_or(id))).collect())
}
