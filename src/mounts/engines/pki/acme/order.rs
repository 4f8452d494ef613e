//! Orders: the identifiers for one certificate, and the certificate once the client has proved control of all of them.
//!
//! Rows: `acme/order/ACCOUNT/ID`; `acme/end/SECONDS.ACCOUNT.ID`, sorted by expiration; and `acme/issued/SERIAL`, the account of a
//! certificate.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use x509_cert::ext::pkix::BasicConstraints;

use super::authorization::{self, Authorization, State, is_id};
use super::identifier::{self, Identifier};
use super::problem::{AcmeError, BAD_CSR, MALFORMED, ORDER_NOT_READY, as_problem, refused};
use super::{AccountRequest, JSON, account, jws};
use crate::pki::certs::{self, time_name};
use crate::pki::issue::{self, IssueRequest as Certificate};
use crate::pki::names::requested_names;
use crate::pki::role::Role;
use crate::pki::validity::{LeafNotAfter, format_time, parse_time};
use crate::pki::x509::alt_names::AltNames;
use crate::pki::x509::key_type::KeyType;
use crate::pki::x509::request::SigningRequest;
use crate::pki::x509::subject::{COMMON_NAME, part};
use crate::pki::x509::{extensions, pem};
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::{AlarmClock, EngineError, FieldData, Page, Reply, Storage};
use coffer_types::{Timestamp, Ttl};

pub const ORDERS: &str = "acme/order/";
pub const ENDS: &str = "acme/end/";
pub const ISSUED: &str = "acme/issued/";

