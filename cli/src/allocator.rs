//! Makes the system's allocator return large blocks to the system.
//!
//! glibc maps large blocks and unmaps them, but only until the first is freed: from then on each thread keeps blocks of that size. A
//! node reads batches of up to 1 MiB for its peers, so the memory that a hostile peer makes it allocate would never be returned.
//! Measured with `tests/attack` at full size (`NETCHAN_ATTACK=full`): a peak of 70 to 91 MiB without this, 54 to 59 MiB with it.

/// The static program has another allocator, since musl's has one lock for all threads.
#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Blocks of at least this many bytes are unmapped when they are freed. It is more than a connection reads at once: those
/// buffers come and go too often for that.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const LARGE: i32 = 384 << 10;

/// Configures the allocator. Must be called before other threads start.
pub(crate) fn return_large_blocks() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[allow(unsafe_code, reason = "there is no safe call for it; the need for it was measured, see above")]
    // SAFETY: mallopt takes two numbers and no pointer; no other thread allocates yet.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, LARGE);
    }
}

/// Has the heap keep some free memory. Must be called before other threads start.
///
/// With a fixed size of large blocks, glibc shrinks the heap whenever 128 KiB are free. In a load that happens thousands of times a
/// second, which takes up to a third of the time in `benches/commands.py`.
pub(crate) fn keep_free_memory() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[allow(unsafe_code, reason = "there is no safe call for it; the need for it was measured, see above")]
    // SAFETY: mallopt takes two numbers and no pointer; no other thread allocates yet.
    unsafe {
        libc::mallopt(libc::M_TRIM_THRESHOLD, 8 << 20);
    }
}
