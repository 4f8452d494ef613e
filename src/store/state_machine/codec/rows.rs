//! Encodes and decodes the messages that consist of rows, `Batch` and `Record`, without the generated types in between: those allocate
//! every path and list a second time, on each node and for each entry. The bytes are those of the generated code, which a test compares.

use bytes::{BufMut, Bytes};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field};

use super::CodecError;
use crate::{Batch, KeyTerm, KeyUse, Op, Precondition, WalRecord};
use coffer_types::{Revision, RowKey, Scope, Timestamp, WalIndex};

/// Upper bound of the tags, lengths and numbers of one message.
const MESSAGE_OVERHEAD: usize = 32;

/// Field of `Command` that holds a write.
const WRITE: u32 = 1;

/// Value of a field.
#[derive(Clone, Copy)]
enum Field<'b> {
    Absent,
    Number(u64),
    Bytes(&'b [u8]),
}

impl<'b> Field<'b> {
    /// A number without `optional`: zero isn't encoded.
    fn plain(number: u64) -> Self {
        if number == 0 { Self::Absent } else { Self::Number(number) }
    }

    fn number(self) -> Result<u64, CodecError> {
        if let Self::Number(number) = self { Ok(number) } else { Err(CodecError::Unknown("number")) }
    }

    fn bytes(self) -> Result<&'b [u8], CodecError> {
        if let Self::Bytes(bytes) = self { Ok(bytes) } else { Err(CodecError::Unknown("bytes")) }
    }

    /// Returns the encoded length. All field numbers fit in one byte.
    fn len(self) -> usize {
        match self {
            Self::Absent => 0,
            Self::Number(number) => 1 + prost::encoding::encoded_len_varint(number),
            Self::Bytes(bytes) => nested_len(bytes.len()),
        }
    }

    fn put(self, number: u32, out: &mut Vec<u8>) {
        match self {
            Self::Absent => {}
            Self::Number(value) => {
                encode_key(number, WireType::Varint, out);
                encode_varint(value, out);
            }
            Self::Bytes(bytes) => {
                put_length(number, bytes.len(), out);
                out.put_slice(bytes);
            }
        }
    }
}

/// Fields 1 to 3 of a `Guard`, an `Op` or a `KeyUse`.
type Message<'b> = [Field<'b>; 3];

fn nested_len(len: usize) -> usize {
    1 + prost::length_delimiter_len(len) + len
}

fn message_len(message: Message<'_>) -> usize {
    message.into_iter().map(Field::len).sum()
}

fn put_length(number: u32, len: usize, out: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(len as u64, out);
}

fn put_message(number: u32, message: Message<'_>, out: &mut Vec<u8>) {
    put_length(number, message_len(message), out);
    (1..).zip(message).for_each(|(number, field)| field.put(number, out));
}

fn row<'b>(key: &'b RowKey, third: Option<Field<'b>>) -> Message<'b> {
    let path = if key.path.is_empty() { Field::Absent } else { Field::Bytes(key.path.as_bytes()) };
    [Field::plain(key.scope as u64), path, third.unwrap_or(Field::Absent)]
}

fn op_message(op: &Op) -> Message<'_> {
    row(op.key(), op.value().map(|value| Field::Bytes(value)))
}

fn precondition_message(Precondition::Unchanged { key, since }: &Precondition) -> Message<'_> {
    row(key, since.map(|revision| Field::Number(revision.0)))
}

/// Encodes the command that writes `batch`.
pub(super) fn encode_write(batch: &Batch) -> Bytes {
    let rows = || batch.preconditions.iter().map(|it| (1, precondition_message(it))).chain(batch.ops.iter().map(|op| (2, op_message(op))));
    let (at, used) = (Field::plain(batch.at.0), batch.encrypted);
    let used = (used != KeyUse::default()).then(|| [Field::plain(used.term.0.into()), Field::plain(used.values), Field::Absent]);
    let len = at.len() + rows().map(|(_, row)| row).chain(used).map(|message| nested_len(message_len(message))).sum::<usize>();
    let mut out = Vec::with_capacity(nested_len(len));
    put_length(WRITE, len, &mut out);
    rows().for_each(|(number, row)| put_message(number, row, &mut out));
    at.put(3, &mut out);
    used.into_iter().for_each(|used| put_message(4, used, &mut out));
    out.into()
}

/// Encodes a record. The history hash covers these bytes.
pub fn encode_record(record: &WalRecord) -> Bytes {
    encode_record_of(record.wal, record.at, record.ops.iter())
}

/// [`encode_record`] for borrowed writes.
pub(crate) fn encode_record_of<'o>(wal: WalIndex, at: Timestamp, ops: impl Iterator<Item = &'o Op> + Clone) -> Bytes {
    let mut out = Vec::with_capacity(MESSAGE_OVERHEAD + ops.clone().map(|op| nested_len(message_len(op_message(op)))).sum::<usize>());
    Field::plain(wal.0).put(1, &mut out);
    Field::plain(at.0).put(2, &mut out);
    ops.for_each(|op| put_message(3, op_message(op), &mut out));
    out.into()
}

/// Calls `visit` with the number and the value of each field of `message`. Types that no known field has are [`Field::Absent`].
fn for_each_field<'b>(mut message: &'b [u8], mut visit: impl FnMut(u32, Field<'b>) -> Result<(), CodecError>) -> Result<(), CodecError> {
    while !message.is_empty() {
        let (number, wire_type) = decode_key(&mut message)?;
        let field = match wire_type {
            WireType::Varint => Field::Number(decode_varint(&mut message)?),
            WireType::LengthDelimited => {
                let len = prost::decode_length_delimiter(&mut message)?;
                Field::Bytes(message.split_off(..len).ok_or(CodecError::Unknown("end of a field"))?)
            }
            other => skip_field(other, number, &mut message, DecodeContext::default()).map(|()| Field::Absent)?,
        };
        visit(number, field)?;
    }
    Ok(())
}

