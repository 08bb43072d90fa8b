//! The program's allocator: mimalloc, through its shortest path.
//!
//! The crate's own wrapper asks for an alignment each time, which takes several more calls for each
//! row. mimalloc aligns a block to 16 bytes anyway, unless it is smaller than that.

#![expect(unsafe_code, reason = "an allocator has no safe interface")]

use std::alloc::{GlobalAlloc, Layout};
use std::ffi::c_void;

use mimalloc::MiMalloc;

/// `MI_MAX_ALIGN_SIZE`.
const NATURAL_ALIGNMENT: usize = 16;

unsafe extern "C" {
    safe fn mi_malloc(bytes: usize) -> *mut c_void;
}

/// The global allocator of `thalweg-flow`.
pub struct Allocator;

// SAFETY: all blocks are mimalloc's, which frees and resizes them however they were allocated.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.align() <= NATURAL_ALIGNMENT && layout.align() <= layout.size() {
            return mi_malloc(layout.size()).cast();
        }
        // SAFETY: the caller meets the same conditions.
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller meets the same conditions.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller meets the same conditions.
        unsafe { MiMalloc.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        // SAFETY: the caller meets the same conditions.
        unsafe { MiMalloc.realloc(block, layout, bytes) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_of_every_size_have_their_alignment() {
        for (size, align) in (1..2_100).flat_map(|size| [1, 8, 16, 64].map(|it| (size, it))) {
            let layout = Layout::from_size_align(size, align).unwrap();
            // SAFETY: the size is not zero.
            let blocks = [(); 4].map(|()| unsafe { Allocator.alloc(layout) });
            for block in blocks {
                assert!(block.addr().is_multiple_of(align), "{layout:?}");
                // SAFETY: it was allocated above, with this layout.
                unsafe { Allocator.dealloc(block, layout) };
            }
        }
    }
}
