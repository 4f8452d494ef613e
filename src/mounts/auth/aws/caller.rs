//! Parses the response to `GetCallerIdentity`: the IAM principal that signed a request. Pure.

use super::arn::Arn;
use coffer_sdk::external::xml::texts;
use coffer_types::limits::LOGIN_NAME_BYTES_MAX;

/// IAM user, or session of an IAM role.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct AwsPrincipal {
    /// ARN as returned by AWS. For a session, it includes the session's name.
    pub(super) arn: String,
    /// Unique id of the user or role.
    pub(super) unique_id: String,
    pub(super) account: String,
    /// ARN of the user or role, which roles of the mount are bound to. For sessions, it lacks the role's path, which AWS does not return.
    pub(super) canonical_arn: String,
    /// Name of the user or role, without a path.
    pub(super) name: String,
}

impl AwsPrincipal {
    /// Parses the XML response to `GetCallerIdentity`.
    pub(super) fn of(answer: &str) -> Option<Self> {
        let text = |name| texts(answer, name).into_iter().next().filter(|text| text.len() <= LOGIN_NAME_BYTES_MAX);
        let (arn, user_id, account) = (text("Arn")?, text("UserId")?, text("Account")?);
        let (canonical_arn, name) = canonical(&arn)?;
        // The session's name follows after a colon.
        let unique_id = user_id.split(':').next().unwrap_or_default().to_owned();
        Some(Self { arn, unique_id, account, canonical_arn, name })
    }

    /// Returns the name of the session of an IAM role. EC2 names sessions after the instance.
    pub(super) fn session(&self) -> Option<&str> {
        let (_, session) = Arn::parse(&self.arn)?.resource.strip_prefix("assumed-role/")?.split_once('/')?;
        Some(session)
    }
}

/// Returns ARN and name of the user or role: `arn:aws:sts::1:assumed-role/web/session` belongs to `arn:aws:iam::1:role/web`.
fn canonical(arn: &str) -> Option<(String, String)> {
    let Arn { partition, service, account, resource } = Arn::parse(arn)?;
    let (kind, rest) = resource.split_once('/')?;
    match (service, kind) {
        ("sts", "assumed-role") => {
            let (role, session) = rest.split_once('/')?;
            (!role.is_empty() && !session.is_empty()).then(|| (format!("arn:{partition}:iam::{account}:role/{role}"), role.to_owned()))
        }
        ("iam", "user") => {
            let name = rest.rsplit('/').next().filter(|name| !name.is_empty())?;
            Some((arn.to_owned(), name.to_owned()))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(arn: &str, user_id: &str) -> String {
        format!(
            "<GetCallerIdentityResponse xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\">\n  <GetCallerIdentityResult>\n    <Arn>{arn}</Arn>\n    \
             <UserId>{user_id}</UserId>\n    <Account>123456789012</Account>\n  </GetCallerIdentityResult>\n  <ResponseMetadata>\n    \
             <RequestId>01234567-89ab-cdef-0123-456789abcdef</RequestId>\n  </ResponseMetadata>\n</GetCallerIdentityResponse>"
        )
    }

    #[test]
    fn the_response_names_the_principal() {
        let session = AwsPrincipal::of(&answer("arn:aws:sts::123456789012:assumed-role/web/i-1", "AROA1:i-1")).unwrap();
        let role = ["arn:aws:iam::123456789012:role/web", "web", "AROA1", "123456789012"];
        assert_eq!([session.canonical_arn, session.name, session.unique_id, session.account], role.map(str::to_owned));
        let user = AwsPrincipal::of(&answer("arn:aws:iam::123456789012:user/dev/ann", "AIDA1")).unwrap();
        assert_eq!((user.canonical_arn.as_str(), user.name.as_str()), ("arn:aws:iam::123456789012:user/dev/ann", "ann"));
    }

    #[test]
    fn other_principals_are_refused() {
        for arn in
            ["arn:aws:iam::1:root", "arn:aws:sts::1:federated-user/ann", "arn:aws:sts::1:assumed-role/web", "arn:aws:iam::1:user/", "x", ""]
        {
            assert_eq!(AwsPrincipal::of(&answer(arn, "A")), None, "{arn}");
        }
        assert!(AwsPrincipal::of("").is_none() && AwsPrincipal::of("<a><Arn>x</Arn>").is_none() && AwsPrincipal::of("<a").is_none());
    }
}
