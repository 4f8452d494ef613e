//! Combines checkers into one tree, and finds checkers by name.

use super::verdict::Verdict;
use super::versioned::Versioned;
use super::wgl::{self, Lifecycle, Limits, Mutex, Objects, Register, Set};
use super::{
    append, applications, audit, canary, converge, coverage, crossing, failover, fence, lease, ledger, monotonic, policy, prefix, register,
    setfull, token_tree, unwrap, uses,
};
use crate::core::{History, InvalidOperation, Value};

/// A checker with its name.
pub type Checker<'a> = (&'a str, &'a dyn Fn(&History) -> Result<Verdict, InvalidOperation>);

/// Runs all checkers. If a checker cannot read the history, its verdict is unknown, and the other verdicts still count.
pub fn compose(name: &str, history: &History, checkers: &[Checker<'_>]) -> Verdict {
    let run = |(name, check): &Checker<'_>| check(history).unwrap_or_else(|malformed| Verdict::unknown(*name, malformed.to_string()));
    Verdict::all(name, checkers.iter().map(run).collect())
}

/// A checker of the command line.
#[derive(Clone, Copy)]
pub struct NamedChecker {
    /// Name on the command line.
    pub name: &'static str,
    /// The property that it checks.
    pub about: &'static str,
    /// The checker.
    pub check: fn(&History, Limits) -> Result<Verdict, InvalidOperation>,
}

/// All checkers of the command line.
pub const NAMED: &[NamedChecker] = &[
    NamedChecker { name: "versioned", about: "KV version 2 register, exactly, in one sweep", check: |history, _| register::check(history) },
    NamedChecker {
        name: "versioned-search",
        about: "like versioned, by search",
        check: |history, limits| wgl::check("versioned", history, &Versioned, Objects::PerKey, limits),
    },
    NamedChecker {
        name: "cas-register",
        about: "plain register with read, write and cas [old new]; values [k v] if all are, else one register",
        check: |history, limits| wgl::check("cas-register", history, &Register::default(), objects(history), limits),
    },
    NamedChecker {
        name: "set",
        about: "growing set, linearizable, by search",
        check: |history, limits| wgl::check("set", history, &Set, Objects::One, limits),
    },
    NamedChecker {
        name: "set-full",
        about: "growing set: lost, unexpected and duplicated elements; stale ones are allowed",
        check: |history, _| setfull::check(history, setfull::Stale::Allowed),
    },
    NamedChecker {
        name: "set-full-strict",
        about: "like set-full, without stale elements",
        check: |history, _| setfull::check(history, setfull::Stale::Refused),
    },
    NamedChecker {
        name: "mutex",
        about: "acquire and release",
        check: |history, limits| wgl::check("mutex", history, &Mutex, Objects::One, limits),
    },
    NamedChecker {
        name: "lifecycle",
        about: "KV version 2 with deletion, destruction and trimming, by search",
        check: |history, limits| wgl::check("lifecycle", history, &Lifecycle, Objects::PerKey, limits),
    },
    NamedChecker { name: "append", about: "list-append transactions, strictly serializable", check: |history, _| append::check(history) },
    NamedChecker {
        name: "prefix",
        about: "batches at a secondary are states of the primary, in order",
        check: |history, _| prefix::check(history),
    },
    NamedChecker {
        name: "monotonic",
        about: "sessions never read an older state than before, nor an older one than requested",
        check: |history, _| monotonic::check(history),
    },
    NamedChecker { name: "uses", about: "use-limited tokens", check: |history, _| uses::check(history) },
    NamedChecker { name: "unwrap", about: "wrapping tokens can be used once", check: |history, _| unwrap::check(history) },
    NamedChecker {
        name: "lease",
        about: "credentials are revoked with their leases",
        check: |history, _| lease::check(history, lease::Options::default()),
    },
    NamedChecker {
        name: "kin",
        about: "tokens are revoked with their parents, and for no other reason",
        check: |history, _| token_tree::check(history),
    },
    NamedChecker { name: "policy", about: "policy changes apply from their acknowledgement on", check: policy::check },
    NamedChecker { name: "canary", about: "local data exists in its own cluster only", check: |history, _| canary::check(history) },
    NamedChecker {
        name: "crossing",
        about: "tokens and leases work where they should, and only there",
        check: |history, _| crossing::check(history),
    },
    NamedChecker {
        name: "fence",
        about: "one primary at a time, ordered role changes",
        check: |history, _| fence::check(history, fence::Change::Ordered),
    },
    NamedChecker {
        name: "fence-forced",
        about: "one primary at a time, forced promotions",
        check: |history, _| fence::check(history, fence::Change::Forced),
    },
    NamedChecker {
        name: "ledger",
        about: "acknowledged writes are stored in all clusters or reported as diverged",
        check: |history, _| ledger::check(history),
    },
    NamedChecker {
        name: "applications",
        about: "secrets, tokens, secret IDs and leases that applications share between sites",
        check: |history, _| applications::check(history),
    },
    NamedChecker {
        name: "failover",
        about: "writes resume in time if a site reported ready",
        check: |history, _| Ok(failover::check(history)),
    },
    NamedChecker { name: "converge", about: "equal roots and answers on all nodes", check: |history, _| converge::check(history) },
    NamedChecker { name: "audit", about: "successful requests are in an audit device", check: |history, _| audit::check(history) },
    NamedChecker { name: "activity", about: "every function succeeded at least once", check: |history, _| coverage::activity(history) },
    NamedChecker { name: "healed", about: "no fault was left in force", check: |history, _| Ok(coverage::healed(history)) },
];

/// Finds a checker by name.
pub fn named(name: &str) -> Option<&'static NamedChecker> {
    NAMED.iter().find(|named| named.name == name)
}

/// Finds the checker of a workload. Some have a different name.
pub fn for_workload(workload: &str) -> Option<&'static NamedChecker> {
    named(match workload {
        "register" | "forward" => "versioned",
        "set" => "set-full",
        "session" => "monotonic",
        "wrap" => "unwrap",
        "family" => "kin",
        "takeover" => "ledger",
        other => other,
    })
}

/// Values are `[key value]` if all of them are pairs. A `[old new]` of a plain register only counts as such if writes have pairs too.
fn objects(history: &History) -> Objects {
    let mut writes = history.ops.iter().filter(|op| op.f == "write").peekable();
    let has_writes = writes.peek().is_some();
    let mut reads = history.ops.iter().filter(|op| op.f == "read");
    let is_pair = |value: &Value| value.as_pair().is_some();
    let are_keyed = if has_writes { writes.all(|op| is_pair(&op.value)) } else { reads.all(|op| is_pair(&op.value)) };
    if are_keyed { Objects::PerKey } else { Objects::One }
}
