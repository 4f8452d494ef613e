//! Reads the archive of `operator raft snapshot save`: `meta.json`, `state.bin` with the rows, and two lists of checksums.

use std::collections::BTreeSet;
use std::io::{self, BufReader, Read};

use aws_lc_rs::digest::{Context, SHA256};
use prost::Message;
use serde::Deserialize;

use super::BackupError;
use super::row_file::{ROW_BYTES_MAX, RowFileWriter};
use coffer_snapshot::{Gunzip, TarReader};

const META: &str = "meta.json";
const STATE: &str = "state.bin";
const SUMS: &str = "SHA256SUMS";
const SEALED_SUMS: &str = "SHA256SUMS.sealed";

/// Largest member besides the rows.
const SMALL_BYTES_MAX: u64 = 64 * 1024;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Meta {
    index: u64,
}

#[derive(Clone, PartialEq, Message)]
struct StoredRow {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// Reader that computes the SHA-256 of all data.
struct HashingReader<R> {
    source: R,
    sum: Context,
}

impl<R: Read> Read for HashingReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(out)?;
        self.sum.update(&out[..read]);
        Ok(read)
    }
}

/// Reads all rows and returns the index of the last log entry. The rows are verified only when this function returns `Ok`.
pub fn read(source: impl Read, rows: &mut RowFileWriter<'_>) -> Result<u64, BackupError> {
    let archive = Gunzip::open(source)?.ok_or(BackupError::Foreign)?;
    let mut members = TarReader::new(archive);
    let (mut index, mut sums, mut listed, mut is_sealed) = (None, BTreeSet::new(), String::new(), false);
    loop {
        let next = members.next_file();
        // Any other archive fails here.
        let next = if index.is_none() { next.map_err(|_| BackupError::Foreign)? } else { next? };
        let Some(name) = next else { break };
        let sum = match name.as_str() {
            STATE if index.is_some() => {
                let mut state = BufReader::new(HashingReader { source: &mut members, sum: Context::new(&SHA256) });
                while let Some(row) = next_row(&mut state)? {
                    rows.push(&row.key, &row.value)?;
                }
                state.into_inner().sum.finish()
            }
            META | SUMS | SEALED_SUMS => {
                let content = small(&mut members)?;
                match name.as_str() {
                    META => index = Some(serde_json::from_slice::<Meta>(&content).map_err(|_| BackupError::Foreign)?.index),
                    SUMS => listed = String::from_utf8_lossy(&content).into_owned(),
                    _ => is_sealed = !content.is_empty(),
                }
                if name != META {
                    continue;
                }
                aws_lc_rs::digest::digest(&SHA256, &content)
            }
            _ => return Err(BackupError::Foreign),
        };
        sums.insert(format!("{}  {name}", hex::encode(sum)));
    }
    if !is_sealed || listed.is_empty() || sums.len() < 2 {
        return Err(BackupError::Incomplete);
    }
    if listed.lines().map(str::to_owned).collect::<BTreeSet<_>>() != sums {
        return Err(BackupError::damaged("the checksums do not match"));
    }
    index.ok_or(BackupError::Foreign)
}

fn small(members: &mut TarReader<impl Read>) -> Result<Vec<u8>, BackupError> {
    if members.unread() > SMALL_BYTES_MAX {
        return Err(BackupError::damaged("a member of the archive is too large"));
    }
    let mut content = Vec::new();
    members.read_to_end(&mut content)?;
    Ok(content)
}

/// Reads a row: a length as a varint, and a message.
fn next_row(source: &mut impl Read) -> Result<Option<StoredRow>, BackupError> {
    let invalid = || BackupError::damaged("a row is invalid");
    let mut length = 0_usize;
    for shift in (0..).step_by(7) {
        let mut byte = [0];
        if source.read(&mut byte)? == 0 {
            return if shift == 0 { Ok(None) } else { Err(invalid()) };
        }
        length |= usize::from(byte[0] & 0x7F).checked_shl(shift).ok_or_else(invalid)?;
        if length > ROW_BYTES_MAX {
            return Err(invalid());
        }
        if byte[0] < 0x80 {
            break;
        }
    }
    let mut message = Vec::new();
    source.take(length as u64).read_to_end(&mut message)?;
    if message.len() < length {
        return Err(invalid());
    }
    StoredRow::decode(message.as_slice()).map(Some).map_err(|_| invalid())
}
