//! tar archives (POSIX.1-1988, `ustar`) of plain files, each after a header of 512 bytes.

use std::io::{self, Read};

const BLOCK: usize = 512;
/// Positions of the fields in a header.
const SIZE: std::ops::Range<usize> = 124..136;
const SUM: std::ops::Range<usize> = 148..156;
const KIND: usize = 156;
/// Largest extended header, in bytes. Extended headers contain names and sizes that don't fit into a header.
const EXTENDED_BYTES_MAX: u64 = 64 * 1024;

fn invalid() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the archive is damaged")
}

/// Returns the checksum of a header, with blanks in place of the checksum field.
fn sum_of(head: &[u8; BLOCK]) -> u64 {
    head.iter().enumerate().map(|(at, byte)| if SUM.contains(&at) { u64::from(b' ') } else { u64::from(*byte) }).sum()
}

/// Appends a file to `out`. Leaves out time and owner.
///
/// # Panics
/// If the name is longer than 100 bytes or the content larger than 8 GiB. Callers choose both.
pub fn put(name: &str, content: &[u8], out: &mut Vec<u8>) {
    let mut head = [0; BLOCK];
    let mut set = |at: usize, text: &str| head[at..at + text.len()].copy_from_slice(text.as_bytes());
    assert!(name.len() <= 100 && content.len() < 1 << 33, "members have short names and bounded sizes");
    set(0, name);
    set(100, "0000600");
    set(108, "0000000");
    set(116, "0000000");
    set(SIZE.start, &format!("{:011o}", content.len()));
    set(136, "00000000000");
    set(KIND, "0");
    set(257, "ustar\x0000");
    let sum = format!("{:06o}\0 ", sum_of(&head));
    head[SUM].copy_from_slice(sum.as_bytes());
    out.extend_from_slice(&head);
    out.extend_from_slice(content);
    out.resize(out.len().next_multiple_of(BLOCK), 0);
}

/// Appends the end of the archive.
pub fn end(out: &mut Vec<u8>) {
    out.extend_from_slice(&[0; 2 * BLOCK]);
}

/// Reads an archive, file by file. As a [`Read`], it returns the rest of the current file.
pub struct TarReader<R> {
    source: R,
    unread: u64,
    padding: u64,
}

impl<R: Read> TarReader<R> {
    /// Creates a reader. `source` must contain the archive and nothing else.
    pub fn new(source: R) -> Self {
        Self { source, unread: 0, padding: 0 }
    }

    /// Advances to the next file and returns the name, or `None` at the end of the archive.
    ///
    /// # Errors
    /// If the archive is damaged or cannot be read.
    pub fn next_file(&mut self) -> io::Result<Option<String>> {
        let (mut long_name, mut large) = (None, None);
        loop {
            self.skip()?;
            let mut head = [0; BLOCK];
            self.source.read_exact(&mut head)?;
            if head == [0; BLOCK] {
                let rest = io::copy(&mut self.source, &mut io::sink())?;
                return if rest < BLOCK as u64 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(None) };
            }
            if number(&head[SUM]) != Some(sum_of(&head)) {
                return Err(invalid());
            }
            let size = number(&head[SIZE]).ok_or_else(invalid)?;
            self.unread = size;
            if matches!(head[KIND], b'x' | b'g') {
                if size > EXTENDED_BYTES_MAX {
                    return Err(invalid());
                }
                self.pad();
                let mut records = String::new();
                self.read_to_string(&mut records)?;
                // `LENGTH KEY=VALUE`
                for record in records.lines().filter_map(|line| line.split_once(' ')).filter_map(|(_, record)| record.split_once('=')) {
                    match record {
                        ("path", name) => long_name = Some(name.to_owned()),
                        ("size", size) => large = Some(size.parse().map_err(|_| invalid())?),
                        _ => {}
                    }
                }
                continue;
            }
            self.unread = large.unwrap_or(size);
            self.pad();
            let name = &head[..100];
            let name = name.split(|byte| *byte == 0).next().unwrap_or_default();
            return Ok(Some(long_name.unwrap_or_else(|| String::from_utf8_lossy(name).into_owned())));
        }
    }

    /// Returns the number of unread bytes of the current file.
    pub fn unread(&self) -> u64 {
        self.unread
    }

    fn pad(&mut self) {
        self.padding = self.unread.next_multiple_of(BLOCK as u64) - self.unread;
    }

    /// Skips the rest of the current file.
    fn skip(&mut self) -> io::Result<()> {
        let rest = self.unread + self.padding;
        if io::copy(&mut self.source.by_ref().take(rest), &mut io::sink())? < rest {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        (self.unread, self.padding) = (0, 0);
        Ok(())
    }
}

impl<R: Read> Read for TarReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let most = usize::try_from(self.unread).unwrap_or(usize::MAX).min(out.len());
        if most == 0 {
            return Ok(0);
        }
        let read = self.source.read(&mut out[..most])?;
        if read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.unread -= read as u64;
        Ok(read)
    }
}

/// Parses a number of a header: octal digits, or binary if the number is too large for them. At most 2^62, so that sums don't overflow.
fn number(field: &[u8]) -> Option<u64> {
    let value = match field.split_first()? {
        (0x80, rest) => rest.iter().try_fold(0_u64, |sum, byte| Some(sum.checked_mul(256)? + u64::from(*byte)))?,
        _ => {
            let text = std::str::from_utf8(field).ok()?.trim_matches(['\0', ' ']);
            if text.is_empty() { 0 } else { u64::from_str_radix(text, 8).ok()? }
        }
    };
    (value <= 1 << 62).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> io::Result<Vec<(String, Vec<u8>)>> {
        let (mut files, mut entries) = (TarReader::new(bytes), Vec::new());
        while let Some(name) = files.next_file()? {
            let mut content = Vec::new();
            files.read_to_end(&mut content)?;
            entries.push((name, content));
        }
        Ok(entries)
    }

    #[test]
    fn archives_round_trip_and_truncated_archives_are_rejected() {
        let files = [("meta.json", vec![b'x'; 511]), ("empty", Vec::new()), ("rows/1", vec![7; 1024])];
        let mut archive = Vec::new();
        files.iter().for_each(|(name, content)| put(name, content, &mut archive));
        end(&mut archive);
        assert_eq!(read(&archive).unwrap(), files.map(|(name, content)| (name.to_owned(), content)));
        for cut in (0..archive.len()).step_by(64) {
            assert!(read(&archive[..cut]).is_err(), "cut at {cut}");
        }
        archive[130] ^= 1;
        assert!(read(&archive).is_err(), "a head was changed");
    }

    /// Created with Python's `tarfile`, which writes an extended header for a time with a fraction.
    #[test]
    fn archives_with_extended_heads_are_read() {
        assert_eq!(read(include_bytes!("../../../tests/golden/extended.tar")).unwrap(), [("state.bin".to_owned(), b"state".to_vec())]);
    }

    #[test]
    fn large_numbers_are_read_in_both_forms() {
        assert_eq!(number(b"00000000017\0"), Some(15));
        assert_eq!(number(b"\x80\0\0\0\0\0\0\x02\0\0\0\0"), Some(1 << 33));
        assert_eq!(number(&[0x80, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF]), None);
        assert_eq!(number(b"9"), None);
    }
}
