//! The crate's only unsafe code: machine code that runs inside other processes, and system calls that `nix` lacks.

mod ring;

use std::io;

use nix::libc;

pub(crate) use ring::{OFFLOAD_HEADER, PacketRing};

/// Stops the ext4 file system that holds this file, without writing its data or its journal, as a power failure does.
#[cfg(test)]
pub(crate) fn crash_ext4(file: &std::fs::File) -> nix::Result<()> {
    const SHUTDOWN: libc::Ioctl = 0x8004_587d;
    const NO_LOG_FLUSH: u32 = 2;
    let flags = NO_LOG_FLUSH;
    // SAFETY: the kernel reads one integer, which lives on this stack for the call.
    let result = unsafe { libc::ioctl(std::os::fd::AsRawFd::as_raw_fd(file), SHUTDOWN, &raw const flags) };
    nix::errno::Errno::result(result).map(drop)
}

/// Asks the scheduler to run this thread soon after it wakes: with a short time slice (Linux 6.12), and with a higher
/// priority where that is allowed. Both are optional.
pub(crate) fn prefer_this_thread() {
    const SLICE_NS: u64 = 100_000;
    // SAFETY: a plain system call. It cannot fail for the calling thread.
    let own = unsafe { libc::getpriority(libc::PRIO_PROCESS, 0) };
    for nice in [(own - 10).max(-20), own] {
        let attributes = libc::sched_attr {
            size: size_of::<libc::sched_attr>() as u32,
            sched_policy: libc::SCHED_OTHER as u32,
            sched_flags: 0,
            sched_nice: nice,
            sched_priority: 0,
            sched_runtime: SLICE_NS,
            sched_deadline: 0,
            sched_period: 0,
        };
        // SAFETY: the structure lives on this stack for the call, and begins with its size.
        if unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) } == 0 {
            return;
        }
    }
}

/// Adds this to the machine's wall clock, in one step and to the microsecond. `ADJ_NANO` would be finer, but it also
/// changes the unit in which the kernel reports to other programs.
pub(crate) fn step_wall_clock(by_ns: i64) -> nix::Result<()> {
    // SAFETY: the structure holds only integers, for which zero is valid.
    let mut change: libc::timex = unsafe { std::mem::zeroed() };
    change.modes = libc::ADJ_SETOFFSET;
    change.time.tv_sec = by_ns.div_euclid(1_000_000_000);
    change.time.tv_usec = by_ns.rem_euclid(1_000_000_000) / 1000;
    // SAFETY: the structure lives on this stack for the call.
    nix::errno::Errno::result(unsafe { libc::adjtimex(&raw mut change) }).map(drop)
}

/// Starts a child that executes no program and only sleeps. It dies with the calling thread, or after a minute.
pub(crate) fn fork_sleeper() -> io::Result<i32> {
    // SAFETY: the child makes only async-signal-safe calls, so it needs no lock that another thread may have held.
    unsafe {
        match libc::fork() {
            -1 => Err(io::Error::last_os_error()),
            0 => {
                libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as libc::c_ulong);
                libc::sleep(60);
                libc::_exit(0)
            }
            child => Ok(child),
        }
    }
}

/// Sets a process's soft data limit (RLIMIT_DATA, in bytes), capped at its hard limit. Returns the previous soft limit.
pub(crate) fn limit_data(pid: i32, bytes: u64) -> io::Result<u64> {
    // Root in a container lacks CAP_SYS_RESOURCE, and may then only limit a process that has its own real ids.
    let as_owner = || {
        let status = squall_node::procfs::Process::of(pid).status().unwrap_or_default();
        for (call, field) in [(libc::SYS_setresgid, "Gid"), (libc::SYS_setresuid, "Uid")] {
            // SAFETY: the call takes only numbers. Unlike the C library's function, it changes only this thread.
            unsafe { libc::syscall(call, status.numbers(field).first().copied().unwrap_or(-1), -1, -1) };
        }
        swap_data_limit(pid, bytes)
    };
    match swap_data_limit(pid, bytes) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            std::thread::scope(|scope| scope.spawn(as_owner).join().unwrap_or(Err(error)))
        }
        done => done,
    }
}

