//! Builds the BPF programs that select the system calls to intercept.

use std::mem::offset_of;

use nix::libc::{self, seccomp_data, sock_filter};

/// A system call to intercept. A call matches if it has this number and passes all tests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    /// The number on this architecture, such as `libc::SYS_fsync`.
    pub number: i64,
    /// Tests of the call's arguments.
    pub tests: Vec<Test>,
}

impl Watched {
    /// Matches every call with this number, whatever its arguments.
    pub fn every(number: i64) -> Watched {
        Watched { number, tests: Vec::new() }
    }

    /// Narrows the match with a [`Test::OneOf`].
    #[must_use]
    pub fn only(mut self, argument: usize, mask: u32, values: &[u32]) -> Watched {
        self.tests.push(Test::OneOf { argument, mask, values: values.to_vec() });
        self
    }

    /// Whether a filter would select this call. Shared with `squall-determinism`; not stable.
    pub fn matches(&self, number: i64, args: &[u64; 6]) -> bool {
        let passes = |test: &Test| match test {
            Test::OneOf { argument, mask, values } => values.contains(&(args[*argument] as u32 & mask)),
            Test::Not { argument, value } => args[*argument] as u32 != *value,
            Test::Something { argument } => args[*argument] != 0,
        };
        number == self.number && self.tests.iter().all(passes)
    }
}

/// A test of an argument (0 to 5).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Test {
    /// The argument's low 32 bits, after masking, equal one of these values.
    OneOf {
        /// The index of the argument.
        argument: usize,
        /// The bits to compare.
        mask: u32,
        /// The accepted values. There must be at least one.
        values: Vec<u32>,
    },
    /// The argument's low 32 bits differ from this value.
    Not {
        /// The index of the argument.
        argument: usize,
        /// The rejected value.
        value: u32,
    },
    /// The argument is neither 0 nor a null pointer.
    Something {
        /// The index of the argument.
        argument: usize,
    },
}

/// A placeholder for the jump to the block that tests the next watched call.
const NEXT: u8 = u8::MAX;

/// Builds a filter that intercepts the `watched` calls and allows all others, including calls of other architectures.
pub(super) fn program(watched: &[Watched]) -> Vec<sock_filter> {
    [selecting(watched, libc::SECCOMP_RET_USER_NOTIF, ALLOW), vec![ALLOW]].concat()
}

/// A filter that stops a process for its tracer at the `watched` calls, and at all whose numbers are not `allowed`.
/// Calls of other architectures fail with ENOSYS. Shared with `squall-determinism`; not stable.
pub fn tracing_filter(watched: &[Watched], allowed: &[i64]) -> Vec<sock_filter> {
    let refusal = verdict(libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32);
    let mut program = selecting(watched, libc::SECCOMP_RET_TRACE, refusal);
    program.push(load(offset_of!(seccomp_data, nr)));
    program.extend(allowed.iter().flat_map(|&number| [equal(number as u32, 0, 1), ALLOW]));
    program.push(verdict(libc::SECCOMP_RET_TRACE));
    program
}

/// A filter under which changes of the owners of files succeed without an effect. `with_users` adds changes of user
/// and of groups, for a process whose calls no agent answers.
pub(crate) fn one_user_filter(with_users: bool) -> Vec<sock_filter> {
    use libc::{SYS_fchown, SYS_fchownat, SYS_setgid, SYS_setgroups, SYS_setuid};
    use libc::{SYS_setregid, SYS_setresgid, SYS_setresuid, SYS_setreuid};
    #[cfg(target_arch = "x86_64")]
    const OLD: &[i64] = &[libc::SYS_chown, libc::SYS_lchown];
    #[cfg(not(target_arch = "x86_64"))]
    const OLD: &[i64] = &[];
    let users = [SYS_setuid, SYS_setreuid, SYS_setresuid];
    let groups = [SYS_setgid, SYS_setregid, SYS_setresgid, SYS_setgroups];
    let ids = if with_users { [&users[..], &groups].concat() } else { Vec::new() };
    let calls = [&ids[..], &[SYS_fchown, SYS_fchownat], OLD].concat();
    skipping(&Vec::from_iter(calls.into_iter().map(Watched::every)))
}

/// A filter under which these calls succeed without an effect.
pub(super) fn skipping(calls: &[Watched]) -> Vec<sock_filter> {
    // An error number of 0 is a success.
    [selecting(calls, libc::SECCOMP_RET_ERRNO, ALLOW), vec![ALLOW]].concat()
}

const ALLOW: sock_filter = verdict(libc::SECCOMP_RET_ALLOW);

const fn verdict(action: u32) -> sock_filter {
    statement(libc::BPF_RET | libc::BPF_K, action)
}

