//! Verifies a user's password with the directory, and reads name and groups.
//!
//! Not here: policies, which each auth method grants.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use ldap3_proto::proto::{LdapFilter, LdapResult, LdapResultCode, LdapSearchResultEntry};
use tokio::time::timeout;

use super::config::Config;
use super::entries::{is_disabled, only, texts, values};
use super::pool::Pool;
use coffer_sdk::external::ldap::{Connection, Servers, dn, look_at, refused};
use coffer_sdk::external::{Connector, ExternalError};

/// Timeout for the first response on a pooled connection, which may be broken.
const KEPT_ANSWER_MAX: Duration = Duration::from_secs(5);
/// Maximum depth of nested groups.
const LEVELS_MAX: usize = 10;
/// Maximum number of groups of a user.
const GROUPS_MAX: usize = 4096;
/// Maximum number of groups in one search.
const GROUPS_AT_ONCE: usize = 64;

/// Result of a login.
pub(crate) enum LoginOutcome {
    Right(DirectoryUser),
    /// Whether the user exists. `None` if the directory does not distinguish that from a wrong password.
    Wrong(Option<bool>),
}

/// Authenticated user.
pub(crate) struct DirectoryUser {
    /// Value of the attribute in `userattr`.
    pub(crate) name: String,
    pub(crate) groups: BTreeSet<String>,
    /// Whether the entry has a mark of a disabled or locked account.
    pub(crate) is_disabled: bool,
}

pub(crate) struct Directory {
    pub(crate) config: Config,
    pool: Arc<Pool>,
}

impl Directory {
    /// Does not connect yet.
    pub(crate) fn open(config: Config, connector: Arc<dyn Connector>) -> Result<Self, String> {
        Ok(Self { pool: Pool::new(Servers::new(&config.servers, connector)?), config })
    }

    /// Verifies username and password. The timeout includes waiting for a connection.
    ///
    /// # Errors
    /// If the directory cannot be reached, or the configuration does not fit it. The text is for operators.
    pub(crate) async fn log_in(&self, name: &str, password: &str) -> Result<LoginOutcome, ExternalError> {
        // A bind without a password is anonymous and would succeed.
        if password.is_empty() {
            return Ok(LoginOutcome::Wrong(None));
        }
        self.with_timeout(self.respond(name, password)).await
    }

    /// Returns a user who is already authenticated, or `None` if the directory has no entry. Searches anonymously if no account is
    /// configured.
    ///
    /// # Errors
    /// See [`Self::log_in`].
    pub(crate) async fn look_up(&self, name: &str) -> Result<Option<DirectoryUser>, ExternalError> {
        self.with_timeout(async {
            let _permit = self.pool.permit().await?;
            let (mut connection, entry) = self.search_for_user(name).await?;
            if self.config.anonymous_group_search {
                self.be_searcher(&mut connection).await?;
            }
            let user = match entry {
                Some(entry) => Some(self.user(&mut connection, &entry, name).await?),
                None => None,
            };
            self.release(connection);
            Ok(user)
        })
        .await
    }

    async fn with_timeout<T>(&self, work: impl Future<Output = Result<T, ExternalError>>) -> Result<T, ExternalError> {
        let longest = self.config.servers.request_timeout();
        let late = || ExternalError::new(format!("no response within {} seconds", longest.as_secs()));
        timeout(longest, work).await.unwrap_or_else(|_| Err(late()))
    }

    async fn respond(&self, name: &str, password: &str) -> Result<LoginOutcome, ExternalError> {
        let _permit = self.pool.permit().await?;
        let (mut connection, matched) = self.find(name).await?;
        let login_name = matched.as_ref().map_or_else(|| self.config.login_name(name), |entry| entry.dn.clone());
        let result = connection.bind(&login_name, password).await?;
        // An unknown user takes as long as others, and is refused even if the bind succeeds.
        let is_right = (matched.is_some() || !self.config.discovers()) && is_right(&result)?;
        let entry = match matched {
            None if is_right && !self.config.discovers() => Some(self.own_entry(&mut connection, &login_name, name).await?),
            matched => matched,
        };
        let is_known = self.config.discovers().then_some(entry.is_some());
        self.be_searcher(&mut connection).await?;
        let outcome = match entry.filter(|_| is_right) {
            Some(entry) => LoginOutcome::Right(self.user(&mut connection, &entry, name).await?),
            None => LoginOutcome::Wrong(is_known),
        };
        self.release(connection);
        Ok(outcome)
    }

    async fn user(&self, connection: &mut Connection, entry: &LdapSearchResultEntry, name: &str) -> Result<DirectoryUser, ExternalError> {
        Ok(DirectoryUser {
            groups: self.groups(connection, &entry.dn, name).await?,
            name: self.name_of(entry)?,
            is_disabled: is_disabled(entry),
        })
    }

    /// Returns a connection to the pool if it is bound as the account that searches.
    fn release(&self, connection: Connection) {
        if self.config.has_account() && !self.config.anonymous_group_search {
            self.pool.keep(connection);
        }
    }

    /// Returns a connection, with the user's entry if users are searched for before they log in.
    async fn find(&self, name: &str) -> Result<(Connection, Option<LdapSearchResultEntry>), ExternalError> {
        if !self.config.discovers() {
            return Ok((self.pool.servers.connect().await?, None));
        }
        self.search_for_user(name).await
    }

