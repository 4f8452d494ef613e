//! The `token_type` setting of token roles and auth mounts.

use serde::{Deserialize, Serialize};

use coffer_sdk::TokenKind;

/// Type of the tokens that a role or an auth method issues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TokenType {
    /// Always service tokens.
    Service,
    /// Always batch tokens.
    Batch,
    /// Service tokens, unless the request or the user has another setting.
    #[default]
    DefaultService,
    /// Batch tokens, unless the request or the user has another setting.
    DefaultBatch,
}

impl TokenType {
    /// Parses the value in a request; empty for the default.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text {
            "service" => Some(Self::Service),
            "batch" => Some(Self::Batch),
            "default-service" | "default" | "" => Some(Self::DefaultService),
            "default-batch" => Some(Self::DefaultBatch),
            _ => None,
        }
    }

    /// Returns the value in responses.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Service => "service",
            Self::Batch => "batch",
            Self::DefaultService => "default-service",
            Self::DefaultBatch => "default-batch",
        }
    }

    /// Returns the type of a new token. `None`: the request has no type.
    pub(crate) fn resolve(self, asked: Option<TokenKind>) -> TokenKind {
        match self {
            Self::Service => TokenKind::Service,
            Self::Batch => TokenKind::Batch,
            Self::DefaultService => asked.unwrap_or(TokenKind::Service),
            Self::DefaultBatch => asked.unwrap_or(TokenKind::Batch),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use TokenKind::{Batch, Service};

    #[test]
    fn a_type_forces_a_kind_or_decides_where_nothing_was_said() {
        for (text, of_nothing, of_service, of_batch) in [
            ("", Service, Service, Batch),
            ("default-service", Service, Service, Batch),
            ("default-batch", Batch, Service, Batch),
            ("service", Service, Service, Service),
            ("batch", Batch, Batch, Batch),
        ] {
            let made = [None, Some(Service), Some(Batch)].map(|asked| TokenType::parse(text).unwrap().resolve(asked));
            assert_eq!(made, [of_nothing, of_service, of_batch], "{text:?}");
        }
    }
}
