//! Properties of any message between clusters: see `types::properties`.

use std::fmt::Debug;

use prost::Message;

use super::link_wire as link;
use super::wire::replication as wire;

/// A decoded message is encoded to one with the same meaning.
pub fn messages(bytes: &[u8]) {
    one(bytes, |message: wire::FromPrimary| link::read_from_primary(message).map(link::from_primary).ok());
    one(bytes, |message: wire::FromSecondary| link::read_from_secondary(message).map(link::from_secondary).ok());
    one(bytes, |message: wire::PrimaryCall| link::read_primary_call(message).map(link::primary_call).ok());
    one(bytes, |message: wire::PrimaryReply| link::read_primary_reply(message).map(link::primary_reply).ok());
    one(bytes, |message: wire::BootstrapReply| Some(link::package(link::read_package(message))));
    one(bytes, |message: wire::FenceRequest| Some(link::encode_promotion_notice(&link::read_succession(message))));
    one(bytes, |message: wire::FenceReply| link::read_heard(message).map(link::encode_promotion_ack).ok());
}

fn one<M: Message + Default + Clone + PartialEq + Debug>(bytes: &[u8], read: impl Fn(M) -> Option<M>) {
    let Some(message) = M::decode(bytes).ok().and_then(&read) else { return };
    let again = M::decode(message.encode_to_vec().as_slice()).ok().and_then(read);
    assert_eq!(again, Some(message));
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_testkit::inputs::check;

    #[test]
    fn messages_have_one_meaning() {
        check(messages, 5_000, "messages");
    }
}