/// The beginning of a filter, which ends with `action` for the `watched` calls, and with `foreign` for calls of other
/// architectures.
fn selecting(watched: &[Watched], action: u32, foreign: sock_filter) -> Vec<sock_filter> {
    let mut program = vec![load(offset_of!(seccomp_data, arch)), equal(ARCHITECTURE, 1, 0), foreign];
    for call in watched {
        let mut block = vec![load(offset_of!(seccomp_data, nr)), equal(call.number as u32, 0, NEXT)];
        call.tests.iter().for_each(|test| block.extend(test.code()));
        block.push(verdict(action));
        let length = block.len();
        for (at, line) in block.iter_mut().enumerate() {
            let far = (length - at - 1) as u8;
            for jump in [&mut line.jt, &mut line.jf] {
                *jump = if *jump == NEXT { far } else { *jump };
            }
        }
        program.extend(block);
    }
    program
}

impl Test {
    fn code(&self) -> Vec<sock_filter> {
        match self {
            Test::OneOf { argument, mask, values } => {
                let mut code =
                    vec![load(low(*argument)), statement(libc::BPF_ALU | libc::BPF_AND | libc::BPF_K, *mask)];
                for (at, &value) in values.iter().enumerate() {
                    let left = (values.len() - at - 1) as u8;
                    code.push(equal(value, left, if left == 0 { NEXT } else { 0 }));
                }
                code
            }
            Test::Not { argument, value } => vec![load(low(*argument)), equal(*value, NEXT, 0)],
            Test::Something { argument } => {
                vec![load(low(*argument)), equal(0, 0, 2), load(low(*argument) ^ 4), equal(0, NEXT, 0)]
            }
        }
    }
}

/// The offset of an argument's low 32 bits in `seccomp_data`.
fn low(argument: usize) -> usize {
    offset_of!(seccomp_data, args) + 8 * argument + if cfg!(target_endian = "big") { 4 } else { 0 }
}

fn load(offset: usize) -> sock_filter {
    statement(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset as u32)
}

fn equal(value: u32, jt: u8, jf: u8) -> sock_filter {
    sock_filter { jt, jf, ..statement(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, value) }
}

const fn statement(code: u32, k: u32) -> sock_filter {
    sock_filter { code: code as u16, jt: 0, jf: 0, k }
}

/// The `AUDIT_ARCH_*` value of linux/audit.h: the ELF machine number with the 64-bit and little-endian flags.
const ARCHITECTURE: u32 = {
    let machine = if cfg!(target_arch = "aarch64") { libc::EM_AARCH64 } else { libc::EM_X86_64 };
    0xc000_0000 | machine as u32
};

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the kernel would select a call.
    fn selects(program: &[sock_filter], number: u32, args: [u64; 6]) -> bool {
        let words: Vec<u32> = [number, ARCHITECTURE, 0, 0]
            .into_iter()
            .chain(args.iter().flat_map(|arg| [*arg as u32, (arg >> 32) as u32]))
            .collect();
        let (mut at, mut value) = (0, 0);
        loop {
            let line = program[at];
            at += 1;
            match u32::from(line.code) {
                code if code == libc::BPF_LD | libc::BPF_W | libc::BPF_ABS => {
                    value = words[line.k as usize / 4]
                }
                code if code == libc::BPF_ALU | libc::BPF_AND | libc::BPF_K => value &= line.k,
                code if code == libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K => {
                    at += usize::from(if value == line.k { line.jt } else { line.jf });
                }
                _ => return line.k == libc::SECCOMP_RET_USER_NOTIF,
            }
        }
    }

    #[test]
    fn calls_are_selected_by_number_and_arguments() {
        let one_of = Test::OneOf { argument: 0, mask: !128, values: vec![1, 9, 5] };
        let tests = vec![one_of, Test::Not { argument: 2, value: 77 }, Test::Something { argument: 3 }];
        let all = program(&[Watched { number: 20, tests }, Watched::every(30), Watched::every(31)]);
        for (number, args, selected) in [
            (30, [0; 6], true),
            (31, [1; 6], true),
            (32, [1; 6], false),
            (20, [0, 0, 0, 1, 0, 0], false),
            (20, [1, 0, 0, 1, 0, 0], true),
            (20, [9 + 128, 0, 0, 1 << 40, 0, 0], true),
            (20, [5, 0, 77, 1, 0, 0], false),
            (20, [5, 0, 78, 0, 0, 0], false),
            (20, [5, 0, 78, 3, 0, 0], true),
        ] {
            assert_eq!(selects(&all, number, args), selected, "{number} {args:?}");
        }
        assert!(!selects(&program(&[]), 30, [0; 6]));
    }
}
