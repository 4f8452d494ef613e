//! Capabilities of a policy rule.

use coffer_sdk::Operation;
use coffer_types::CAPABILITIES;

/// Capability in a policy rule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u16)]
pub(super) enum Capability {
    Create = 1,
    Delete = 2,
    List = 4,
    Patch = 8,
    Read = 16,
    Recover = 32,
    Subscribe = 64,
    Sudo = 128,
    Update = 256,
    Deny = 512,
}

/// Returns all capabilities, sorted by name.
fn named() -> impl Iterator<Item = (&'static str, Capability)> {
    use Capability::{Create, Delete, Deny, List, Patch, Read, Recover, Subscribe, Sudo, Update};
    CAPABILITIES.into_iter().zip([Create, Delete, Deny, List, Patch, Read, Recover, Subscribe, Sudo, Update])
}

impl Capability {
    /// Parses a capability's name.
    pub(super) fn parse(name: &str) -> Option<Self> {
        named().find(|(known, _)| *known == name).map(|(_, capability)| capability)
    }

    /// Returns the capability that `operation` requires. `None` for help, which is always allowed.
    pub(super) fn needed(operation: Operation) -> Option<Self> {
        match operation {
            Operation::Read => Some(Self::Read),
            Operation::List => Some(Self::List),
            Operation::Create => Some(Self::Create),
            Operation::Update => Some(Self::Update),
            Operation::Patch => Some(Self::Patch),
            Operation::Delete => Some(Self::Delete),
            Operation::Help => None,
        }
    }
}

/// Set of capabilities.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Capabilities(u16);

impl Capabilities {
    /// The empty set.
    pub(super) const NONE: Self = Self(0);

    /// Creates a set from a list.
    pub(super) fn of(list: &[Capability]) -> Self {
        list.iter().fold(Self::NONE, |set, capability| set.with(*capability))
    }
    /// Adds a capability.
    pub(super) fn with(self, capability: Capability) -> Self {
        Self(self.0 | capability as u16)
    }
    /// Returns the capabilities of both sets.
    pub(super) fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
    /// Returns the capabilities that both sets allow. Denied if one of them is.
    pub(super) fn intersection(self, other: Self) -> Self {
        if self.is_denied() || other.is_denied() { Self::NONE } else { Self(self.0 & other.0) }
    }
    /// Reports whether the set contains `capability`.
    pub(super) fn has(self, capability: Capability) -> bool {
        self.0 & capability as u16 != 0
    }
    /// Reports whether the set allows nothing: it is empty or contains `deny`.
    pub(super) fn is_denied(self) -> bool {
        self.0 == 0 || self.has(Capability::Deny)
    }
    /// Returns the names in alphabetical order; `deny` appears alone.
    pub(super) fn names(self) -> Vec<&'static str> {
        if self.is_denied() {
            return vec!["deny"];
        }
        named().filter(|(_, capability)| self.has(*capability)).map(|(name, _)| name).collect()
    }
}
