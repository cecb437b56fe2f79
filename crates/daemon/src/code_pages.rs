//! Maps the program's code with huge pages.
//!
//! A short statement runs through code on more pages than the processor's address cache holds. The mappings stay backed
//! by the file, so processes share them and profilers find their symbols.

use std::ffi::{c_int, c_void};

const HUGE_PAGE_BYTES: usize = 2 << 20;
/// Linux 6.1 and later. Not all C libraries define it.
const MADV_COLLAPSE: c_int = 25;

/// Has no effect if the kernel or the file system has no huge pages for files.
pub(crate) fn request_huge_pages() {
    // SAFETY: the callback ignores the data pointer.
    unsafe { libc::dl_iterate_phdr(Some(advise_program), std::ptr::null_mut()) };
}

/// Stops after the first object, which is the program itself.
unsafe extern "C" fn advise_program(program: *mut libc::dl_phdr_info, _: usize, _: *mut c_void) -> c_int {
    // SAFETY: the loader passes a valid description with this number of headers.
    let (base, segments) = unsafe {
        ((*program).dlpi_addr, std::slice::from_raw_parts((*program).dlpi_phdr, (*program).dlpi_phnum.into()))
    };
    // Constants count too: they include the jump tables of every asynchronous function.
    for code in segments.iter().filter(|own| own.p_type == libc::PT_LOAD && own.p_flags & libc::PF_W == 0) {
        let start = (base + code.p_vaddr) as usize;
        let (first, end) = (start.next_multiple_of(HUGE_PAGE_BYTES), start + code.p_memsz as usize);
        let len = end.saturating_sub(first) / HUGE_PAGE_BYTES * HUGE_PAGE_BYTES;
        // The first lets the kernel restore huge pages that it later splits; the second creates them now.
        for advice in [libc::MADV_HUGEPAGE, MADV_COLLAPSE] {
            // SAFETY: the range is mapped, and neither advice changes its contents.
            if unsafe { libc::madvise(std::ptr::without_provenance_mut(first), len, advice) } != 0 {
                tracing::debug!(error = %std::io::Error::last_os_error(), "cannot map code with huge pages");
            }
        }
    }
    1
}
