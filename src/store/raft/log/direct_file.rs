//! Direct I/O for the segment that the log appends to.
//!
//! Frames are synced at once and rarely read. For them, the page cache only allocates, copies and writes back pages, which takes about half
//! of the processor time of a large batch. Small writes still use it: it merges a commit index, which needs no fsync, with the next entries.
//!
//! All writes cover complete blocks, so that the kernel never reads a block first. Linux writes back and invalidates cached pages around
//! each direct write, so both ways and all readers see the same bytes.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use nix::fcntl::OFlag;
use parking_lot::Mutex;

use super::disk::{DiskFile, SyncMode};

/// Alignment of memory, offsets and lengths.
const BLOCK: usize = super::disk::BLOCK as usize;
/// Size of the buffer. Longer writes are split.
const BUFFER_BYTES: usize = 512 * 1024;
/// Shortest direct write.
const DIRECT_BYTES_MIN: usize = 4 * BLOCK;

/// Adds direct I/O to `file`, which is open at `path`, if its file system supports that.
pub fn direct_if_supported(file: File, path: &Path) -> Arc<dyn DiskFile> {
    match File::options().write(true).custom_flags(OFlag::O_DIRECT.bits()).open(path) {
        Ok(direct) => Arc::new(DirectFile { file, direct, buffer: Mutex::default() }),
        Err(_) => Arc::new(file),
    }
}

struct DirectFile {
    file: File,
    direct: File,
    buffer: Mutex<AlignedBuffer>,
}

struct AlignedBuffer {
    memory: Vec<u8>,
    /// End of the last write. The buffer begins with the bytes of the incomplete block before it.
    end: Option<u64>,
}

impl Default for AlignedBuffer {
    fn default() -> Self {
        Self { memory: vec![0; BUFFER_BYTES + BLOCK], end: None }
    }
}

fn aligned(memory: &mut [u8]) -> &mut [u8] {
    let (padding, len) = (memory.as_ptr().addr().wrapping_neg() % BLOCK, memory.len() - BLOCK);
    &mut memory[padding..][..len]
}

fn offset_in_block(at: u64) -> usize {
    (at % BLOCK as u64) as usize
}

impl DirectFile {
    fn write_blocks(&self, blocks: &[u8], at: u64) -> io::Result<()> {
        if blocks.len() >= DIRECT_BYTES_MIN {
            match self.direct.write_all_at(blocks, at) {
                // The file system needs another alignment.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
                result => return result,
            }
        }
        self.file.write_all_at(blocks, at)
    }
}

impl DiskFile for DirectFile {
    fn write_at(&self, mut bytes: &[u8], mut at: u64) -> io::Result<()> {
        let AlignedBuffer { memory, end } = &mut *self.buffer.lock();
        let blocks = aligned(memory);
        if end.take() != Some(at) {
            let head = offset_in_block(at);
            self.read_at(&mut blocks[..head], at - head as u64)?;
        }
        while !bytes.is_empty() {
            let head = offset_in_block(at);
            let (part, rest) = bytes.split_at(bytes.len().min(BUFFER_BYTES - head));
            let len = head + part.len();
            blocks[head..len].copy_from_slice(part);
            blocks[len..len.next_multiple_of(BLOCK)].fill(0);
            self.write_blocks(&blocks[..len.next_multiple_of(BLOCK)], at - head as u64)?;
            blocks.copy_within(len - len % BLOCK..len, 0);
            (bytes, at) = (rest, at + part.len() as u64);
        }
        *end = Some(at);
        Ok(())
    }

    fn write_zeros(&self, range: Range<u64>) -> io::Result<()> {
        // The last write has filled its block with zeros, and the first block of the buffer still has its bytes.
        let memory = &mut self.buffer.lock().memory;
        let zeros = &mut aligned(memory)[BLOCK..];
        let (start, end) = (range.start.next_multiple_of(BLOCK as u64), range.end.next_multiple_of(BLOCK as u64));
        for at in (start..end).step_by(zeros.len()) {
            let len = (end - at).min(zeros.len() as u64) as usize;
            zeros[..len].fill(0);
            self.write_blocks(&zeros[..len], at)?;
        }
        Ok(())
    }

    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<()> {
        self.file.read_exact_at(out, at)
    }

    fn cut(&self, len: u64) -> io::Result<()> {
        self.buffer.lock().end = None;
        self.file.set_len(len)
    }

    fn sync(&self, depth: SyncMode) -> io::Result<()> {
        self.file.sync(depth)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(path: &Path) -> DirectFile {
        let file = File::options().read(true).write(true).create(true).truncate(false).open(path).unwrap();
        // Without direct I/O, the same blocks pass through the page cache.
        let direct = File::options().write(true).custom_flags(OFlag::O_DIRECT.bits()).open(path).or_else(|_| file.try_clone()).unwrap();
        DirectFile { file, direct, buffer: Mutex::default() }
    }

    #[test]
    fn appended_bytes_survive_later_writes_zeros_and_reopening() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("segment");
        let (mut file, mut expected) = (open(&path), Vec::new());
        let lengths = [1, BLOCK - 2, 1, BLOCK, 7, BLOCK + 1, BUFFER_BYTES, 3, 2 * BUFFER_BYTES + 5, 0, 9];
        for (step, len) in lengths.into_iter().cycle().take(3 * lengths.len()).enumerate() {
            let bytes: Vec<u8> = (0..len).map(|at| ((at + step) % 251 + 1) as u8).collect();
            file.write_at(&bytes, expected.len() as u64).unwrap();
            expected.extend(bytes);
            let (end, mut len_min) = (expected.len() as u64, expected.len());
            match step % 3 {
                0 => {
                    len_min += BUFFER_BYTES + 1;
                    file.write_zeros(end..len_min as u64).unwrap();
                }
                1 => {
                    file.cut(end).unwrap();
                    file = open(&path);
                }
                _ => {}
            }
            let stored = std::fs::read(&path).unwrap();
            assert!(stored.len() >= len_min && stored.starts_with(&expected), "step {step}");
            assert!(stored[expected.len()..].iter().all(|byte| *byte == 0), "step {step}");
        }
    }

    #[test]
    fn a_write_after_the_end_of_the_file_fails() {
        let folder = tempfile::tempdir().unwrap();
        let error = open(&folder.path().join("segment")).write_at(b"frame", 10).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }
}
