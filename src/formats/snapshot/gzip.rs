//! The gzip frame of a snapshot. Data after the end of the frame is an error.

use std::io::{self, BufRead, BufReader, Chain, Cursor, Read, Write};

use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;

const MAGIC: [u8; 3] = [0x1F, 0x8B, 8];
const BUFFER_BYTES: usize = 256 * 1024;

/// Writes a gzip frame with stored, uncompressed blocks: ciphertext doesn't compress.
pub struct Gzip(GzEncoder<Vec<u8>>);

impl Default for Gzip {
    fn default() -> Self {
        Self(GzEncoder::new(Vec::new(), Compression::none()))
    }
}

impl Gzip {
    /// Adds `data` and returns the bytes that are ready to be sent.
    pub fn put(&mut self, data: &[u8]) -> Vec<u8> {
        self.0.write_all(data).expect("writing to memory succeeds");
        std::mem::take(self.0.get_mut())
    }

    /// Completes the frame and returns the remaining bytes.
    pub fn end(self) -> Vec<u8> {
        self.0.finish().expect("writing to memory succeeds")
    }
}

/// Reads a gzip frame. Reports the end only after verifying the checksum, and that no data follows.
pub struct Gunzip<R: Read>(GzDecoder<BufReader<Chain<Cursor<[u8; 3]>, R>>>);

impl<R: Read> Gunzip<R> {
    /// Returns `None` if `source` doesn't begin with a gzip header.
    ///
    /// # Errors
    /// If `source` cannot be read.
    pub fn open(mut source: R) -> io::Result<Option<Self>> {
        let mut begin = [0; 3];
        match source.read_exact(&mut begin) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            read => read?,
        }
        let source_from_start = Cursor::new(begin).chain(source);
        Ok((begin == MAGIC).then(|| Self(GzDecoder::new(BufReader::with_capacity(BUFFER_BYTES, source_from_start)))))
    }
}

impl<R: Read> Read for Gunzip<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = self.0.read(out)?;
        if read == 0 && !out.is_empty() && !self.0.get_mut().fill_buf()?.is_empty() {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "data follows the end of the gzip frame"));
        }
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unzipped(bytes: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let Some(mut data) = Gunzip::open(bytes)? else { return Ok(None) };
        let mut out = Vec::new();
        data.read_to_end(&mut out)?;
        Ok(Some(out))
    }

    /// Created with Python's `gzip.compress(b"…", mtime=0)` at level 9: a block with dynamic codes, and one with fixed codes.
    #[test]
    fn frames_of_other_programs_are_read() {
        let numbers: String = (0..3000).map(|number| format!("{number} coffer ")).collect();
        assert_eq!(unzipped(include_bytes!("../../../tests/golden/numbers.gz")).unwrap().unwrap(), numbers.as_bytes());
        let short = hex::decode(include_str!("../../../tests/golden/short.gz.hex").trim()).unwrap();
        assert_eq!(unzipped(&short).unwrap().unwrap(), b"hello hello hello hello");
        for cut in 10..short.len() {
            assert!(unzipped(&short[..cut]).is_err(), "cut at {cut}");
        }
    }

    #[test]
    fn a_frame_round_trips_and_every_changed_byte_is_detected() {
        let data: Vec<u8> = (0..70_000_usize).map(|at| at.to_le_bytes()[0] ^ at.to_le_bytes()[1]).collect();
        let mut gzip = Gzip::default();
        let mut out: Vec<u8> = data.chunks(40_000).flat_map(|part| gzip.put(part)).collect();
        out.extend(gzip.end());
        assert_eq!(unzipped(&out).unwrap().unwrap(), data);
        for at in [11, 500, out.len() - 9, out.len() - 8, out.len() - 1] {
            let mut changed = out.clone();
            changed[at] ^= 0x10;
            assert!(!matches!(unzipped(&changed), Ok(Some(same)) if same == data), "changed at {at}");
            assert!(unzipped(&out[..at]).is_err(), "cut at {at}");
        }
        out.push(0);
        assert!(unzipped(&out).is_err(), "more follows");
        assert!(unzipped(b"PK").unwrap().is_none());
        assert!(unzipped(&[b'{'; 40]).unwrap().is_none());
    }
}
