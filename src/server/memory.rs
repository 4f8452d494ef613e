//! Memory budget: derives the sizes of caches and buffers from `memory_limit`, or from the limit of the container.

use std::path::PathBuf;

use super::config::Listener;
use coffer_storage::RocksOptions;
use coffer_types::limits::{API_CONNECTIONS_MAX, BODIES_KIB_MAX, BODY_BYTES_MAX};

const MIB: u64 = 1024 * 1024;

/// Lowest memory limit.
pub const LIMIT_MIN: u64 = 256 * MIB;

/// Lowest limit at which caches and buffers have their full sizes.
const LIMIT_FULL: u64 = 2048 * MIB;

/// Part of the limit for everything that doesn't scale: the program, connections, running requests, and Raft's buffers.
const RESERVED: u64 = 192 * MIB;

/// Part of the limit for each connection of a listener. A busy connection holds a buffer and a body of 64 KiB each.
const BYTES_PER_CONNECTION: u64 = 512 * 1024;

/// Lowest limit for unflushed rows. Smaller memtables result in many small files.
const UNFLUSHED_BYTES_MIN: usize = 16 * 1024 * 1024;

/// Without a memory limit, never returns freed memory to the system, unless `MIMALLOC_PURGE_DELAY` is set. Returning it after the default
/// of one second, and clearing it again for the next batch, took a tenth of all processor time under load.
pub fn keep_freed_memory() {
    set_allocator_option(libmimalloc_sys::mi_option_purge_delay, -1);
}

#[expect(unsafe_code, reason = "the allocator is set up through a function of C")]
fn set_allocator_option(option: libmimalloc_sys::mi_option_t, value: std::ffi::c_long) {
    // SAFETY: sets a number in the allocator's option table, before the runtime starts its threads. Unknown options are ignored.
    unsafe { libmimalloc_sys::mi_option_set_default(option, value) }
}

/// The memory that a node may use. The default has no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryBudget {
    /// At least [`LIMIT_MIN`].
    limit: Option<u64>,
}

impl MemoryBudget {
    /// Returns the budget for the setting `memory_limit` and the limit of the container, in bytes. The lower one applies.
    pub fn new(configured: Option<u64>, container: Option<u64>) -> Self {
        if let Some(container) = container {
            let container_mib = container / MIB;
            if container < LIMIT_MIN {
                // Not an error: a node with little load may fit, and its operator has not chosen this limit for Coffer.
                tracing::warn!(container_mib, minimum_mib = LIMIT_MIN / MIB, "the container's memory limit is below the minimum");
            } else if configured.is_some_and(|configured| configured > container) {
                tracing::warn!(container_mib, "memory_limit exceeds the container's limit, which applies instead");
            }
        }
        let lower = configured.into_iter().chain(container).min();
        Self { limit: lower.map(|limit| limit.max(LIMIT_MIN)) }
    }

    /// Applies the budget to the parts that the process has once: the allocator and the caches of the core.
    pub fn apply(self) {
        let Some(delay_ms) = self.purge_delay_ms() else { return };
        set_allocator_option(libmimalloc_sys::mi_option_purge_delay, delay_ms.into());
        if delay_ms == 0 {
            // With the default, repeated bursts of large requests leave about 100 MiB in empty pages.
            set_allocator_option(libmimalloc_sys::mi_option_generic_collect, 100);
        }
        if let Some(limit) = self.reducing_limit() {
            tracing::info!(limit_mib = limit / MIB, "caches and buffers are reduced to fit the memory limit");
            coffer_core::base::scale_byte_caches(self.scale(1000));
        }
    }

    /// Returns how long freed memory is kept: one second for each GiB of the limit above [`LIMIT_FULL`].
    fn purge_delay_ms(self) -> Option<i32> {
        self.limit.map(|limit| i32::try_from(limit.saturating_sub(LIMIT_FULL) / (1024 * MIB) * 1000).unwrap_or(i32::MAX))
    }

    /// Returns the limit, if it is too low for the full sizes.
    fn reducing_limit(self) -> Option<u64> {
        self.limit.filter(|limit| *limit < LIMIT_FULL)
    }

    /// Returns the options of the state in `folder`.
    pub fn rocks_options(self, folder: PathBuf) -> RocksOptions {
        let full = RocksOptions::new(folder);
        RocksOptions {
            cache_bytes: self.scale(full.cache_bytes),
            row_cache_bytes: self.scale(full.row_cache_bytes),
            unflushed_bytes_max: self.scale(full.unflushed_bytes_max).max(UNFLUSHED_BYTES_MIN),
            ..full
        }
    }

    /// Returns the memory for large request bodies, in KiB.
    pub fn bodies_kib(self) -> usize {
        self.scale(BODIES_KIB_MAX)
    }

    /// Returns the most connections of a listener.
    pub fn connections(self) -> usize {
        self.reducing_limit().and_then(|limit| usize::try_from(limit / BYTES_PER_CONNECTION).ok()).unwrap_or(API_CONNECTIONS_MAX)
    }

    /// Lowers `max_request_size` to an eighth of the memory for bodies: a write takes several times the size of its body.
    pub fn limit_request_size(self, listener: &mut Listener) {
        let max_bytes = self.bodies_kib() as u64 * 1024 / 8;
        if self.reducing_limit().is_none() || listener.max_request_bytes <= max_bytes {
            return;
        }
        if listener.max_request_bytes != BODY_BYTES_MAX as u64 {
            tracing::warn!(listener = listener.address, max_bytes, "max_request_size is reduced to fit the memory limit");
        }
        listener.max_request_bytes = max_bytes;
    }

    /// Reduces the size `full` in proportion to the memory beyond [`RESERVED`].
    fn scale(self, full: usize) -> usize {
        let available = self.reducing_limit().unwrap_or(LIMIT_FULL) - RESERVED;
        usize::try_from(full as u64 * available / (LIMIT_FULL - RESERVED)).unwrap_or(full)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the block cache, the row cache, the unflushed rows and the bodies in MiB, and the connections.
    fn sizes(configured_mib: Option<u64>, container_mib: Option<u64>) -> [usize; 5] {
        let budget = MemoryBudget::new(configured_mib.map(|mib| mib * MIB), container_mib.map(|mib| mib * MIB));
        let rocks = budget.rocks_options(PathBuf::new());
        [
            rocks.cache_bytes >> 20,
            rocks.row_cache_bytes >> 20,
            rocks.unflushed_bytes_max >> 20,
            budget.bodies_kib() >> 10,
            budget.connections(),
        ]
    }

    #[test]
    fn any_limit_lets_freed_memory_return() {
        let delay = |mib: Option<u64>| MemoryBudget::new(None, mib.map(|mib| mib * MIB)).purge_delay_ms();
        assert_eq!([Some(256), Some(2048), Some(8192), None].map(delay), [Some(0), Some(0), Some(6000), None]);
    }

    #[test]
    fn sizes_follow_the_lower_limit_between_the_minimum_and_the_full_sizes() {
        for (configured, container) in [(None, None), (Some(2048), None), (None, Some(1 << 30))] {
            assert_eq!(sizes(configured, container), [256, 32, 64, 512, 4096]);
        }
        assert_eq!(sizes(Some(1120), None), [128, 16, 32, 256, 2240]);
        for (configured, container) in
            [(Some(256), None), (None, Some(256)), (Some(256), Some(512)), (Some(512), Some(256)), (None, Some(64))]
        {
            assert_eq!(sizes(configured, container), [8, 1, 16, 17, 512]);
        }
    }
}
