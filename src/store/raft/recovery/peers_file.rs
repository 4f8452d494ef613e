//! `peers.json`: the members with which a group continues after a quorum loss. An operator writes the file into the data folders of the
//! remaining nodes.
//!
//! The format is Vault's. Pure. Not here: applying the file (`recovery`).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{Member, Peer};
use coffer_types::{NodeId, host_and_port};

/// Name of the file, in the folder of a node's part in the group.
pub const FILE: &str = "peers.json";

/// One member.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Row {
    id: String,
    address: String,
    #[serde(default)]
    non_voter: bool,
}

/// Returns the content of the file for `peers`.
pub fn write(peers: &[Peer]) -> Vec<u8> {
    let row = |peer: &Peer| Row { id: peer.member.name.clone(), address: peer.member.cluster_addr.clone(), non_voter: !peer.is_voter };
    serde_json::to_vec_pretty(&peers.iter().map(row).collect::<Vec<_>>()).expect("texts are JSON")
}

/// Reads the members from the file of node `me`, in order of their ids. Only members in `known` are valid.
///
/// # Errors
/// If the group can't continue with them, with a text for the operator.
pub fn read(text: &[u8], me: NodeId, members: &[Peer]) -> Result<Vec<Peer>, String> {
    const FORMAT: &str = r#"[{"id": "node-1", "address": "10.0.0.1:8201", "non_voter": false}]"#;
    let rows: Vec<Row> = serde_json::from_slice(text).map_err(|error| format!("{error}; the expected format is {FORMAT}"))?;
    let mut peers = Vec::new();
    let (mut ids, mut addresses) = (BTreeSet::new(), BTreeSet::new());
    for Row { id: name, address, non_voter } in rows {
        let address = host_and_port(&address);
        let Some(before) = members.iter().find(|peer| peer.member.name == name) else {
            let names: Vec<&str> = members.iter().map(|peer| peer.member.name.as_str()).collect();
            return Err(format!(
                "{name:?} is not a known member; list only remaining members of {}, new nodes join afterwards",
                names.join(", ")
            ));
        };
        if !is_address(address) {
            return Err(format!("the address of {name:?} must be a host and a port, such as 10.0.0.1:8201, but is {address:?}"));
        }
        if !ids.insert(before.id) {
            return Err(format!("{name:?} is listed twice"));
        }
        if !addresses.insert(address.to_owned()) {
            return Err(format!("two nodes have the address {address}"));
        }
        let member = Member { cluster_addr: address.to_owned(), ..before.member.clone() };
        peers.push(Peer { id: before.id, member, is_voter: !non_voter });
    }
    if !ids.contains(&me) {
        return Err("this node is not in the list: list all remaining nodes, in the same file on each".to_owned());
    }
    if !peers.iter().any(|peer| peer.is_voter) {
        return Err("all listed nodes are non-voters, so none can become the leader".to_owned());
    }
    peers.sort_by_key(|peer| peer.id);
    Ok(peers)
}

fn is_address(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(name: &str) -> Peer {
        let member = Member {
            name: name.to_owned(),
            cluster_addr: format!("{name}:8201"),
            api_addr: format!("https://{name}:8200"),
            ..Default::default()
        };
        Peer { id: NodeId::of_name(name), member, is_voter: true }
    }

    fn read_as_a(text: &str) -> Result<Vec<Peer>, String> {
        read(text.as_bytes(), NodeId::of_name("a"), &[peer("a"), peer("b"), peer("c")])
    }

    #[test]
    fn parses_the_format_of_vault() {
        let text = r#"[{"id": "a", "address": "new:1", "non_voter": false}, {"id": "b", "address": "https://b:8201", "non_voter": true}]"#;
        let peers = read_as_a(text).unwrap();
        let moved = Member { cluster_addr: "new:1".to_owned(), ..peer("a").member };
        let mut expected = [Peer { member: moved, ..peer("a") }, Peer { is_voter: false, ..peer("b") }];
        expected.sort_by_key(|peer| peer.id);
        assert_eq!(peers, expected);
        assert_eq!(read_as_a(std::str::from_utf8(&write(&peers)).unwrap()).unwrap(), peers);
    }

    #[track_caller]
    fn check(text: &str, part: &str) {
        let refused = read_as_a(text).unwrap_err();
        assert!(refused.contains(part), "{refused}");
    }

    #[test]
    fn errors_explain_invalid_members() {
        check("", "the expected format is [{\"id\"");
        check(r#"{"id": "a"}"#, "the expected format is");
        check(r#"["a:8201"]"#, "the expected format is");
        check(r#"[{"id": "a"}]"#, "missing field `address`");
        check(r#"[{"id": "a", "address": "a:1", "nonvoter": true}]"#, "unknown field `nonvoter`");
        check("[]", "this node is not in the list");
        check(r#"[{"id": "b", "address": "b:8201"}]"#, "this node is not in the list");
        check(r#"[{"id": "aa", "address": "a:1"}]"#, "\"aa\" is not a known member; list only remaining members of a, b, c");
        for address in ["", "a", "a:", ":8201", "a:0", "a:http"] {
            check(&format!(r#"[{{"id": "a", "address": "{address}"}}]"#), "must be a host and a port");
        }
        check(r#"[{"id": "a", "address": "a:1"}, {"id": "a", "address": "a:2"}]"#, "\"a\" is listed twice");
        check(r#"[{"id": "a", "address": "a:1"}, {"id": "b", "address": "a:1"}]"#, "two nodes have the address a:1");
        check(r#"[{"id": "a", "address": "a:1", "non_voter": true}]"#, "all listed nodes are non-voters");
    }
}
