//! Name constraints of an authority (RFC 5280, 4.2.1.10), from the fields `permitted_…` and `excluded_…`, and their check at
//! issuance. `webpki` has no such check for e-mail addresses, URIs and intermediate authorities.

use x509_cert::der::asn1::{Ia5String, OctetString};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::NameConstraints;
use x509_cert::ext::pkix::constraints::name::GeneralSubtree;
use x509_cert::ext::pkix::name::GeneralName;

use super::allowed_names::is_below;
use super::idna::to_ascii;
use super::x509::alt_names;
use super::x509::certificate::ParsedCertificate;
use super::x509::extensions::{extension, find};
use coffer_sdk::{EngineError, FieldData};
use coffer_types::Cidr;

type ParseFn = fn(&str) -> Option<GeneralName>;

/// Suffixes of the fields, with the parser of their values.
const KINDS: [(&str, ParseFn); 4] = [
    ("dns_domains", |text| ascii(text).map(GeneralName::DnsName)),
    ("ip_ranges", |text| OctetString::new(text.parse::<Cidr>().ok()?.address_and_mask()).ok().map(GeneralName::IpAddress)),
    ("email_addresses", |text| ascii(text).map(GeneralName::Rfc822Name)),
    ("uri_domains", |text| ascii(text).map(GeneralName::UniformResourceIdentifier)),
];

fn ascii(text: &str) -> Option<Ia5String> {
    Ia5String::new(&*to_ascii(text)).ok()
}

fn subtrees(data: &FieldData, prefix: &str) -> Result<Option<Vec<GeneralSubtree>>, EngineError> {
    let mut subtrees = Vec::new();
    for (suffix, parse) in KINDS {
        let field = format!("{prefix}_{suffix}");
        for text in data.texts(&field)?.unwrap_or_default().iter().filter(|text| !text.is_empty()) {
            let base = parse(text).ok_or_else(|| EngineError::invalid(format!("invalid {field} value: {text:?}")))?;
            subtrees.push(GeneralSubtree { base, minimum: 0, maximum: None });
        }
    }
    Ok((!subtrees.is_empty()).then_some(subtrees))
}

/// Returns the extension; `None` without constraints.
pub(super) fn name_constraints(data: &FieldData) -> Result<Option<Extension>, EngineError> {
    match (subtrees(data, "permitted")?, subtrees(data, "excluded")?) {
        (None, None) => Ok(None),
        (permitted_subtrees, excluded_subtrees) => Ok(Some(extension(true, &NameConstraints { permitted_subtrees, excluded_subtrees })?)),
    }
}

/// The constraints of an issuer and of the authorities above it.
pub(super) struct ChainConstraints(Vec<Authority>);

struct Authority {
    constraints: Option<NameConstraints>,
    /// Indexes of its issuers. With cross-signing, there are several.
    issuers: Vec<usize>,
}

impl ChainConstraints {
    /// `chain` begins with the issuer.
    pub(super) fn new(chain: &[ParsedCertificate]) -> Self {
        let authority = |certificate: &ParsedCertificate| {
            let is_issuer = |above: &usize| !certificate.is_self_issued() && chain[*above].subject() == certificate.issuer();
            Authority { constraints: find(certificate.extensions()), issuers: (0..chain.len()).filter(is_issuer).collect() }
        };
        Self(chain.iter().map(authority).collect())
    }

    /// Checks that some path permits all alternative names among `extensions`.
    pub(super) fn check(&self, extensions: &[Extension]) -> Result<(), EngineError> {
        if self.0.iter().all(|authority| authority.constraints.is_none()) {
            return Ok(());
        }
        let names = alt_names::find(extensions).map_err(|_| EngineError::invalid("the subject alternative names could not be parsed"))?;
        let Some(name) = self.forbidden(&names.0) else { return Ok(()) };
        let name = match name {
            GeneralName::DnsName(text) | GeneralName::Rfc822Name(text) | GeneralName::UniformResourceIdentifier(text) => text.as_str(),
            _ => "an IP address of the certificate",
        };
        Err(EngineError::Invalid(format!(
            "the name constraints of the issuer's chain forbid {name}, so clients would reject the certificate"
        )))
    }

    /// Returns a forbidden name, unless a path to the top of the chain permits all `names`.
    fn forbidden<'n>(&self, names: &'n [GeneralName]) -> Option<&'n GeneralName> {
        let (mut forbidden, mut pending, mut is_visited) = (None, vec![0], vec![false; self.0.len()]);
        while let Some(at) = pending.pop() {
            if std::mem::replace(&mut is_visited[at], true) {
                continue;
            }
            let Authority { constraints, issuers } = &self.0[at];
            match constraints.as_ref().and_then(|constraints| names.iter().find(|name| !permits(constraints, name))) {
                Some(name) => forbidden = forbidden.or(Some(name)),
                None if issuers.is_empty() => return None,
                None => pending.extend(issuers),
            }
        }
        forbidden
    }
}

fn permits(constraints: &NameConstraints, name: &GeneralName) -> bool {
    let [permitted, excluded]: [Vec<bool>; 2] = [&constraints.permitted_subtrees, &constraints.excluded_subtrees]
        .map(|subtrees| subtrees.iter().flatten().filter_map(|subtree| contains(&subtree.base, name)).collect());
    (permitted.is_empty() || permitted.contains(&true)) && !excluded.contains(&true)
}

/// Reports whether `name` is in a subtree. `None` if the subtree is for another type of name.
fn contains(subtree: &GeneralName, name: &GeneralName) -> Option<bool> {
    use GeneralName::{DnsName, IpAddress, Rfc822Name, UniformResourceIdentifier as Uri};
    Some(match (subtree, name) {
        (DnsName(domain), DnsName(host)) => is_in_domain(host.as_str(), domain.as_str()),
        (Rfc822Name(mailbox), Rfc822Name(address)) if mailbox.as_str().contains('@') => {
            mailbox.as_str().eq_ignore_ascii_case(address.as_str())
        }
        (Rfc822Name(domain), Rfc822Name(address)) => is_in_domain(address.as_str().rsplit('@').next()?, domain.as_str()),
        (Uri(domain), Uri(uri)) => {
            url::Url::parse(uri.as_str()).is_ok_and(|url| url.host_str().is_some_and(|host| is_in_domain(host, domain.as_str())))
        }
        (IpAddress(range), IpAddress(address)) => {
            let (network, mask) = range.as_bytes().split_at(range.as_bytes().len() / 2);
            let mut bytes = address.as_bytes().iter().zip(network).zip(mask);
            network.len() == address.as_bytes().len() && bytes.all(|((byte, network), mask)| byte & mask == network & mask)
        }
        _ => return None,
    })
}

fn is_in_domain(host: &str, domain: &str) -> bool {
    domain.is_empty() || host.eq_ignore_ascii_case(domain) || is_below(host, domain.trim_start_matches('.'))
}
