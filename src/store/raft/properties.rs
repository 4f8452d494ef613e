//! Properties of any log file and any message between nodes: see `types::properties`.

use bytes::Bytes;

use super::log::file::{head_frame, put_frame};
use super::log::recovery::Recovered;
use super::network::wire::{decode_append, decode_append_response, encode_append, encode_append_response};

/// A valid log stays readable if any part of its end is missing, and contains fewer entries then.
///
/// Splits the input into records, each with a length byte. Their frames have valid checksums, because invalid ones are rejected earlier.
pub fn log(bytes: &[u8]) {
    let (mut file, mut ends, mut rest) = (head_frame(None, None, None), Vec::new(), bytes);
    while let Some((&length, tail)) = rest.split_first() {
        let (record, tail) = tail.split_at(tail.len().min(usize::from(length)));
        if let Some((&kind, fields)) = record.split_first() {
            put_frame(&mut file, kind, |out| out.extend_from_slice(fields));
            ends.push(file.len());
        }
        rest = tail;
    }
    let replay = |file: &[u8]| {
        let mut recovered = Recovered::default();
        recovered.replay(1, Bytes::copy_from_slice(file)).map(|good| (good, recovered))
    };
    let Ok((good, recovered)) = replay(&file) else { return };
    assert_eq!(good, file.len() as u64);
    assert!(
        recovered.slots.iter().zip(recovered.slots.iter().skip(1)).all(|(one, next)| one.id.index.checked_add(1) == Some(next.id.index))
    );
    for end in ends.into_iter().rev().take(8) {
        let torn = &file[..end - 1];
        let (good, _) = replay(torn).expect("torn entries are ignored");
        assert!(good < torn.len() as u64);
    }
}

/// A message that can be decoded is encoded as an equivalent one.
pub fn messages(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    if let Ok(append) = decode_append(bytes.clone()) {
        let again = decode_append(encode_append(&append)).expect("written entries can be read");
        assert_eq!((again.vote, again.prev_log_id, again.leader_commit), (append.vote, append.prev_log_id, append.leader_commit));
        assert_eq!(again.entries, append.entries);
    }
    if let Ok(response) = decode_append_response(bytes) {
        assert_eq!(decode_append_response(encode_append_response(&response)).ok(), Some(response));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_testkit::inputs::check;

    #[test]
    fn truncated_logs_contain_a_prefix_of_the_entries() {
        check(log, 3_000, "log");
    }

    #[test]
    fn messages_have_one_meaning() {
        check(messages, 5_000, "messages");
    }
}
