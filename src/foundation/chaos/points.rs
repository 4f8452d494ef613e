//! Table of failpoints. The names are part of the specification, and `jepsen grid` kills a node at each.

/// A failpoint.
#[derive(Clone, Copy, Debug)]
pub struct Failpoint {
    /// Name, as in `failpoint!("name")`.
    pub name: &'static str,
    /// State of the node when the failpoint is hit.
    pub what: &'static str,
    /// Whether the action `error` has an effect.
    pub can_fail: bool,
}

const fn point(name: &'static str, what: &'static str) -> Failpoint {
    Failpoint { name, what, can_fail: false }
}
const fn failing(name: &'static str, what: &'static str) -> Failpoint {
    Failpoint { name, what, can_fail: true }
}

/// All failpoints.
#[rustfmt::skip]
pub const POINTS: &[Failpoint] = &[
    failing("log-sync.before",        "the frames are written to the raft log, not yet synced"),
    point(  "log-sync.after",         "the raft log is synced, no caller is notified yet"),
    failing("vote-save.before",       "a vote is about to be written"),
    point(  "vote-save.after",        "a vote is durable, the candidate has no response yet"),
    point(  "apply-batch.before",     "committed entries are about to be written to the state"),
    point(  "apply-batch.after",      "committed entries are in the state, observers and callers are not notified yet"),
    failing("snapshot-rename.before", "a snapshot is complete but not renamed yet"),
    failing("snapshot-rename.after",  "a snapshot is renamed, the folder is not synced yet"),
    point(  "purge.before",           "the raft log is about to purge entries that a snapshot covers"),
    point(  "purge.after",            "the purge record is queued, segments are not removed yet"),
    failing("segment-begin.before",   "a new segment of the raft log has its header, not yet synced"),
    failing("segment-begin.after",    "a new segment of the raft log is durable"),
    failing("pointer-rename.before",  "the state folder is complete, the pointer file still names the previous one"),
    failing("pointer-rename.after",   "the pointer file names the new state folder, the previous one still exists"),
    failing("page-flush.before",      "rows, page hashes and positions in memory are about to become durable"),
    point(  "page-flush.after",       "rows, page hashes and positions are durable"),
    point(  "wipe.begin",             "an entry that wipes this cluster is about to be written to the state"),
    point(  "wipe.end",               "the entry that wipes this cluster is written"),
    point(  "bootstrap-commit.before", "the last part of a resync, which sets the position, is about to be written"),
    point(  "bootstrap-commit.after", "the last part of a resync is written"),
    failing("init-commit.before",     "a new cluster has its raft group but none of its rows"),
    failing("init-commit.after",      "a new cluster has its rows, the shares are not returned yet"),
    failing("seal-config-write.before", "a rekey has created new shares, nothing is written yet"),
    failing("seal-config-write.after", "a rekey is committed, the new shares are not returned yet"),
    failing("root-key-prepare.after", "a cluster has received the next root key, but not the keyring that it encrypts"),
    point(  "keyring-write.before",   "a key rotation by an operator is about to be committed"),
    point(  "keyring-write.after",    "the key rotation is committed, without a response yet"),
    point(  "lease-persist.before",   "a request that creates a token or a lease is about to be committed"),
    point(  "lease-persist.after",    "the token or lease is committed, without a response yet"),
    point(  "use-count-commit.before", "a request that uses up one use of a token is about to be committed"),
    point(  "use-count-commit.after", "the use is committed, without a response yet"),
    point(  "revoke-write.before",    "a revocation is about to be committed"),
    point(  "revoke-write.after",     "the revocation is committed, without a response yet"),
    failing("audit-write.before",     "records are about to be written to an audit file"),
    failing("audit-write.after",      "the records are written, the requests still wait"),
    point(  "shipper-send.before",    "a message to a secondary is about to be queued"),
    failing("generation-write.before", "a change of the role or the generation is about to be committed"),
    failing("generation-write.after", "the role or generation is committed, without a response yet"),
    #[cfg(test)]
    failing("test.failing",           "for tests of this module"),
    #[cfg(test)]
    point(  "test.hooked",            "for tests of this module"),
    #[cfg(test)]
    failing("test.socket",            "for tests of this module"),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    fn named_in(folder: &Path, names: &mut BTreeSet<String>) {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                named_in(&path, names);
            } else if !path.ends_with("chaos/lib.rs") {
                let text = std::fs::read_to_string(&path).unwrap();
                names.extend(text.split("failpoint!(\"").skip(1).filter_map(|rest| rest.split('"').next().map(str::to_owned)));
            }
        }
    }

    #[test]
    fn the_table_lists_exactly_the_failpoints_of_the_code() {
        let mut names = BTreeSet::new();
        named_in(Path::new("../.."), &mut names);
        // Hit without the macro.
        names.extend(["test.hooked", "test.socket"].map(str::to_owned));
        // From a comment that explains the macro.
        names.remove("name");
        assert_eq!(names, POINTS.iter().map(|point| point.name.to_owned()).collect());
    }
}
