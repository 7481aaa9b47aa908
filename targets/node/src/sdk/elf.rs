//! Wraps the code of the library in an ELF file, which is both a shared library and a static program.

use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use crate::sys::sdk_code;

// The constants of elf(5).
const ET_DYN: u64 = 3;
const EM_X86_64: u64 = 62;
const PT_LOAD: u64 = 1;
const PT_DYNAMIC: u64 = 2;
const PT_GNU_STACK: u64 = 0x6474_e551;
const PF_X: u64 = 1;
const PF_W: u64 = 2;
const PF_R: u64 = 4;
const DT_NULL: u64 = 0;
const DT_HASH: u64 = 4;
const DT_STRTAB: u64 = 5;
const DT_SYMTAB: u64 = 6;
const DT_STRSZ: u64 = 10;
const DT_SYMENT: u64 = 11;
const DT_SONAME: u64 = 14;

const HEADER_SIZE: usize = 64;
const SEGMENT_SIZE: usize = 56;
const SEGMENTS: usize = 4;
const SYMBOL_SIZE: u64 = 24;
const PAGE: u64 = 4096;

/// The distance between the two mappings of the file. Loaders write to the dynamic table, so the second is writable.
const WRITABLE_AT: u64 = 16 * PAGE;

/// Appends a little-endian number for each width in bytes.
fn put<const N: usize>(file: &mut Vec<u8>, widths: [usize; N], numbers: [u64; N]) {
    for (width, number) in widths.into_iter().zip(numbers) {
        file.extend(&number.to_le_bytes()[..width]);
    }
}

/// Pads the file for its next part, and returns the offset of that part.
fn align(file: &mut Vec<u8>) -> u64 {
    file.resize(file.len().next_multiple_of(16), 0);
    file.len() as u64
}

/// A library that appends its records to this file.
pub(super) fn library(records: &Path) -> Vec<u8> {
    let (code, routines) = sdk_code::code();
    let symbols = [
        ("fuzz_json_data", routines.record),
        ("fuzz_json_data_unfilterable", routines.record),
        ("fuzz_flush", routines.zero),
        ("fuzz_get_random", routines.random),
        ("fuzz_getchar", routines.random_byte),
        ("fuzz_info_message", routines.zero),
        ("fuzz_error_message", routines.zero),
        ("fuzz_exit", routines.exit),
        ("fuzz_set_source_name", routines.zero),
        ("init_coverage_module", routines.zero),
        ("notify_coverage", routines.zero),
        ("notify_coverage_v2", routines.lease),
        ("coverage_lease_generation_addr", routines.generation),
        ("instrumentation_max_abi_version", routines.highest_version),
        ("instrumentation_request_abi_version", routines.grant_version),
        ("__sanitizer_cov_trace_pc_guard_init", routines.zero),
        ("__sanitizer_cov_trace_pc_guard", routines.zero),
        ("__sanitizer_cov_trace_pc_guard_internal", routines.zero),
        ("__sanitizer_cov_pcs_init", routines.zero),
    ];
    let mut file = vec![0; HEADER_SIZE + SEGMENTS * SEGMENT_SIZE];
    let code_at = align(&mut file);
    file.extend([code, records.as_os_str().as_bytes(), b"\0"].concat());

    let (symbols_at, mut names) = (align(&mut file), b"\0libvoidstar.so\0".to_vec());
    file.extend([0; SYMBOL_SIZE as usize]);
    for (name, offset) in symbols {
        // A global function, in some section other than the undefined one.
        put(&mut file, [4, 2, 2, 8, 8], [names.len() as u64, 0x12, 1, code_at + offset, 1]);
        names.extend(name.bytes().chain([0]));
    }
    let names_at = align(&mut file);
    file.extend(&names);

    // The hash table has one bucket, whose chain leads from the last symbol to the first.
    let (hash_at, count) = (align(&mut file), symbols.len() as u64);
    put(&mut file, [4; 4], [1, count + 1, count, 0]);
    (0..count).for_each(|previous| put(&mut file, [4], [previous]));

    let dynamic_at = align(&mut file);
    for (tag, value) in [
        (DT_SONAME, 1),
        (DT_HASH, hash_at),
        (DT_SYMTAB, symbols_at),
        (DT_SYMENT, SYMBOL_SIZE),
        (DT_STRTAB, names_at),
        (DT_STRSZ, names.len() as u64),
        (DT_NULL, 0),
    ] {
        put(&mut file, [8, 8], [tag, value]);
    }
    let dynamic_size = file.len() as u64 - dynamic_at;

    // 64 bits, little-endian, version 1.
    let mut head = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0".to_vec();
    let (header_size, entry) = (HEADER_SIZE as u64, code_at + routines.main);
    put(&mut head, [2, 2, 4], [ET_DYN, EM_X86_64, 1]);
    put(&mut head, [8, 8, 8, 4], [entry, header_size, 0, 0]);
    put(&mut head, [2; 6], [header_size, SEGMENT_SIZE as u64, SEGMENTS as u64, 0, 0, 0]);
    let (writable, address) = (PF_R | PF_W, WRITABLE_AT + dynamic_at);
    let segments: [_; SEGMENTS] = [
        (PT_LOAD, PF_R | PF_X, 0, 0, dynamic_at, PAGE),
        (PT_LOAD, writable, dynamic_at, address, dynamic_size, PAGE),
        (PT_DYNAMIC, writable, dynamic_at, address, dynamic_size, 8),
        (PT_GNU_STACK, writable, 0, 0, 0, 16),
    ];
    for (kind, flags, offset, address, size, alignment) in segments {
        put(&mut head, [4, 4], [kind, flags]);
        put(&mut head, [8; 6], [offset, address, address, size, size, alignment]);
    }
    file[..head.len()].copy_from_slice(&head);
    file
}
