//! Messages of the Tabular Data Stream protocol, version 7.4 (MS-TDS), as far as logins and batches need them.

use bytes::{Buf, BufMut};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::super::plugin::{DatabaseError, broken};
use super::rows::{self, COLUMNS, ROW, SPARSE_ROW};

// Types of messages.
pub const SQL_BATCH: u8 = 0x01;
pub const LOGIN: u8 = 0x10;
pub const PRELOGIN: u8 = 0x12;
// Bits in the status of a packet.
const END_OF_MESSAGE: u8 = 0x01;
pub const RESET_CONNECTION: u8 = 0x08;
// Values of the option `ENCRYPTION`.
pub const ENCRYPT_ON: u8 = 1;
pub const ENCRYPT_NOT_SUPPORTED: u8 = 2;

pub const HEADER_BYTES: usize = 8;
/// Size of packets before the login, and the one that the login requests.
const PACKET_BYTES: usize = 4096;
/// Longest message that is received, in bytes.
const MESSAGE_BYTES_MAX: usize = 1024 * 1024;
/// Longest name, password or database in a login, in UTF-16 units.
const LOGIN_FIELD_MAX: usize = 128;
/// Length of the fixed part of a login, in bytes.
const LOGIN_HEADER_BYTES: usize = 94;

pub(super) fn malformed() -> DatabaseError {
    broken("the server sends an invalid response: is it SQL Server 2012 or later?")
}

pub fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Reads a text of `units` UTF-16 units.
pub fn read_utf16(bytes: &mut &[u8], units: usize) -> Option<String> {
    let units: Vec<u16> = bytes.split_off(..2 * units)?.chunks(2).map(|mut unit| unit.get_u16_le()).collect();
    Some(String::from_utf16_lossy(&units))
}

/// Reads a text that begins with its length in two bytes.
fn read_text(bytes: &mut &[u8]) -> Option<String> {
    let units = bytes.try_get_u16_le().ok()?;
    read_utf16(bytes, units.into())
}

/// Splits a message into packets. The first one has `status`.
pub fn packets(kind: u8, mut status: u8, message: &[u8]) -> Vec<u8> {
    let (mut packets, mut chunks, mut number) = (Vec::new(), message.chunks(PACKET_BYTES - HEADER_BYTES).peekable(), 0_u8);
    while let Some(chunk) = chunks.next() {
        number = number.wrapping_add(1);
        packets.extend([kind, std::mem::take(&mut status) | if chunks.peek().is_none() { END_OF_MESSAGE } else { 0 }]);
        packets.put_u16((HEADER_BYTES + chunk.len()) as u16);
        packets.extend([0, 0, number, 0]);
        packets.extend(chunk);
    }
    packets
}

/// Returns the length of the data of a packet.
pub fn data_length(header: &[u8; HEADER_BYTES]) -> Option<usize> {
    usize::from(u16::from_be_bytes([header[2], header[3]])).checked_sub(HEADER_BYTES)
}

/// Reads a message. Returns the header of its first packet, and the data of all.
pub async fn read_message(stream: &mut (impl AsyncRead + Unpin)) -> Result<([u8; HEADER_BYTES], Vec<u8>), DatabaseError> {
    let (mut first, mut message) = (None, Vec::new());
    loop {
        let (mut header, start) = ([0; HEADER_BYTES], message.len());
        stream.read_exact(&mut header).await.map_err(broken)?;
        message.resize(data_length(&header).map(|length| start + length).filter(|end| *end <= MESSAGE_BYTES_MAX).ok_or_else(malformed)?, 0);
        stream.read_exact(&mut message[start..]).await.map_err(broken)?;
        let first = *first.get_or_insert(header);
        if header[1] & END_OF_MESSAGE != 0 {
            return Ok((first, message));
        }
    }
}

/// Encodes the options `VERSION` and `ENCRYPTION`: each with offset and length, then the terminator, then the values.
pub fn prelogin(encryption: u8) -> [u8; 18] {
    [0, 0, 11, 0, 6, 1, 0, 17, 0, 1, 0xFF, 11, 0, 0, 0, 0, 0, encryption]
}

/// Returns the option `ENCRYPTION` of a prelogin message.
pub fn encryption_of(prelogin: &[u8]) -> Option<u8> {
    let option = prelogin.as_chunks::<5>().0.iter().take_while(|option| option[0] != 0xFF).find(|option| option[0] == 1)?;
    prelogin.get(usize::from(u16::from_be_bytes([option[1], option[2]]))).copied()
}