/// Decodes a `Guard` or an `Op`: the key, and the third field if it is present.
fn decode_row(message: Field<'_>) -> Result<(RowKey, Option<Field<'_>>), CodecError> {
    let (mut scope, mut path, mut third) = (0, &[][..], None);
    for_each_field(message.bytes()?, |number, field| {
        match number {
            1 => scope = field.number()?,
            2 => path = field.bytes()?,
            3 => third = Some(field),
            _ => {}
        }
        Ok(())
    })?;
    let scope = u8::try_from(scope).ok().and_then(Scope::from_u8).ok_or(CodecError::Unknown("scope"))?;
    Ok((RowKey::new(scope, str::from_utf8(path).map_err(|_| CodecError::Unknown("path"))?), third))
}

fn decode_op(message: Field<'_>, buffer: &Bytes) -> Result<Op, CodecError> {
    Ok(match decode_row(message)? {
        (key, Some(value)) => Op::Put { key, value: buffer.slice_ref(value.bytes()?) },
        (key, None) => Op::Delete { key },
    })
}

/// Decodes a command that consists of one write; `None` for all other bytes.
pub(super) fn decode_write(bytes: &Bytes) -> Option<Result<Batch, CodecError>> {
    let mut message = &bytes[..];
    let is_write = decode_key(&mut message).ok()? == (WRITE, WireType::LengthDelimited);
    (is_write && prost::decode_length_delimiter(&mut message).ok()? == message.len()).then(|| decode_batch(message, bytes))
}

fn decode_batch(message: &[u8], buffer: &Bytes) -> Result<Batch, CodecError> {
    // Room for a login, which would otherwise grow the list.
    let mut batch = Batch { preconditions: Vec::with_capacity(8), ..Batch::default() };
    for_each_field(message, |number, field| {
        match number {
            1 => {
                let (key, since) = decode_row(field)?;
                batch.preconditions.push(Precondition::Unchanged { key, since: since.map(Field::number).transpose()?.map(Revision) });
            }
            2 => batch.ops.push(decode_op(field, buffer)?),
            3 => batch.at = Timestamp(field.number()?),
            4 => for_each_field(field.bytes()?, |number, field| {
                match number {
                    1 => batch.encrypted.term = KeyTerm(field.number()?.try_into().map_err(|_| CodecError::Unknown("key term"))?),
                    2 => batch.encrypted.values = field.number()?,
                    _ => {}
                }
                Ok(())
            })?,
            _ => {}
        }
        Ok(())
    })?;
    Ok(batch)
}

/// Decodes the result of [`encode_record`].
///
/// # Errors
/// If the bytes are not a record.
pub fn decode_record(bytes: &Bytes) -> Result<WalRecord, CodecError> {
    let mut record = WalRecord { wal: WalIndex(0), at: Timestamp(0), ops: Vec::new() };
    for_each_field(bytes, |number, field| {
        match number {
            1 => record.wal = WalIndex(field.number()?),
            2 => record.at = Timestamp(field.number()?),
            3 => record.ops.push(decode_op(field, bytes)?),
            _ => {}
        }
        Ok(())
    })?;
    Ok(record)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::super::{batch_out, ops_out, pb};
    use super::*;

    #[test]
    fn the_bytes_are_those_of_the_generated_code_and_unknown_fields_are_skipped() {
        // Zero is omitted, and lengths and numbers grow by a byte at 128 and 16,384.
        let sizes = [0, 1, 120, 127, 128, 16_384];
        let cases = sizes.into_iter().flat_map(|path| sizes.map(|value| (path, value)));
        for ((path, value), scope) in cases.flat_map(|case| [Scope::Shared, Scope::Local, Scope::Node].map(|scope| (case, scope))) {
            let (key, number) = (RowKey::new(scope, "p".repeat(path)), (value as u64).pow(4));
            let ops = vec![Op::Put { key: key.clone(), value: vec![7; value].into() }, Op::Delete { key: key.clone() }];
            let preconditions = [None, Some(Revision(number))].map(|since| Precondition::Unchanged { key: key.clone(), since }).into();
            let encrypted = KeyUse { term: KeyTerm(path as u32), values: number };
            let batch = Batch { preconditions, ops: ops.clone(), at: Timestamp(number), encrypted };
            let generated = pb::Command { kind: Some(pb::command::Kind::Write(batch_out(&batch))) }.encode_to_vec();
            assert_eq!(encode_write(&batch), generated);
            assert_eq!(decode_write(&generated.into()).unwrap().unwrap(), batch);

            let generated = pb::Record { wal: path as u64, at_ms: number, ops: ops_out(&ops) }.encode_to_vec();
            let record = WalRecord { wal: WalIndex(path as u64), at: Timestamp(number), ops };
            assert_eq!(encode_record(&record), generated);
            let unknown_fields = [9 << 3, 1, 9 << 3 | 2, 1, 0, 9 << 3 | 5, 0, 0, 0, 0];
            assert_eq!(decode_record(&[&generated[..], &unknown_fields].concat().into()).unwrap(), record);
            assert!(decode_record(&Bytes::from(generated.clone()).slice(..generated.len() - 1)).is_err());
        }
    }
}
