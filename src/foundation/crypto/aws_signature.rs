//! AWS Signature Version 4, for POST requests without a query. Pure.

use crate::mac::{MacKey, sha256};
use coffer_types::Timestamp;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// Credentials and scope of a signature.
#[derive(Clone, Copy)]
pub struct AwsSigner<'s> {
    /// Id of the access key.
    pub access_key: &'s str,
    /// Secret of the access key.
    pub secret_key: &'s str,
    /// Region of the service.
    pub region: &'s str,
    /// Short name of the service, such as `sts`.
    pub service: &'s str,
}

impl std::fmt::Debug for AwsSigner<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AwsSigner({} in {})", self.service, self.region)
    }
}

/// Formats a time for the header `x-amz-date`: `20260101T000000Z`.
pub fn amz_date(now: Timestamp) -> String {
    now.rfc3339().chars().take(19).filter(|c| !"-:".contains(*c)).chain(['Z']).collect()
}

impl AwsSigner<'_> {
    /// Returns the header `Authorization` for a request to `/`.
    pub fn authorization(&self, date: &str, headers: &[(&str, &str)], body: &[u8]) -> String {
        self.authorization_at("/", date, headers, body)
    }

    /// Returns the header `Authorization` for `path` as it is sent, `body`, and these headers, which must include `host`. Names are in
    /// lower case.
    pub fn authorization_at(&self, path: &str, date: &str, headers: &[(&str, &str)], body: &[u8]) -> String {
        // The signature covers the path in a second percent-encoding.
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/-._~".contains(&byte);
        let path: String = path.bytes().map(|byte| if is_plain(byte) { char::from(byte).into() } else { format!("%{byte:02X}") }).collect();
        let Self { access_key, secret_key, region, service } = self;
        let mut headers = headers.to_vec();
        headers.push(("x-amz-date", date));
        headers.sort_unstable();
        let signed = headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
        let headers: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let request = format!("POST\n{path}\n\n{headers}\n{signed}\n{}", hex::encode(sha256(body)));
        let day = &date[..date.len().min(8)];
        let scope = format!("{day}/{region}/{service}/aws4_request");
        let text = format!("{ALGORITHM}\n{date}\n{scope}\n{}", hex::encode(sha256(request.as_bytes())));
        let first = format!("AWS4{secret_key}").into_bytes();
        let key = [day, region, service, "aws4_request"].iter().fold(first, |key, part| MacKey::new(&key).sign(part.as_bytes()).to_vec());
        let signature = MacKey::new(&key).sign_hex(text.as_bytes());
        format!("{ALGORITHM} Credential={access_key}/{scope}, SignedHeaders={signed}, Signature={signature}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `post-x-www-form-urlencoded` of the test suite that AWS publishes for this.
    #[test]
    fn a_signature_matches_the_aws_test_suite() {
        let secret_key = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
        let signer = AwsSigner { access_key: "AKIDEXAMPLE", secret_key, region: "us-east-1", service: "service" };
        let date = amz_date(Timestamp::parse_rfc3339("2015-08-30T12:36:00Z").unwrap());
        assert_eq!(date, "20150830T123600Z");
        let headers = [("host", "example.amazonaws.com"), ("content-type", "application/x-www-form-urlencoded")];
        assert_eq!(
            signer.authorization(&date, &headers, b"Param1=value1"),
            "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, SignedHeaders=content-type;host;x-amz-date, \
             Signature=ff11897932ad3f4e8b18135d722051e5ac45fc38421b1da7b9d196a0fe09473a"
        );
    }

    /// The signatures are those of aws-sdk-go 1.55.
    #[test]
    fn a_signature_covers_the_path() {
        let signer = AwsSigner { access_key: "AKID", secret_key: "secret", region: "us-east-1", service: "iam" };
        let headers =
            [("host", "127.0.0.1:32869"), ("content-length", "33"), ("content-type", "application/x-www-form-urlencoded; charset=utf-8")];
        for (path, signature) in [
            ("/gw/iam/", "56519f151edfe31cce90af07b2ff3dc400aecb62b0f929f12b3d1469f7f04dac"),
            ("/a%20b/", "ca785b4fc9cadd1d50d0f9424f1d8fb810eff8fc34c1ee987569d13308f7aff5"),
        ] {
            let authorization = signer.authorization_at(path, "20270104T132058Z", &headers, b"Action=GetUser&Version=2010-05-08");
            assert!(authorization.ends_with(signature), "{path}");
        }
    }
}
