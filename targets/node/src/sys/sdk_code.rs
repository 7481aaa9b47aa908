//! The machine code of the library for the Antithesis SDKs. It uses only system calls, so it needs no libc, and it has
//! no state, so it works in any thread and after a fork.

use std::slice;

core::arch::global_asm!(
    r#"
.pushsection .text.squall_sdk,"ax",@progbits
.balign 16
.globl squall_sdk_start
squall_sdk_start:

# Appends the rsi buffers that rdi lists to the file of records, in one write.
.Lsdk_append:
  mov r8, rdi
  mov r9, rsi
2:
  mov eax, 257            # openat
  mov rdi, -100           # AT_FDCWD
  lea rsi, [rip + .Lsdk_path]
  mov edx, 0x80401        # O_WRONLY | O_APPEND | O_CLOEXEC
  syscall
  cmp rax, -4             # EINTR
  je 2b
  test rax, rax
  js 4f
  mov rdi, rax
  mov rsi, r8
  mov rdx, r9
3:
  mov eax, 20             # writev
  syscall
  cmp rax, -4
  je 3b
  mov eax, 3              # close
  syscall
4:
  ret

.Lsdk_record:
  lea rax, [rip + .Lsdk_newline]
  push 1
  push rax
  push rsi
  push rdi
  mov rdi, rsp
  mov esi, 2
  call .Lsdk_append
  add rsp, 32
  ret

.Lsdk_random:
  push 0
2:
  mov eax, 318            # getrandom
  mov rdi, rsp
  mov esi, 8
  xor edx, edx
  syscall
  cmp rax, -4
  je 2b
  pop rax
  ret

.Lsdk_random_byte:
  call .Lsdk_random
  movzx eax, al
  ret

.Lsdk_zero:
  xor eax, eax
  ret

.Lsdk_highest_version:
  mov edi, 3
.Lsdk_grant_version:
  mov eax, 3
  cmp rdi, rax
  cmovb rax, rdi
  ret

# The longest lease of epoch 0, so that instrumented code calls as rarely as possible.
.Lsdk_lease:
  mov rax, 0xffffffffff
  ret

.Lsdk_generation:
  lea rax, [rip + .Lsdk_generation_word]
  ret

# The entry point, when the file runs as the program that stops the faults.
.Lsdk_main:
  mov edi, 2
  cmp qword ptr [rsp], 2
  jne 4f
  mov rbx, [rsp + 16]
  xor ecx, ecx
2:
  movzx eax, byte ptr [rbx + rcx]
  test eax, eax
  jz 3f
  inc rcx
  cmp eax, 46             # the argument has only points and digits
  je 2b
  sub eax, 48
  cmp eax, 9
  jbe 2b
  jmp 4f
3:
  test rcx, rcx
  jz 4f
  push 3
  lea rax, [rip + .Lsdk_stop_end]
  push rax
  push rcx
  push rbx
  push 23
  lea rax, [rip + .Lsdk_stop]
  push rax
  mov rdi, rsp
  mov esi, 3
  call .Lsdk_append
  push 500000000          # half a second, for the healing
  push 0
  mov rdi, rsp
  xor esi, esi
  mov eax, 35             # nanosleep
  syscall
  xor edi, edi
4:
.Lsdk_exit:
  mov eax, 231            # exit_group
  syscall

.balign 8
.Lsdk_generation_word:
  .quad 0
.Lsdk_stop:
  .ascii "{{\"squall_stop_faults\":\""
.Lsdk_stop_end:
  .ascii "\"}}"
.Lsdk_newline:
  .byte 10
.Lsdk_path:
.popsection
.pushsection .rodata.squall_sdk,"a",@progbits
.balign 8
.globl squall_sdk_layout
squall_sdk_layout:
  .quad .Lsdk_path - squall_sdk_start
  .quad .Lsdk_record - squall_sdk_start
  .quad .Lsdk_random - squall_sdk_start
  .quad .Lsdk_random_byte - squall_sdk_start
  .quad .Lsdk_zero - squall_sdk_start
  .quad .Lsdk_highest_version - squall_sdk_start
  .quad .Lsdk_grant_version - squall_sdk_start
  .quad .Lsdk_lease - squall_sdk_start
  .quad .Lsdk_generation - squall_sdk_start
  .quad .Lsdk_exit - squall_sdk_start
  .quad .Lsdk_main - squall_sdk_start
.popsection
"#
);

/// The length of the code, and the offset of each routine.
#[derive(Clone, Copy)]
#[repr(C)]
pub(crate) struct Routines {
    length: u64,
    pub(crate) record: u64,
    pub(crate) random: u64,
    pub(crate) random_byte: u64,
    /// Does nothing, and returns 0 or false.
    pub(crate) zero: u64,
    pub(crate) highest_version: u64,
    pub(crate) grant_version: u64,
    pub(crate) lease: u64,
    pub(crate) generation: u64,
    /// Ends the process with its argument as the exit code.
    pub(crate) exit: u64,
    pub(crate) main: u64,
}

unsafe extern "C" {
    static squall_sdk_layout: Routines;
    static squall_sdk_start: u8;
}

/// The position-independent code. The path of the file of records must follow it, as a C string.
pub(crate) fn code() -> (&'static [u8], Routines) {
    // SAFETY: the assembler defines both symbols, neither changes, and the first word is the code's length.
    unsafe {
        let routines = squall_sdk_layout;
        (slice::from_raw_parts(&raw const squall_sdk_start, routines.length as usize), routines)
    }
}
