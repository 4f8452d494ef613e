//! Reads `vault.db`, the bbolt database of a node with integrated storage: a B+ tree of pages.
//!
//! Only a copy, or the file of a stopped server, is consistent.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use prost::Message;

use super::BackupError;
use super::row_file::{ROW_BYTES_MAX, RowFileWriter};

/// Name of the file in a server's data folder.
pub const FILE_NAME: &str = "vault.db";
/// Bytes that [`is_database`] requires.
pub const HEAD_BYTES: u64 = (PAGE_HEAD_BYTES + META_BYTES) as u64;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
const PAGE_HEAD_BYTES: usize = 16;
/// Up to and including the checksum.
const META_BYTES: usize = 64;
const SUMMED_BYTES: usize = 56;
const ELEMENT_BYTES: usize = 16;
const PAGE_SIZES: std::ops::RangeInclusive<usize> = 1024..=64 * 1024;
const BRANCH: u16 = 1;
const LEAF: u16 = 2;
/// Flag of a leaf element whose value is a bucket.
const BUCKET: u32 = 1;
/// Most levels of a tree. Each page has at least two elements, so no valid file has more.
const DEPTH_MAX: usize = 64;

const DATA: &[u8] = b"data";
const CONFIG: &[u8] = b"config";
const LATEST: &[u8] = b"latest_indexes";

#[derive(Clone, PartialEq, Message)]
struct LatestIndexes {
    #[prost(uint64, tag = "2")]
    index: u64,
}

/// Reports whether a file that begins with `head` is a database.
pub fn is_database(head: &[u8]) -> bool {
    u32_at(head, PAGE_HEAD_BYTES) == Some(MAGIC)
}

/// Reads all rows and returns the index of the last log entry.
pub fn read(file: &File, rows: &mut RowFileWriter<'_>) -> Result<Option<u64>, BackupError> {
    let mut database = Database::open(file)?;
    let root = Node::Page(database.root);
    let (mut data, mut config) = (None, None);
    database.visit(&root, 0, &mut |flags, key, value| {
        match key {
            DATA if flags & BUCKET != 0 => data = Some(Node::of_bucket(value)?),
            CONFIG if flags & BUCKET != 0 => config = Some(Node::of_bucket(value)?),
            _ => {}
        }
        Ok(())
    })?;
    database.visit(&data.ok_or(BackupError::Foreign)?, 0, &mut |_, key, value| {
        let key = std::str::from_utf8(key).map_err(|_| BackupError::damaged("a key is not UTF-8"))?;
        rows.push(key, value)
    })?;
    let mut index = None;
    if let Some(config) = config {
        database.visit(&config, 0, &mut |_, key, value| {
            if key == LATEST {
                index = LatestIndexes::decode(value).ok().map(|latest| latest.index);
            }
            Ok(())
        })?;
    }
    Ok(index)
}

/// Root of a tree: a page, or the content of one that is stored in its parent.
enum Node {
    Page(u64),
    Inline(Vec<u8>),
}

impl Node {
    fn of_bucket(value: &[u8]) -> Result<Self, BackupError> {
        match u64_at(value, 0) {
            Some(0) => Ok(Self::Inline(value.get(16..).unwrap_or_default().to_vec())),
            Some(page) => Ok(Self::Page(page)),
            None => Err(invalid()),
        }
    }
}

type Visitor<'v> = dyn FnMut(u32, &[u8], &[u8]) -> Result<(), BackupError> + 'v;

struct Database<'f> {
    file: &'f File,
    page_bytes: usize,
    pages: u64,
    root: u64,
    /// Pages that may still be read: more than the file has means that the tree contains a cycle.
    unread: u64,
}

impl<'f> Database<'f> {
    fn open(file: &'f File) -> Result<Self, BackupError> {
        let bytes = file.metadata()?.len();
        let mut page_sizes = PAGE_SIZES.filter(|size| size.is_power_of_two());
        let first = meta(file, 0)?;
        let second = match &first {
            Some(meta) => self::meta(file, meta.page_bytes as u64)?,
            None => page_sizes.find_map(|size| self::meta(file, size as u64).ok().flatten()),
        };
        let newest = first.into_iter().chain(second).max_by_key(|meta| meta.transaction).ok_or_else(invalid)?;
        let pages = bytes / newest.page_bytes as u64;
        Ok(Self { file, page_bytes: newest.page_bytes, pages, root: newest.root, unread: 2 * pages })
    }

