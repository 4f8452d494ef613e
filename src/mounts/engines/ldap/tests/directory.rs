//! A directory in memory: as much of one as the engine's requests need. As some do, it refuses a password that an account has already.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{SinkExt, StreamExt};
use ldap3_proto::LdapCodec;
use ldap3_proto::proto::{
    LdapBindCred, LdapBindResponse, LdapFilter, LdapModifyType, LdapMsg, LdapOp, LdapPartialAttribute, LdapResult, LdapResultCode,
    LdapSearchResultEntry, LdapSearchScope,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::io::DuplexStream;
use tokio_util::codec::Framed;

type Entry = BTreeMap<String, Vec<Vec<u8>>>;

#[derive(Default)]
struct State {
    entries: BTreeMap<String, Entry>,
    /// Result of all changes.
    refusal: Option<LdapResultCode>,
    changes: usize,
}

#[derive(Clone, Default)]
pub struct Directory(Arc<Mutex<State>>);

fn ended(code: LdapResultCode) -> LdapResult {
    LdapResult { code, matcheddn: String::new(), message: String::new(), referral: Vec::new() }
}

impl Directory {
    /// With accounts: distinguished names, which begin with the `cn`, and passwords.
    pub fn with(accounts: &[(&str, &str)]) -> Self {
        let directory = Self::default();
        for (dn, password) in accounts {
            let cn = dn.split([',', '=']).nth(1).unwrap();
            let entry = [("cn", cn), ("userpassword", password)].map(|(name, value)| (name.to_owned(), vec![value.into()]));
            directory.state().entries.insert((*dn).to_owned(), entry.into());
        }
        directory
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// From now on, it refuses all changes; or none.
    pub fn refuse(&self, code: Option<LdapResultCode>) {
        self.state().refusal = code;
    }

    /// Returns the number of changes.
    pub fn changes(&self) -> usize {
        self.state().changes
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.state().entries.len()
    }

    /// Returns the value of an attribute, if it has one.
    pub fn value(&self, dn: &str, attribute: &str) -> Option<Vec<u8>> {
        self.state().entries.get(dn)?.get(attribute)?.first().cloned()
    }

    /// Returns whether an account can log in with a password.
    pub fn lets_in(&self, dn: &str, password: &str) -> bool {
        self.value(dn, "userpassword").is_some_and(|right| right == password.as_bytes())
    }

    fn search(&self, base: &str, scope: &LdapSearchScope, filter: &LdapFilter) -> Vec<String> {
        let is_asked_for = |dn: &str, entry: &Entry| match filter {
            LdapFilter::Equality(name, value) => {
                dn.ends_with(base) && entry.get(&name.to_lowercase()).is_some_and(|values| values.contains(&value.clone().into()))
            }
            _ => *scope == LdapSearchScope::Base && dn == base,
        };
        self.state().entries.iter().filter(|(dn, entry)| is_asked_for(dn, entry)).map(|(dn, _)| dn.clone()).collect()
    }

    fn change(&self, requested: LdapOp) -> LdapResultCode {
        let mut state = self.state();
        if let Some(code) = &state.refusal {
            return code.clone();
        }
        match requested {
            LdapOp::AddRequest(requested) => {
                let entry = requested.attributes.into_iter().map(|attribute| (attribute.atype.to_lowercase(), attribute.vals)).collect();
                if state.entries.insert(requested.dn, entry).is_some() {
                    return LdapResultCode::EntryAlreadyExists;
                }
            }
            LdapOp::DelRequest(dn) if state.entries.remove(&dn).is_none() => return LdapResultCode::NoSuchObject,
            LdapOp::ModifyRequest(requested) => {
                let Some(entry) = state.entries.get_mut(&requested.dn) else { return LdapResultCode::NoSuchObject };
                for change in requested.changes {
                    let LdapPartialAttribute { atype, vals } = change.modification;
                    assert_eq!(change.operation, LdapModifyType::Replace, "the engine does nothing else by itself");
                    if atype != "racfAttributes" && entry.get(&atype.to_lowercase()) == Some(&vals) {
                        return LdapResultCode::ConstraintViolation;
                    }
                    entry.insert(atype.to_lowercase(), vals);
                }
            }
            _ => {}
        }
        state.changes += 1;
        LdapResultCode::Success
    }

    pub async fn serve(self, stream: DuplexStream) {
        let mut wire = Framed::new(stream, LdapCodec::default());
        while let Some(Ok(LdapMsg { msgid, op, .. })) = wire.next().await {
            let answers = match op {
                LdapOp::BindRequest(requested) => {
                    let is_right = matches!(&requested.cred, LdapBindCred::Simple(password) if self.lets_in(&requested.dn, password));
                    let code = if is_right { LdapResultCode::Success } else { LdapResultCode::InvalidCredentials };
                    vec![LdapOp::BindResponse(LdapBindResponse { res: ended(code), saslcreds: None })]
                }
                LdapOp::SearchRequest(requested) => {
                    let result = self.search(&requested.base, &requested.scope, &requested.filter).into_iter();
                    let result = result.map(|dn| LdapOp::SearchResultEntry(LdapSearchResultEntry { dn, attributes: Vec::new() }));
                    result.chain([LdapOp::SearchResultDone(ended(LdapResultCode::Success))]).collect()
                }
                requested @ LdapOp::AddRequest(_) => vec![LdapOp::AddResponse(ended(self.change(requested)))],
                requested @ LdapOp::DelRequest(_) => vec![LdapOp::DelResponse(ended(self.change(requested)))],
                requested @ LdapOp::ModifyRequest(_) => vec![LdapOp::ModifyResponse(ended(self.change(requested)))],
                _ => return,
            };
            for response in answers {
                wire.send(LdapMsg::new(msgid, response)).await.unwrap();
            }
        }
    }
}