    /// Returns a connection of the account that searches, with the user's entry if there is one.
    async fn search_for_user(&self, name: &str) -> Result<(Connection, Option<LdapSearchResultEntry>), ExternalError> {
        let search = self.config.search_for_user(name).map_err(ExternalError)?;
        if let Some(mut pooled) = self.pool.take() {
            match timeout(KEPT_ANSWER_MAX, pooled.search(search.clone(), 0)).await {
                Ok(Ok(matched)) => return Ok((pooled, only(matched)?)),
                // The other pooled connections are probably broken as well.
                _ => self.pool.close_idle(),
            }
        }
        let mut connection = self.pool.servers.connect().await?;
        if self.config.has_account() {
            bind_account(&mut connection, &self.config).await?;
        }
        let matched = connection.search(search, 0).await?;
        Ok((connection, only(matched)?))
    }

    /// Reads the entry of an authenticated user who was not searched for.
    async fn own_entry(&self, connection: &mut Connection, login_name: &str, name: &str) -> Result<LdapSearchResultEntry, ExternalError> {
        let search = match self.config.upndomain.as_str() {
            "" => look_at(login_name, &self.config.userattr),
            _ => self.config.search_for_user(name).map_err(ExternalError)?,
        };
        only(connection.search(search, 0).await?)?.ok_or_else(|| {
            ExternalError::new("the user's entry was not found below userdn: allow users to read their entry, or set binddn and bindpass")
        })
    }

    /// Binds as the account that searches for groups: the configured one, anonymous, or the user.
    async fn be_searcher(&self, connection: &mut Connection) -> Result<(), ExternalError> {
        if self.config.anonymous_group_search {
            let result = connection.bind("", "").await?;
            if result.code != LdapResultCode::Success {
                return Err(refused("a search without an account", &result));
            }
        } else if self.config.has_account() {
            bind_account(connection, &self.config).await?;
        }
        Ok(())
    }

    fn name_of(&self, entry: &LdapSearchResultEntry) -> Result<String, ExternalError> {
        let name = texts(entry, &self.config.userattr).next();
        name.ok_or_else(|| {
            ExternalError::new(format!(
                "the user's entry has no {} that can be read: allow reading it, or set another userattr",
                self.config.userattr
            ))
        })
    }

    async fn groups(&self, connection: &mut Connection, user: &str, name: &str) -> Result<BTreeSet<String>, ExternalError> {
        let config = &self.config;
        if config.use_token_groups {
            return token_groups(connection, user).await;
        }
        let (mut groups, mut seen, mut members) = (BTreeSet::new(), HashSet::from([user.to_lowercase()]), vec![user.to_owned()]);
        let levels = match config.groupdn.is_empty() || config.groupfilter.is_empty() {
            true => 0,
            false if config.nested_groups => LEVELS_MAX,
            false => 1,
        };
        for _ in 0..levels {
            let mut matched = Vec::new();
            for some in members.chunks(GROUPS_AT_ONCE) {
                let filters = some.iter().map(|dn| config.group_filter(name, dn)).collect::<Result<Vec<_>, _>>().map_err(ExternalError)?;
                let search = config.search(&config.groupdn, LdapFilter::Or(filters), &config.groupattr).map_err(ExternalError)?;
                matched.extend(connection.search(search, config.max_page_size).await?);
            }
            matched.retain(|entry| seen.insert(entry.dn.to_lowercase()));
            if seen.len() > GROUPS_MAX {
                return Err(ExternalError::new(format!("a user is in more than {GROUPS_MAX} groups: restrict groupfilter")));
            }
            for entry in &matched {
                let names: Vec<_> = texts(entry, &config.groupattr).map(|name| config.group_name(&name)).collect();
                groups.extend(if names.is_empty() { vec![config.group_name(&entry.dn)] } else { names });
            }
            members = matched.into_iter().map(|entry| entry.dn).collect();
        }
        Ok(groups)
    }
}

/// Binds as `binddn`, and returns the password that the directory has accepted: during a rotation, it may be a next one.
pub(super) async fn bind_account<'c>(connection: &mut Connection, config: &'c Config) -> Result<&'c str, ExternalError> {
    let (mut password, mut next) = (&config.bindpass, config.next_bindpasses.iter().rev());
    loop {
        let result = connection.bind(&config.binddn, password).await?;
        if result.code == LdapResultCode::Success {
            return Ok(password);
        }
        password = next.next().ok_or_else(|| refused(&format!("the login of {:?}", config.binddn), &result))?;
    }
}

/// Reports whether a bind accepted the password.
///
/// # Errors
/// If the directory refused for another reason.
fn is_right(result: &LdapResult) -> Result<bool, ExternalError> {
    use LdapResultCode::{
        ConstraintViolation, InappropriateAuthentication, InsufficentAccessRights, InvalidCredentials, NoSuchObject, Success,
        UnwillingToPerform,
    };
    match result.code {
        Success => Ok(true),
        InvalidCredentials
        | NoSuchObject
        | InappropriateAuthentication
        | InsufficentAccessRights
        | ConstraintViolation
        | UnwillingToPerform => Ok(false),
        _ => Err(refused("the login of a user", result)),
    }
}

/// Returns the groups in `tokenGroups`, which Active Directory computes for a user.
async fn token_groups(connection: &mut Connection, user: &str) -> Result<BTreeSet<String>, ExternalError> {
    const ATTRIBUTE: &str = "tokenGroups";
    let user = connection.search(look_at(user, ATTRIBUTE), 0).await?;
    let ids: Vec<String> = user.iter().flat_map(|entry| values(entry, ATTRIBUTE)).filter_map(|id| dn::sid(id)).collect();
    let mut groups = BTreeSet::new();
    for some in ids.chunks(GROUPS_AT_ONCE) {
        // "1.1" requests no attributes. The DN contains the name.
        let looks = some.iter().map(|id| look_at(&format!("<SID={id}>"), "1.1")).collect();
        groups.extend(connection.look_up(looks).await?.iter().map(|entry| dn::common_name(&entry.dn)));
    }
    Ok(groups)
}