    fn page(&mut self, id: u64) -> Result<Vec<u8>, BackupError> {
        self.unread = self.unread.checked_sub(1).ok_or_else(invalid)?;
        if id >= self.pages {
            return Err(BackupError::damaged("the database is cut off"));
        }
        let at = id * self.page_bytes as u64;
        let mut page = vec![0; self.page_bytes];
        self.file.read_exact_at(&mut page, at)?;
        let overflow = u32_at(&page, 12).ok_or_else(invalid)? as usize;
        let bytes = overflow.checked_add(1).and_then(|count| count.checked_mul(self.page_bytes)).ok_or_else(invalid)?;
        if bytes > ROW_BYTES_MAX + 2 * self.page_bytes || overflow as u64 >= self.pages - id {
            return Err(invalid());
        }
        page.resize(bytes, 0);
        self.file.read_exact_at(&mut page[self.page_bytes..], at + self.page_bytes as u64)?;
        Ok(page)
    }

    /// Calls `visitor` with flags, key and value of all elements below `node`.
    fn visit(&mut self, node: &Node, depth: usize, visitor: &mut Visitor<'_>) -> Result<(), BackupError> {
        let page = match node {
            Node::Page(id) => &self.page(*id)?,
            Node::Inline(page) => page,
        };
        let (kind, count) = (u16_at(page, 8).ok_or_else(invalid)?, u16_at(page, 10).ok_or_else(invalid)?);
        for number in 0..usize::from(count) {
            let element = PAGE_HEAD_BYTES + number * ELEMENT_BYTES;
            let field = |at| u32_at(page, element + at).ok_or_else(invalid);
            match kind {
                BRANCH if depth < DEPTH_MAX => {
                    let child = u64_at(page, element + 8).ok_or_else(invalid)?;
                    self.visit(&Node::Page(child), depth + 1, visitor)?;
                }
                LEAF => {
                    let key = element + field(4)? as usize;
                    let value = key + field(8)? as usize;
                    let end = value + field(12)? as usize;
                    let (Some(key), Some(value)) = (page.get(key..value), page.get(value..end)) else { return Err(invalid()) };
                    visitor(field(0)?, key, value)?;
                }
                _ => return Err(invalid()),
            }
        }
        Ok(())
    }
}

struct Meta {
    page_bytes: usize,
    root: u64,
    transaction: u64,
}

/// Reads the metadata in the page at `at`. `None` if it is invalid: a crash damages at most one of the two.
fn meta(file: &File, at: u64) -> io::Result<Option<Meta>> {
    let mut page = [0; PAGE_HEAD_BYTES + META_BYTES];
    match file.read_exact_at(&mut page, at) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        read => read?,
    }
    let meta = &page[PAGE_HEAD_BYTES..];
    let is_valid = u32_at(meta, 0) == Some(MAGIC)
        && u32_at(meta, 4) == Some(VERSION)
        && u64_at(meta, SUMMED_BYTES) == Some(fnv(&meta[..SUMMED_BYTES]));
    let page_bytes = u32_at(meta, 8).unwrap_or_default() as usize;
    Ok((is_valid && PAGE_SIZES.contains(&page_bytes)).then(|| Meta {
        page_bytes,
        root: u64_at(meta, 16).unwrap_or_default(),
        transaction: u64_at(meta, 48).unwrap_or_default(),
    }))
}

/// FNV-1a with 64 bits.
fn fnv(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xCBF2_9CE4_8422_2325, |sum, byte| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01B3))
}

fn invalid() -> BackupError {
    BackupError::damaged("a page of the database is invalid")
}

fn bytes_at<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    bytes_at(bytes, at).map(u16::from_le_bytes)
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes_at(bytes, at).map(u32::from_le_bytes)
}

fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    bytes_at(bytes, at).map(u64::from_le_bytes)
}
