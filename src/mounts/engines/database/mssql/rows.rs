//! Skips result sets (MS-TDS, 2.2.5 and 2.2.7). Coffer uses no row, but errors may follow them in a response.

use bytes::Buf;

// Tokens.
pub(super) const COLUMNS: u8 = 0x81;
pub(super) const ROW: u8 = 0xD1;
/// A row that begins with a bitmap of its null values, and omits them.
pub(super) const SPARSE_ROW: u8 = 0xD2;

/// Marks a result without columns, a type of unlimited length, or a null value.
const NONE: u16 = 0xFFFF;

/// Encoding of the length of a column's values.
#[derive(Clone, Copy)]
pub(super) enum Length {
    Fixed(usize),
    Byte,
    Short,
    Long,
    /// `varchar(max)` and its like.
    Chunked,
    /// `text`, `ntext` and `image`.
    AfterPointer,
}

fn skip(bytes: &mut &[u8], count: usize) -> Option<()> {
    bytes.split_off(..count).map(drop)
}

/// Skips a length of `width` bytes, and that many units of `unit` bytes. Returns the length.
fn skip_counted(bytes: &mut &[u8], width: usize, unit: usize) -> Option<usize> {
    let count = usize::try_from(bytes.try_get_uint_le(width).ok()?).ok()?;
    skip(bytes, count.checked_mul(unit)?).map(|()| count)
}

/// Skips names in UTF-16, whose lengths have these widths.
fn skip_names(bytes: &mut &[u8], widths: &[usize]) -> Option<()> {
    widths.iter().try_for_each(|width| skip_counted(bytes, *width, 2).map(drop))
}

/// Reads `TYPE_INFO`.
fn read_type(bytes: &mut &[u8]) -> Option<Length> {
    let kind = bytes.try_get_u8().ok()?;
    let collation = if matches!(kind, 0xA7 | 0xAF | 0xE7 | 0xEF | 0x23 | 0x63) { 5 } else { 0 };
    let (rest, length) = match kind {
        // Numbers and times that are never null.
        0x30 | 0x32 => (0, Length::Fixed(1)),
        0x34 => (0, Length::Fixed(2)),
        0x38 | 0x3A | 0x3B | 0x7A => (0, Length::Fixed(4)),
        0x3C..=0x3E | 0x7F => (0, Length::Fixed(8)),
        // Dates; other types with a size or a scale; decimals with size, precision and scale.
        0x28 => (0, Length::Byte),
        0x24..=0x27 | 0x29..=0x2B | 0x2D | 0x2F | 0x68 | 0x6D..=0x6F => (1, Length::Byte),
        0x37 | 0x3F | 0x6A | 0x6C => (3, Length::Byte),
        // Texts and bytes.
        0xA5 | 0xA7 | 0xAD | 0xAF | 0xE7 | 0xEF => {
            (collation, if bytes.try_get_u16_le().ok()? == NONE { Length::Chunked } else { Length::Short })
        }
        // `sql_variant`.
        0x62 => (4, Length::Long),
        // The name of the table follows, in parts.
        0x22 | 0x23 | 0x63 => {
            skip(bytes, 4 + collation)?;
            (0..bytes.try_get_u8().ok()?).try_for_each(|_| skip_names(bytes, &[2]))?;
            (0, Length::AfterPointer)
        }
        // A type of an assembly.
        0xF0 => {
            skip(bytes, 2)?;
            skip_names(bytes, &[1, 1, 1, 2])?;
            (0, Length::Chunked)
        }
        // XML, with an optional schema.
        0xF1 => {
            if bytes.try_get_u8().ok()? != 0 {
                skip_names(bytes, &[1, 1, 2])?;
            }
            (0, Length::Chunked)
        }
        _ => return None,
    };
    skip(bytes, rest).map(|()| length)
}

/// Reads the columns of a result set: each has a user type, flags, a type and a name.
pub(super) fn read_columns(bytes: &mut &[u8]) -> Option<Vec<Length>> {
    let count = Some(bytes.try_get_u16_le().ok()?).filter(|count| *count != NONE).unwrap_or(0);
    let column = |_| {
        skip(bytes, 6)?;
        let length = read_type(bytes)?;
        skip_names(bytes, &[1]).map(|()| length)
    };
    (0..count).map(column).collect()
}

fn skip_value(bytes: &mut &[u8], length: Length) -> Option<()> {
    match length {
        Length::Fixed(count) => skip(bytes, count)?,
        Length::Byte => _ = skip_counted(bytes, 1, 1)?,
        Length::Short if bytes.starts_with(&NONE.to_le_bytes()) => skip(bytes, 2)?,
        Length::Short => _ = skip_counted(bytes, 2, 1)?,
        Length::Long => _ = skip_counted(bytes, 4, 1)?,
        Length::Chunked => {
            let is_null = bytes.try_get_u64_le().ok()? == u64::MAX;
            while !is_null && skip_counted(bytes, 4, 1)? > 0 {}
        }
        Length::AfterPointer => {
            // A null value has an empty pointer. Others have a timestamp.
            if skip_counted(bytes, 1, 1)? > 0 {
                skip(bytes, 8)?;
                skip_counted(bytes, 4, 1)?;
            }
        }
    }
    Some(())
}

/// Skips the data of a [`ROW`] or [`SPARSE_ROW`].
pub(super) fn skip_row(token: u8, columns: &[Length], bytes: &mut &[u8]) -> Option<()> {
    let nulls = bytes.split_off(..if token == SPARSE_ROW { columns.len().div_ceil(8) } else { 0 })?;
    let is_null = |index: usize| nulls.get(index / 8).is_some_and(|bits| (bits >> (index % 8)) & 1 == 1);
    columns.iter().enumerate().filter(|(index, _)| !is_null(*index)).try_for_each(|(_, length)| skip_value(bytes, *length))
}
