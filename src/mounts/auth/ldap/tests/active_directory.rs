//! Mock of Active Directory, which runs on Windows only: user principal names and `tokenGroups`.

use futures::{SinkExt, StreamExt};
use ldap3_proto::LdapCodec;
use ldap3_proto::proto::{
    LdapBindCred, LdapBindResponse, LdapFilter, LdapMsg, LdapOp, LdapPartialAttribute, LdapResult, LdapResultCode, LdapSearchResultEntry,
};
use tokio::io::DuplexStream;
use tokio_util::codec::Framed;

const BASE: &str = "DC=corp,DC=example";
const BOB: &str = "CN=Bob Example,OU=People,DC=corp,DC=example";

fn ended(code: LdapResultCode) -> LdapResult {
    LdapResult { code, matcheddn: String::new(), message: String::new(), referral: Vec::new() }
}

fn entry(dn: &str, attribute: &str, vals: Vec<Vec<u8>>) -> LdapOp {
    let attributes = vec![LdapPartialAttribute { atype: attribute.to_owned(), vals }];
    LdapOp::SearchResultEntry(LdapSearchResultEntry { dn: dn.to_owned(), attributes })
}

/// SID of a built-in group.
fn builtin(id: u8) -> Vec<u8> {
    vec![1, 2, 0, 0, 0, 0, 0, 5, 32, 0, 0, 0, id, 2, 0, 0]
}

/// Matches the user principal name, and an account name that differs from it.
fn matches_bob(filter: &LdapFilter) -> bool {
    match filter {
        LdapFilter::Or(filters) => filters.iter().any(matches_bob),
        LdapFilter::Equality(name, value) => {
            [("userPrincipalName", "bob@corp.example"), ("sAMAccountName", "rexample")].contains(&(name.as_str(), value.as_str()))
        }
        _ => false,
    }
}

/// Starts a mock with the user `bob@corp.example`, who has two groups. One of them was deleted.
pub async fn serve(stream: DuplexStream) {
    let mut wire = Framed::new(stream, LdapCodec::default());
    while let Some(Ok(LdapMsg { msgid, op, .. })) = wire.next().await {
        let mut answers = Vec::new();
        match op {
            LdapOp::BindRequest(requested) => {
                let is_right = ["bob@corp.example", BOB].contains(&requested.dn.as_str())
                    && requested.cred == LdapBindCred::Simple("of-bob".to_owned());
                let code = if is_right { LdapResultCode::Success } else { LdapResultCode::InvalidCredentials };
                answers.push(LdapOp::BindResponse(LdapBindResponse { res: ended(code), saslcreds: None }));
            }
            LdapOp::SearchRequest(requested) => {
                let result = match (requested.base.as_str(), requested.attrs[0].as_str()) {
                    (BASE, "samaccountname") if matches_bob(&requested.filter) => Some(entry(BOB, "sAMAccountName", vec![b"Bob".to_vec()])),
                    (BOB, "tokenGroups") => Some(entry(BOB, "tokenGroups", vec![builtin(32), builtin(33)])),
                    ("<SID=S-1-5-32-544>", _) => Some(entry("CN=Administrators,CN=Builtin,DC=corp,DC=example", "", Vec::new())),
                    _ => None,
                };
                let code = if result.is_some() || requested.base == BASE { LdapResultCode::Success } else { LdapResultCode::NoSuchObject };
                answers.extend(result.into_iter().chain([LdapOp::SearchResultDone(ended(code))]));
            }
            _ => return,
        }
        for response in answers {
            wire.send(LdapMsg::new(msgid, response)).await.unwrap();
        }
    }
}
