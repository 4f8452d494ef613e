//! LDAP connection to one server.
//!
//! Requests that are sent together get their responses before the next requests are sent. Not here: sockets and TLS ([`super::super`]),
//! timeouts.

use std::ops::RangeInclusive;

use futures::{SinkExt, StreamExt};
use ldap3_proto::LdapCodec;
use ldap3_proto::control::LdapControl;
use ldap3_proto::proto::{
    LdapBindCred, LdapBindRequest, LdapDerefAliases, LdapExtendedRequest, LdapFilter, LdapMsg, LdapOp, LdapResult, LdapResultCode,
    LdapSearchRequest, LdapSearchResultEntry, LdapSearchScope,
};
use tokio_util::codec::Framed;

use super::super::{ConnectionStream, ExternalError};

/// Maximum size of a message. An entry with thousands of groups fits.
const MESSAGE_BYTES_MAX: usize = 1024 * 1024;
/// Maximum nesting depth of a message.
const MESSAGE_DEPTH_MAX: usize = 16;
/// Maximum number of entries in a search result, and their maximum total size.
const ENTRIES_MAX: usize = 4096;
const ENTRIES_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Object identifier of the StartTLS request.
const START_TLS: &str = "1.3.6.1.4.1.1466.20037";

/// LDAP connection. Closes on drop.
pub struct Connection {
    wire: Framed<Box<dyn ConnectionStream>, LdapCodec>,
    last_id: i32,
}

/// Search results.
#[derive(Default)]
struct SearchResults {
    entries: Vec<LdapSearchResultEntry>,
    bytes: usize,
}

impl SearchResults {
    fn add(&mut self, entry: LdapSearchResultEntry) -> Result<(), ExternalError> {
        self.bytes += entry.dn.len() + entry.attributes.iter().flat_map(|attribute| &attribute.vals).map(Vec::len).sum::<usize>();
        self.entries.push(entry);
        if self.entries.len() > ENTRIES_MAX || self.bytes > ENTRIES_BYTES_MAX {
            return Err(ExternalError::new(format!("a search finds more than {ENTRIES_MAX} entries, or too large ones: make it narrower")));
        }
        Ok(())
    }
}

fn failed(what: impl std::fmt::Display) -> ExternalError {
    ExternalError::new(format!("the server's answer: {what}"))
}

/// Creates an error from the server's result.
pub fn refused(what: &str, result: &LdapResult) -> ExternalError {
    ExternalError::new(format!("{what}: {:?} {}", result.code, result.message).trim_end())
}

/// Creates a search for one entry with a known name.
pub fn look_at(dn: &str, attribute: &str) -> LdapSearchRequest {
    LdapSearchRequest {
        base: dn.to_owned(),
        scope: LdapSearchScope::Base,
        aliases: LdapDerefAliases::Never,
        sizelimit: 0,
        timelimit: 0,
        typesonly: false,
        filter: LdapFilter::Present("objectClass".to_owned()),
        attrs: vec![attribute.to_owned()],
    }
}

impl Connection {
    /// Creates a connection on a stream to the server.
    pub fn new(stream: Box<dyn ConnectionStream>) -> Self {
        Self { wire: Framed::new(stream, LdapCodec::new(Some(MESSAGE_BYTES_MAX), Some(MESSAGE_DEPTH_MAX))), last_id: 0 }
    }

    /// Sends requests and returns their message ids.
    async fn send(
        &mut self,
        asked: impl IntoIterator<Item = LdapOp>,
        control: Option<LdapControl>,
    ) -> Result<RangeInclusive<i32>, ExternalError> {
        // All earlier requests are complete, so message ids can be reused.
        let first = if self.last_id > i32::MAX / 2 { 1 } else { self.last_id + 1 };
        self.last_id = first - 1;
        for op in asked {
            self.last_id += 1;
            let message = LdapMsg { msgid: self.last_id, op, ctrl: control.clone().into_iter().collect() };
            self.wire.feed(message).await.map_err(ExternalError::new)?;
        }
        self.wire.flush().await.map_err(ExternalError::new)?;
        Ok(first..=self.last_id)
    }

    async fn receive(&mut self, ids: &RangeInclusive<i32>) -> Result<LdapMsg, ExternalError> {
        let message = self.wire.next().await.ok_or_else(|| failed("it has closed the connection"))?.map_err(failed)?;
        match &message.op {
            _ if ids.contains(&message.msgid) => Ok(message),
            LdapOp::ExtendedResponse(notice) if message.msgid == 0 => Err(refused("it ends the connection", &notice.res)),
            _ => Err(failed("it is to something that was not asked")),
        }
    }

    /// Sends a bind request. The result reports whether the login succeeded.
    ///
    /// # Errors
    /// If the server sends no valid response.
    pub async fn bind(&mut self, name: &str, password: &str) -> Result<LdapResult, ExternalError> {
        let request = LdapBindRequest { version: 3, dn: name.to_owned(), cred: LdapBindCred::Simple(password.to_owned()) };
        let ids = self.send([LdapOp::BindRequest(request)], None).await?;
        match self.receive(&ids).await?.op {
            LdapOp::BindResponse(answer) => Ok(answer.res),
            _ => Err(failed("it is none to a login")),
        }
    }