fn swap_data_limit(pid: i32, bytes: u64) -> io::Result<u64> {
    let mut before = libc::rlimit64 { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: both structures live on this stack for the call; a null pointer asks for no change.
    let read = unsafe { libc::prlimit64(pid, libc::RLIMIT_DATA, std::ptr::null(), &raw mut before) };
    if read != 0 {
        return Err(io::Error::last_os_error());
    }
    let limit = libc::rlimit64 { rlim_cur: bytes.min(before.rlim_max), ..before };
    // SAFETY: as above.
    let set = unsafe { libc::prlimit64(pid, libc::RLIMIT_DATA, &raw const limit, std::ptr::null_mut()) };
    if set != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(before.rlim_cur)
}

/// The stub that replaces the kernel's clock functions in the vDSO of a process.
///
/// The stub gets the time by a system call and applies its parameters. It is position-independent, and its parameters
/// follow the code. There is one parameter block for CLOCK_REALTIME and related clocks, and one for CLOCK_MONOTONIC and
/// related clocks. Layout, in 64-bit words: sequence number (odd during a write), enabled flag, offset (ns), base (ns),
/// rate (in 2^-32), strobe period (ns), strobe offset (ns), expiry (ns, 0 for none).
///
/// Until the expiry, time(t) = t + offset + (t - base) × rate, plus the strobe offset in every other strobe period.
#[cfg(target_arch = "x86_64")]
mod stub {
    use std::slice;

    /// The stub passes this value in a register that `clock_gettime` ignores, so that its own system calls are not
    /// skewed a second time.
    pub(crate) const CLOCK_STUB_MARK: u32 = 0x5ca1_ab1e;

    core::arch::global_asm!(
        r#"
.pushsection .text.squall_clock,"ax",@progbits
.balign 16
.globl squall_clock_start
squall_clock_start:
squall_clock_gettime:
  push rbx
  push r12
  push r13
  mov ebx, edi
  mov r12, rsi
  mov eax, 228
  mov edx, {mark}
  syscall
  test eax, eax
  jnz 9f
  cmp ebx, 31
  ja 9f
  lea r13, [rip + squall_clock_params]
  mov ecx, 0x821          # REALTIME 0, REALTIME_COARSE 5, TAI 11
  bt ecx, ebx
  jc 1f
  mov ecx, 0xd2           # MONOTONIC 1, RAW 4, COARSE 6, BOOTTIME 7
  bt ecx, ebx
  jnc 9f
  add r13, 64
1:
  cmp qword ptr [r13 + 8], 0
  je 8f
  imul r9, [r12], 1000000000
  add r9, [r12 + 8]
  call squall_clock_adjust
  mov rax, r9
  xor edx, edx
  mov ecx, 1000000000
  div rcx
  mov [r12], rax
  mov [r12 + 8], rdx
8:
  xor eax, eax
9:
  pop r13
  pop r12
  pop rbx
  ret
squall_clock_adjust:      # r9: a time, r13: a block; changes rax rcx rdx r8 r10 r11
2:
  mov r8, [r13]
  test r8b, 1
  jz 3f
  pause
  jmp 2b
3:
  mov r10, [r13 + 16]
  mov rax, r9
  sub rax, [r13 + 24]
  mov r11, rax
  imul qword ptr [r13 + 32]
  shrd rax, rdx, 32
  add r10, rax
  mov rcx, [r13 + 40]
  test rcx, rcx
  jz 4f
  mov rax, r11
  cqo
  idiv rcx
  test al, 1
  jz 4f
  add r10, [r13 + 48]
4:
  mov rcx, [r13 + 56]
  test rcx, rcx
  jz 5f
  cmp r9, rcx
  jb 5f
  xor r10d, r10d
5:
  cmp r8, [r13]
  jne 2b
  add r9, r10
  jns 6f
  xor r9d, r9d            # no time before 1970
6:
  ret
squall_clock_timeofday:
  push r12
  sub rsp, 16
  mov r12, rdi
  test r12, r12
  jz 1f
  xor edi, edi
  mov rsi, rsp
  call squall_clock_gettime
  test eax, eax
  jnz 2f
  mov rax, [rsp]
  mov [r12], rax
  mov rax, [rsp + 8]
  xor edx, edx
  mov ecx, 1000
  div rcx
  mov [r12 + 8], rax
1:
  xor eax, eax
2:
  add rsp, 16
  pop r12
  ret
squall_clock_time:
  push r12
  sub rsp, 16
  mov r12, rdi
  xor edi, edi
  mov rsi, rsp
  call squall_clock_gettime
  mov rax, [rsp]
  test r12, r12
  jz 1f
  mov [r12], rax
1:
  add rsp, 16
  pop r12
  ret
.balign 8
squall_clock_params:
  .fill 16, 8, 0
squall_clock_end:
.popsection
.pushsection .rodata.squall_clock,"a",@progbits
.balign 8
.globl squall_clock_layout
squall_clock_layout:
  .quad squall_clock_end - squall_clock_start
  .quad squall_clock_timeofday - squall_clock_start
  .quad squall_clock_time - squall_clock_start
  .quad squall_clock_params - squall_clock_start
.popsection
"#,
        mark = const CLOCK_STUB_MARK
    );

    unsafe extern "C" {
        static squall_clock_layout: [u64; 4];
        static squall_clock_start: u8;
    }

    /// The stub's machine code, and the offsets of `gettimeofday`, `time` and the parameters. `clock_gettime` is at 0.
    pub(crate) fn clock_stub() -> (&'static [u8], [usize; 3]) {
        // SAFETY: the assembler defines both symbols, neither changes, and the first word is the code's length.
        unsafe {
            let [length, timeofday, time, params] = squall_clock_layout;
            let code = slice::from_raw_parts(&raw const squall_clock_start, length as usize);
            (code, [timeofday as usize, time as usize, params as usize])
        }
    }
}

#[cfg(target_arch = "x86_64")]
pub(crate) use stub::{CLOCK_STUB_MARK, clock_stub};

/// Raw system calls for the programs that the tests inject faults into.
#[cfg(test)]
pub(crate) mod raw {
    use nix::errno::Errno;

    use super::libc;

    /// Forks a child that exits after `seconds`, and waits for it as vfork(2) does: only SIGKILL interrupts the wait.
    pub(crate) fn wait_like_vfork(seconds: u32) {
        let flags = libc::CLONE_VFORK | libc::SIGCHLD;
        // SAFETY: the child has memory of its own, and only makes system calls.
        unsafe {
            if libc::syscall(libc::SYS_clone, flags, 0, 0, 0, 0) == 0 {
                libc::sleep(seconds);
                libc::_exit(0);
            }
        }
    }

    /// Reads a clock by a direct system call, in nanoseconds.
    pub(crate) fn clock(clock: i32) -> i64 {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the structure lives on this stack for the call.
        let read = unsafe { libc::syscall(libc::SYS_clock_gettime, clock, &raw mut time, 0) };
        assert_eq!(read, 0);
        time.tv_sec * 1_000_000_000 + time.tv_nsec
    }

    /// The time of day in microseconds, by gettimeofday, and in seconds, by time.
    #[cfg(target_arch = "x86_64")]
    pub(crate) fn of_day() -> [i64; 2] {
        let mut time = libc::timeval { tv_sec: 0, tv_usec: 0 };
        // SAFETY: the structure lives on this stack for the call; no time zone is asked for.
        let read = unsafe { libc::syscall(libc::SYS_gettimeofday, &raw mut time, 0) };
        assert_eq!(read, 0);
        // SAFETY: with a null argument, `time` writes no memory and only returns a number.
        [time.tv_sec * 1_000_000 + time.tv_usec, unsafe { libc::syscall(libc::SYS_time, 0) }]
    }

    /// Waits until a deadline on a clock (0 for real-time, 1 for monotonic). `way` is "futex" or "sleep".
    pub(crate) fn wait_until(way: &str, clock: i32, until_ns: i64) -> Errno {
        let mut until =
            libc::timespec { tv_sec: until_ns / 1_000_000_000, tv_nsec: until_ns % 1_000_000_000 };
        // SAFETY: the futex word and the deadline live on this stack for the call, and no other thread can access them.
        let waited = unsafe {
            if way == "futex" {
                let (word, operation) = (7_u32, libc::FUTEX_WAIT_BITSET | libc::FUTEX_PRIVATE_FLAG);
                let operation = if clock == 0 { operation | libc::FUTEX_CLOCK_REALTIME } else { operation };
                libc::syscall(libc::SYS_futex, &raw const word, operation, 7, &raw mut until, 0, -1)
            } else {
                let (call, to) = (libc::SYS_clock_nanosleep, libc::TIMER_ABSTIME);
                libc::syscall(call, clock, to, &raw mut until, 0)
            }
        };
        if waited == 0 { Errno::UnknownErrno } else { Errno::last() }
    }
}