/// How long a client may take for all challenges.
const LIFE: Ttl = Ttl(24 * 3600);
/// Maximum length of a common name (RFC 5280, A.1).
const COMMON_NAME_MAX: usize = 64;

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Issued {
    serial: String,
    issuer: String,
    /// Expiration, in seconds since 1970. Stored by 0.3.0: none.
    #[serde(default)]
    not_after: Option<u64>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct AcmeOrder {
    identifiers: Vec<Identifier>,
    pub authorizations: Vec<String>,
    /// Expiration, in seconds since 1970.
    expires: u64,
    certificate: Option<Issued>,
}

fn row(account_id: &str, id: &str) -> String {
    format!("{ORDERS}{account_id}/{id}")
}

/// Returns the row that leads to an expired order.
fn end_row(at: u64, account_id: &str, id: &str) -> String {
    format!("{ENDS}{}.{account_id}.{id}", time_name(at))
}

impl AcmeOrder {
    fn status(&self, account_id: &str, now: Timestamp, storage: &mut Storage<'_>) -> Result<&'static str, EngineError> {
        if self.certificate.is_some() {
            return Ok("valid");
        }
        if now.secs() >= self.expires {
            return Ok("invalid");
        }
        let mut is_ready = true;
        for id in &self.authorizations {
            match storage.get_json::<Authorization>(&authorization::row(account_id, id))?.map(|authorization| authorization.state) {
                Some(State::Valid { .. }) => {}
                Some(State::Pending | State::Checking(_)) => is_ready = false,
                Some(State::Invalid { .. } | State::Deactivated) | None => return Ok("invalid"),
            }
        }
        Ok(if is_ready { "ready" } else { "pending" })
    }

    fn reply(&self, ctx: &AccountRequest<'_>, storage: &mut Storage<'_>, id: &str) -> Result<Reply, AcmeError> {
        let url = ctx.directory.url(&format!("order/{id}"));
        let authorizations = self.authorizations.iter().map(|id| ctx.directory.url(&format!("authorization/{id}")));
        let mut output = json!({
            "status": self.status(ctx.account_id, ctx.call.now, storage)?,
            "expires": format_time(self.expires),
            "identifiers": self.identifiers,
            "authorizations": authorizations.collect::<Vec<_>>(),
            "finalize": format!("{url}/finalize"),
        });
        if self.certificate.is_some() {
            output["certificate"] = format!("{url}/cert").into();
        }
        Ok(super::json(JSON, &output)?.with_header("location", url))
    }
}

fn load(ctx: &AccountRequest<'_>, storage: &mut Storage<'_>, id: &str) -> Result<AcmeOrder, AcmeError> {
    let result = if is_id(id) { storage.get_json(&row(ctx.account_id, id))? } else { None };
    result.ok_or_else(|| refused(MALFORMED, "the account has no such order"))
}

/// Describes the orders of an account for operators.
pub fn of_account(account_id: &str, now: Timestamp, storage: &mut Storage<'_>) -> Result<Vec<Value>, EngineError> {
    let mut orders = Vec::new();
    for id in storage.list(&row(account_id, ""), &Page { after: None, limit: usize::MAX })? {
        let Some(order) = storage.get_json::<AcmeOrder>(&row(account_id, &id))? else { continue };
        let issued = order.certificate.as_ref();
        orders.push(json!({
            "order_id": id,
            "status": order.status(account_id, now, storage)?,
            "identifiers": Vec::from_iter(order.identifiers.iter().map(Identifier::text)),
            "cert_serial_number": issued.map(|issued| issued.serial.replace('-', ":")).unwrap_or_default(),
            "cert_expiry": issued.map(|issued| format_time(issued.not_after.unwrap_or(order.expires))).unwrap_or_default(),
            "order_expiry": format_time(order.expires),
        }));
    }
    Ok(orders)
}

/// `POST acme/new-order`.
pub fn create(ctx: &AccountRequest<'_>, storage: &mut Storage<'_>) -> Result<Reply, AcmeError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Payload {
        identifiers: Vec<identifier::IdentifierPayload>,
        not_before: Option<String>,
        not_after: Option<String>,
    }
    let payload: Payload = jws::read(ctx.payload)?;
    if payload.not_before.is_some() || payload.not_after.is_some() {
        return Err(refused(MALFORMED, "notBefore and notAfter are not supported: the role says how long certificates are good"));
    }
    let identifiers = identifier::read(&payload.identifiers, &ctx.directory.role)?;
    let (entropy, expires) = (ctx.call.mount.entropy.as_ref(), ctx.call.now.plus(LIFE).secs());
    let mut authorizations = Vec::new();
    for identifier in &identifiers {
        let id = random_uuid(entropy);
        storage.put_json(&authorization::row(ctx.account_id, &id), &Authorization::new(ctx, identifier, expires));
        authorizations.push(id);
    }
    let (id, order) = (random_uuid(entropy), AcmeOrder { identifiers, authorizations, expires, certificate: None });
    storage.put_json(&row(ctx.account_id, &id), &order);
    storage.put_json(&end_row(expires, ctx.account_id, &id), &true);
    Ok(order.reply(ctx, storage, &id)?.with_status(201))
}

/// `POST acme/order/ID`.
pub fn read(ctx: &AccountRequest<'_>, storage: &mut Storage<'_>, id: &str) -> Result<Reply, AcmeError> {
    load(ctx, storage, id)?.reply(ctx, storage, id)
}

/// `POST acme/account/ID/orders`: the unexpired ones among the first thousand.
pub fn list(ctx: &AccountRequest<'_>, storage: &mut Storage<'_>) -> Result<Reply, AcmeError> {
    let mut urls = Vec::new();
    for id in storage.list(&format!("{ORDERS}{}/", ctx.account_id), &Page::default())? {
        let Some(order) = storage.get_json::<AcmeOrder>(&row(ctx.account_id, &id))? else { continue };
        if order.status(ctx.account_id, ctx.call.now, storage)? != "invalid" {
            urls.push(ctx.directory.url(&format!("order/{id}")));
        }
    }
    Ok(super::json(JSON, &json!({ "orders": urls }))?)
}

/// `POST acme/order/ID/finalize`: issues the certificate for a certificate signing request with the ordered identifiers.
pub async fn finalize(ctx: &AccountRequest<'_>, storage: &mut Storage<'_>, id: &str) -> Result<Reply, AcmeError> {
    #[derive(Deserialize)]
    struct Payload {
        csr: String,
    }
    let (payload, mut order): (Payload, _) = (jws::read(ctx.payload)?, load(ctx, storage, id)?);
    let status = order.status(ctx.account_id, ctx.call.now, storage)?;
    if status != "ready" {
        return Err(refused(ORDER_NOT_READY, format!("order is status {status}, needs to be in ready state")));
    }
    let der = super::decode(&payload.csr).ok_or_else(|| refused(MALFORMED, "csr is not base64 for URLs without padding"))?;
    let request = SigningRequest::of_der(&der).map_err(|text| refused(BAD_CSR, text))?;
    let common_name = part(&request.subject, COMMON_NAME);
    check(ctx, &order, &request, &common_name)?;

    let role = bounded(ctx);
    role.check_key(KeyType::of(&request.key)).map_err(as_problem(BAD_CSR))?;
    let names =
        requested_names(&role, &names_of(&order.identifiers, &common_name, &ctx.directory.role), None).map_err(as_problem(BAD_CSR))?;
    let certificate = Certificate { role, names, subject: None, key: request.key, others: Vec::new(), private: Map::new() };
    let issuer = &ctx.directory.issuer;
    // ACME clients renew automatically, so an earlier expiration is no error.
    let beyond = match issuer.issuer.leaf_not_after_behavior {
        LeafNotAfter::Err => LeafNotAfter::Truncate,
        other => other,
    };
    let certified =
        issue::sign_and_keep(ctx.call, storage, &certificate, issuer, &FieldData::default(), beyond).await.map_err(as_problem(BAD_CSR))?;

    storage.put_json(&[ISSUED, &certified.serial].concat(), &ctx.account_id);
    storage.delete(&end_row(order.expires, ctx.account_id, id));
    // The certificate can be downloaded until it expires.
    order.expires = order.expires.max(certified.validity.not_after);
    storage.put_json(&end_row(order.expires, ctx.account_id, id), &true);
    order.certificate =
        Some(Issued { serial: certified.serial, issuer: issuer.issuer.issuer_id.clone(), not_after: Some(certified.validity.not_after) });
    storage.put_json(&row(ctx.account_id, id), &order);
    let mut account = ctx.account.clone();
    account.busy_until = account.busy_until.max(order.expires);
    account::save(storage, ctx.account_id, &account);
    order.reply(ctx, storage, id)
}

/// Rejects a certificate signing request with other names than the order.
fn check(ctx: &AccountRequest<'_>, order: &AcmeOrder, request: &SigningRequest, common_name: &str) -> Result<(), AcmeError> {
    let names = AltNames::of(&request.extensions);
    if Identifier::of_request(common_name, &names).as_ref() != Some(&order.identifiers) {
        let ordered = order.identifiers.iter().map(Identifier::text).collect::<Vec<_>>().join(", ");
        return Err(refused(BAD_CSR, format!("the certificate request must name what was ordered, and nothing else: {ordered}")));
    }
    if extensions::find::<BasicConstraints>(&request.extensions).is_some_and(|constraints| constraints.ca) {
        return Err(refused(BAD_CSR, "the certificate request is one for an authority"));
    }
    if jws::is_same_key(&ctx.account.key, &request.key) {
        return Err(refused(BAD_CSR, "certificate public key must not match account key"));
    }
    Ok(())
}

/// Returns the directory's role, limited to the maximum validity of ACME.
fn bounded(ctx: &AccountRequest<'_>) -> Role {
    let (role, mount, longest) = (ctx.directory.role.clone(), ctx.call.mount, ctx.directory.config.max_ttl);
    let or = |own: u64, mount: Ttl| if own == 0 { mount.0 } else { own };
    let last = ctx.call.now.plus(Ttl(longest));
    let is_sooner = parse_time(&role.not_after).is_some_and(|time| time <= last.secs());
    Role {
        ttl: or(role.ttl, mount.default_ttl).min(longest),
        max_ttl: or(role.max_ttl, mount.max_ttl).min(longest),
        not_after: if is_sooner { role.not_after.clone() } else { String::new() },
        // Set below.
        require_cn: false,
        ..role
    }
}

/// Returns the fields of an issue request with `identifiers` as its names. If `role` requires a common name, it is one of them.
fn names_of(identifiers: &[Identifier], common_name: &str, role: &Role) -> FieldData {
    let texts = |is_dns: bool| {
        let of_sort = identifiers.iter().filter(|identifier| matches!(identifier, Identifier::Dns(_)) == is_dns);
        of_sort.map(Identifier::text).collect::<Vec<_>>()
    };
    let dns = texts(true);
    let is_usable = |name: &&String| name.len() <= COMMON_NAME_MAX;
    let asked_for = dns.iter().find(|name| role.use_csr_common_name && name.eq_ignore_ascii_case(common_name));
    let common_name = asked_for.or_else(|| dns.iter().find(|_| role.require_cn)).filter(is_usable);
    let fields = [
        ("common_name", common_name.cloned().unwrap_or_default().into()),
        ("exclude_cn_from_sans", true.into()),
        ("alt_names", dns.into()),
        ("ip_sans", texts(false).into()),
    ];
    FieldData(fields.into_iter().map(|(name, value): (&str, Value)| (name.to_owned(), value)).collect())
}

/// `POST acme/order/ID/cert`: the certificate chain.
pub fn certificate(ctx: &AccountRequest<'_>, storage: &mut Storage<'_>, id: &str) -> Result<Reply, AcmeError> {
    let order = load(ctx, storage, id)?;
    let Some(issued) = &order.certificate else {
        let status = order.status(ctx.account_id, ctx.call.now, storage)?;
        return Err(refused(ORDER_NOT_READY, format!("order is status {status}, needs to be in valid state")));
    };
    let missing = || refused(MALFORMED, "the certificate is no longer kept: order another one");
    let der = certs::load(storage, &issued.serial)?.ok_or_else(missing)?;
    let issuer = ctx.engine.signers.open(storage, &issued.issuer).map_err(|_| missing())?;
    let chain = [&der].into_iter().chain(&issuer.chain).map(|der| format!("{}\n", pem::encode(pem::CERTIFICATE, der)));
    Ok(crate::pki::fetch::raw("application/pem-certificate-chain", chain.collect::<String>()))
}

/// Deletes at most `most` expired orders. Returns whether there may be more.
pub fn remove_ended(storage: &mut Storage<'_>, clock: &AlarmClock, most: usize) -> Result<bool, AcmeError> {
    let mut ended = storage.list(ENDS, &Page { after: None, limit: most })?;
    ended.retain(|name| certs::time_in_name(name).is_some_and(|end| clock.is_after_second(end)));
    for name in &ended {
        storage.delete(&[ENDS, name].concat());
        let mut parts = name.splitn(3, '.').skip(1);
        let (Some(account_id), Some(id)) = (parts.next(), parts.next()) else { continue };
        let row = row(account_id, id);
        let Some(order) = storage.get_json::<AcmeOrder>(&row)? else { continue };
        order.authorizations.iter().for_each(|id| storage.delete(&authorization::row(account_id, id)));
        if let Some(issued) = &order.certificate {
            storage.delete(&[ISSUED, &issued.serial].concat());
        }
        storage.delete(&row);
    }
    Ok(ended.len() == most)
}