    /// Sends a request that changes entries. The result reports whether the change succeeded.
    ///
    /// # Errors
    /// If the server sends no valid response: the change may have been made.
    pub async fn change(&mut self, asked: LdapOp) -> Result<LdapResult, ExternalError> {
        let ids = self.send([asked], None).await?;
        match self.receive(&ids).await?.op {
            LdapOp::AddResponse(result) | LdapOp::ModifyResponse(result) | LdapOp::DelResponse(result) => Ok(result),
            _ => Err(failed("it is none to a change")),
        }
    }

    /// Switches to TLS (StartTLS) and returns the stream for the handshake.
    ///
    /// # Errors
    /// If the server rejects the request or sends no valid response.
    pub async fn start_tls(mut self) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        let ids = self.send([LdapOp::ExtendedRequest(LdapExtendedRequest { name: START_TLS.to_owned(), value: None })], None).await?;
        match self.receive(&ids).await?.op {
            LdapOp::ExtendedResponse(answer) if answer.res.code == LdapResultCode::Success => {}
            LdapOp::ExtendedResponse(answer) => return Err(refused("it does not begin TLS", &answer.res)),
            _ => return Err(failed("it is none to STARTTLS")),
        }
        let parts = self.wire.into_parts();
        // Reject data after the response: it arrived without TLS and could have been injected.
        if parts.read_buf.is_empty() { Ok(parts.io) } else { Err(failed("something follows it before TLS")) }
    }

    /// Returns all entries that a search matches, with paging if `page` is not 0.
    ///
    /// # Errors
    /// If the result is too large, or the server rejects the search.
    pub async fn search(&mut self, asked: LdapSearchRequest, page: i64) -> Result<Vec<LdapSearchResultEntry>, ExternalError> {
        let (mut found, mut cookie) = (SearchResults::default(), Vec::new());
        loop {
            let control = (page > 0).then(|| LdapControl::SimplePagedResults { size: page, cookie: std::mem::take(&mut cookie) });
            for (result, controls) in self.gather([asked.clone()], control, &mut found).await? {
                let is_enough = asked.sizelimit > 0 && result.code == LdapResultCode::SizeLimitExceeded;
                if result.code != LdapResultCode::Success && !is_enough {
                    return Err(refused(&format!("a search below {:?}", asked.base), &result));
                }
                for control in controls {
                    if let LdapControl::SimplePagedResults { cookie: next, .. } = control {
                        cookie = next;
                    }
                }
            }
            if cookie.is_empty() {
                return Ok(found.entries);
            }
        }
    }

    /// Returns the entries that a search matches, or the server's error result.
    ///
    /// # Errors
    /// If the server sends no valid response, or the result is too large.
    pub async fn find(&mut self, asked: LdapSearchRequest) -> Result<Result<Vec<LdapSearchResultEntry>, LdapResult>, ExternalError> {
        let mut found = SearchResults::default();
        let ends = self.gather([asked], None, &mut found).await?;
        let refusal = ends.into_iter().map(|(result, _)| result).find(|result| result.code != LdapResultCode::Success);
        Ok(refusal.map_or(Ok(found.entries), Err))
    }

    /// Sends several searches at once and returns their entries. Missing entries are omitted.
    ///
    /// # Errors
    /// See [`Self::search`].
    pub async fn look_up(&mut self, asked: Vec<LdapSearchRequest>) -> Result<Vec<LdapSearchResultEntry>, ExternalError> {
        let mut found = SearchResults::default();
        for (result, _) in self.gather(asked, None, &mut found).await? {
            if !matches!(result.code, LdapResultCode::Success | LdapResultCode::NoSuchObject) {
                return Err(refused("a search", &result));
            }
        }
        Ok(found.entries)
    }

    /// Sends searches and adds their entries to `found`, until each is complete. Referrals to other servers are ignored: operators did not
    /// configure these servers.
    async fn gather(
        &mut self,
        asked: impl IntoIterator<Item = LdapSearchRequest>,
        control: Option<LdapControl>,
        found: &mut SearchResults,
    ) -> Result<Vec<(LdapResult, Vec<LdapControl>)>, ExternalError> {
        let ids = self.send(asked.into_iter().map(LdapOp::SearchRequest), control).await?;
        let (searches, mut ends) = (ids.clone().count(), Vec::new());
        while ends.len() < searches {
            let message = self.receive(&ids).await?;
            match message.op {
                LdapOp::SearchResultEntry(entry) => found.add(entry)?,
                LdapOp::SearchResultReference(_) | LdapOp::IntermediateResponse(_) => {}
                LdapOp::SearchResultDone(result) => ends.push((result, message.ctrl)),
                _ => return Err(failed("it is none to a search")),
            }
        }
        Ok(ends)
    }
}
