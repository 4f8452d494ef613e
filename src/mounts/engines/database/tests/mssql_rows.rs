//! A result set of the stand-in for SQL Server, with each encoding of values. FreeTDS and Vault check it.

use super::super::mssql::wire::utf16;

const COLLATION: &[u8] = &[0x09, 0x04, 0xD0, 0x00, 0x34];
/// `hi` in one chunk, after its total length.
const CHUNKED: &[u8] = b"\x04\0\0\0\0\0\0\0\x04\0\0\0h\0i\0\0\0\0\0";

/// Returns the columns, a row of values, a row of nulls, and a sparse row of nulls.
pub fn result_set() -> Vec<u8> {
    let pointer = [&[16][..], &[0; 24], b"\x04\0\0\0long"].concat();
    // Type, a value and null.
    let columns: [(Vec<u8>, &[u8], &[u8]); 10] = [
        (vec![0x38], &[7, 0, 0, 0], &[0; 4]),
        (vec![0x26, 8], &[8, 7, 0, 0, 0, 0, 0, 0, 0], &[0]),
        (vec![0x6A, 5, 9, 2], &[5, 1, 0x39, 0x30, 0, 0], &[0]),
        (vec![0x28], &[3, 0, 0, 11], &[0]),
        (vec![0x2A, 0], &[6, 1, 0, 0, 0, 0, 11], &[0]),
        ([&[0xA7, 20, 0], COLLATION].concat(), b"\x05\0short", &[0xFF; 2]),
        ([&[0xE7, 0xFF, 0xFF], COLLATION].concat(), CHUNKED, &[0xFF; 8]),
        (vec![0xF1, 0], CHUNKED, &[0xFF; 8]),
        ([&[0x23, 0xFF, 0xFF, 0xFF, 0x7F], COLLATION, &[1, 1, 0], &utf16("t")].concat(), &pointer, &[0]),
        (vec![0x62, 0x49, 0x1F, 0, 0], &[6, 0, 0, 0, 0x38, 0, 7, 0, 0, 0], &[0; 4]),
    ];
    let mut tokens = vec![0x81, 10, 0];
    tokens.extend(columns.iter().flat_map(|(kind, ..)| [&[0, 0, 0, 0, 1, 0], &kind[..], &[1], &utf16("c")].concat()));
    tokens.push(0xD1);
    tokens.extend(columns.iter().flat_map(|(_, value, _)| *value));
    tokens.push(0xD1);
    tokens.extend(columns.iter().flat_map(|(_, _, null)| *null));
    tokens.extend([0xD2, 0xFE, 0x03, 7, 0, 0, 0]);
    tokens
}
