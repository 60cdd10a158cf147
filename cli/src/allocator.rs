//! The program's allocator: mimalloc, and with glibc the system's for large blocks.
//!
//! A request makes some twenty small allocations, and other threads free many of them. The allocators of glibc and musl are slow at that.
//!
//! A node also reads batches of up to 1 MiB for its peers. mimalloc keeps such blocks for each thread, so hostile peers could make a node
//! twice as large: see `tests/attack`. glibc can be told to return them at once. musl maps even blocks of 128 KiB, which is too slow for streams.

use std::thread;
use std::time::Duration;

/// How often the allocator is asked to return free memory to the system.
const COLLECT_INTERVAL: Duration = Duration::from_secs(5);

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code, reason = "there is no safe way to combine or configure allocators")]
mod with_glibc {
    use std::alloc::{GlobalAlloc, Layout, System};
    use std::ptr;

    use mimalloc::MiMalloc;

    /// Blocks of at least this many bytes come from glibc. With a lower limit, remote senders to many channels lose a fifth of their rate.
    const LARGE: usize = 64 << 10;
    /// It unmaps blocks of this size when they are freed. That is more than a connection reads at once: those buffers come and go too often.
    const MAPPED: i32 = 384 << 10;
    /// The free memory that its heap keeps. By default it would shrink at 128 KiB, thousands of times a second.
    const KEPT: i32 = 1 << 20;

    #[global_allocator]
    static ALLOCATOR: BySize = BySize;

    struct BySize;

    fn is_large(size: usize) -> bool {
        size >= LARGE
    }

    // SAFETY: a block is freed or resized with the layout that it has, so its size always leads to the allocator that it came from. All
    // other conditions are those of that allocator, and the caller's to keep.
    unsafe impl GlobalAlloc for BySize {
        unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
            // SAFETY: see above.
            unsafe { if is_large(layout.size()) { System.alloc(layout) } else { MiMalloc.alloc(layout) } }
        }

        unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
            // SAFETY: see above.
            unsafe {
                if is_large(layout.size()) {
                    System.alloc_zeroed(layout)
                } else {
                    MiMalloc.alloc_zeroed(layout)
                }
            }
        }

        unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
            // SAFETY: see above.
            unsafe {
                if is_large(layout.size()) {
                    System.dealloc(block, layout)
                } else {
                    MiMalloc.dealloc(block, layout)
                }
            }
        }

        unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
            // SAFETY: the caller promises that `size` makes a valid layout with this alignment. Both blocks have the bytes that are copied.
            unsafe {
                match (is_large(layout.size()), is_large(size)) {
                    (true, true) => System.realloc(block, layout, size),
                    (false, false) => MiMalloc.realloc(block, layout, size),
                    _ => {
                        let moved = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
                        if !moved.is_null() {
                            ptr::copy_nonoverlapping(block, moved, layout.size().min(size));
                            self.dealloc(block, layout);
                        }
                        moved
                    }
                }
            }
        }
    }

    pub(super) fn configure() {
        // SAFETY: mallopt takes two numbers and no pointer; no other thread allocates yet.
        unsafe {
            libc::mallopt(libc::M_MMAP_THRESHOLD, MAPPED);
            libc::mallopt(libc::M_TRIM_THRESHOLD, KEPT);
        }
    }
}

/// Must be called before other threads start.
pub(crate) fn configure() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    with_glibc::configure();
    // Without this thread the program only keeps more memory, which is no reason to stop.
    let _ = thread::Builder::new().name("netchan-memory".into()).spawn(return_free_memory);
}

/// mimalloc returns memory some seconds after it was freed, but only from within a later call. A program that has fallen idle makes none.
fn return_free_memory() {
    loop {
        thread::sleep(COLLECT_INTERVAL);
        mimalloc::collect(false);
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_block_keeps_its_bytes_when_it_grows_large_and_shrinks_again() {
        let mut bytes: Vec<u8> = (0..=255).collect();
        for capacity in [(64 << 10) - 1, 64 << 10, 1 << 20] {
            bytes.reserve_exact(capacity - bytes.len());
            assert!(bytes.iter().copied().eq(0..=255));
        }
        bytes.shrink_to_fit();
        assert!(bytes.iter().copied().eq(0..=255));
        assert!(vec![0_u8; 1 << 20].iter().all(|byte| *byte == 0));
    }
}