/// Encodes `LOGIN7` for a SQL login.
pub(super) fn login(username: &str, password: &str, server: &str, database: &str) -> Result<Vec<u8>, DatabaseError> {
    // The protocol's obfuscation, which protects nothing.
    let password = utf16(password).into_iter().map(|byte| byte.rotate_left(4) ^ 0xA5).collect();
    let (name, none) = (utf16("coffer"), Vec::new);
    // Client host, user, password, application, server, extension, library, language, database.
    let fields = [name.clone(), utf16(username), password, name.clone(), utf16(server), none(), name, none(), utf16(database)];
    if fields.iter().any(|field| field.len() > 2 * LOGIN_FIELD_MAX) {
        return Err(DatabaseError::Settings(format!("username, password, host and database may have {LOGIN_FIELD_MAX} characters")));
    }
    let (data, mut message, mut offset) = (fields.concat(), Vec::new(), LOGIN_HEADER_BYTES);
    // Length, protocol version, packet size, client version, process, connection.
    for number in [LOGIN_HEADER_BYTES + data.len(), 0x7400_0004, PACKET_BYTES, 0, 0, 0] {
        message.put_u32_le(number as u32);
    }
    // Flags: the login fails without its database, and the session has the ANSI defaults of ODBC. Then time zone and locale.
    message.extend([0xE0, 0x03, 0, 0]);
    message.put_bytes(0, 8);
    for field in &fields {
        message.put_u16_le(offset as u16);
        message.put_u16_le((field.len() / 2) as u16);
        offset += field.len();
    }
    // Client id, then the empty fields SSPI, database file and new password, then the long length of SSPI.
    message.put_bytes(0, 6);
    (0..3).for_each(|_| message.put_u32_le(offset as u32));
    message.put_u32_le(0);
    message.extend(data);
    Ok(message)
}

/// Encodes a batch with its only header: the descriptor of the transaction, and one outstanding request.
pub(super) fn batch(transaction: u64, sql: &str) -> Vec<u8> {
    [&[22, 0, 0, 0, 18, 0, 0, 0, 2, 0][..], &transaction.to_le_bytes(), &[1, 0, 0, 0], &utf16(sql)].concat()
}

/// Content of a response to a login or a batch.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Response {
    /// Numbers and texts of errors. A batch continues after most errors.
    pub(super) errors: Vec<(u32, String)>,
    /// Texts of `PRINT` and other information.
    pub(super) messages: Vec<String>,
    pub(super) is_logged_in: bool,
    /// New descriptor of the transaction; zero after its end.
    pub(super) transaction: Option<u64>,
    /// Server to log in at instead.
    pub(super) route: Option<(String, u16)>,
}

impl Response {
    /// Parses a stream of tokens. Returns `None` if it is invalid.
    pub(super) fn parse(mut tokens: &[u8]) -> Option<Self> {
        let (mut response, mut columns) = (Self::default(), Vec::new());
        while let Ok(token) = tokens.try_get_u8() {
            let length = match token {
                COLUMNS => {
                    columns = rows::read_columns(&mut tokens)?;
                    continue;
                }
                ROW | SPARSE_ROW => {
                    rows::skip_row(token, &columns, &mut tokens)?;
                    continue;
                }
                // RETURNSTATUS.
                0x79 => 4,
                // DONE, DONEPROC, DONEINPROC.
                0xFD..=0xFF => 12,
                // TABNAME, COLINFO, ORDER, ERROR, INFO, LOGINACK, ENVCHANGE.
                0xA4 | 0xA5 | 0xA9 | 0xAA | 0xAB | 0xAD | 0xE3 => tokens.try_get_u16_le().ok()?.into(),
                _ => return None,
            };
            response.read(token, tokens.split_off(..length)?)?;
        }
        Some(response)
    }

    fn read(&mut self, token: u8, mut data: &[u8]) -> Option<()> {
        match (token, data) {
            // The text follows number, state and severity.
            (0xAA, _) => self.errors.push((data.try_get_u32_le().ok()?, read_text(&mut data.get(2..)?)?)),
            (0xAB, _) => self.messages.push(read_text(&mut data.get(6..)?)?),
            (0xAD, _) => self.is_logged_in = true,
            // A transaction begins; is committed, rolled back or ended.
            (0xE3, [8, 8, descriptor @ ..]) => self.transaction = Some(u64::from_le_bytes(*descriptor.first_chunk()?)),
            (0xE3, [9 | 10 | 17, ..]) => self.transaction = Some(0),
            // Routing: length, protocol, port and server.
            (0xE3, [20, _, _, 0, low, high, server @ ..]) => {
                self.route = Some((read_text(&mut &*server)?, u16::from_le_bytes([*low, *high])))
            }
            _ => {}
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_long_message_has_several_packets() {
        let message = vec![7; 10_000];
        let packets = packets(SQL_BATCH, RESET_CONNECTION, &message);
        assert_eq!([packets[1], packets[PACKET_BYTES + 1], packets[2 * PACKET_BYTES + 1]], [RESET_CONNECTION, 0, END_OF_MESSAGE]);
        assert_eq!(read_message(&mut &packets[..]).await.unwrap().1, message);
        let endless = packets[..PACKET_BYTES].repeat(300);
        for invalid in [&endless[..], &[4, 1, 0, 7, 0, 0, 1, 0]] {
            assert_eq!(read_message(&mut &*invalid).await, Err(malformed()));
        }
    }

    #[test]
    fn a_truncated_token_is_invalid() {
        let error = b"\xAA\x12\0\x18\x48\0\0\x01\x0E\x02\0n\0o\0\0\0\x01\0\0\0";
        assert_eq!(Response::parse(error), Some(Response { errors: vec![(18_456, "no".to_owned())], ..Response::default() }));
        assert!((1..error.len()).all(|end| Response::parse(&error[..end]).is_none()));
        assert_eq!(
            (Response::parse(b"\xAB\x01\0\0"), Response::parse(b"\xE3\x02\0\x08\x08"), Response::parse(b"\x01")),
            (None, None, None)
        );
    }
}
