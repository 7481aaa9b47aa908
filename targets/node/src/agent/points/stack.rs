//! Unwinds the stack of a thread that waits in a system call, without ptrace.
//!
//! `/proc/TID/syscall` gives the stack pointer and the program counter, but no other register.

use std::collections::HashMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::thread::{sleep, yield_now};
use std::time::Duration;

use super::elf::number;
use super::module::{Caller, Frame, Module};
use crate::procfs::{Mapping, Process};

/// A stack is cut after this many frames, not counting wrappers.
const DEPTH: usize = 16;

/// Unwinding gives up after this many frames.
const STEPS_MAX: usize = 64;

/// The stack is read in pieces of this size, up to `STACK_MAX`.
const CHUNK: usize = 4096;
const STACK_MAX: usize = 1 << 20;

/// The maximum number of stack bytes that are scanned for a return address.
const SCAN_MAX: u64 = 64 << 10;

/// The thread cache is emptied at this size, because each entry holds two file descriptors.
const THREADS_MAX: usize = 128;

/// Programs whose native stack does not show which code of the target runs.
const INTERPRETERS: [&str; 14] = [
    "java", "python", "pypy", "ruby", "perl", "node", "nodejs", "beam", "php", "lua", "dotnet", "sh", "bash",
    "dash",
];

/// The frames of a call, innermost first. Empty if the program is an interpreter or cannot be unwound.
#[derive(Default)]
pub(super) struct Stack {
    frames: Vec<Arc<Frame>>,
    hash: Option<u32>,
}

impl Stack {
    fn new(frames: Vec<Arc<Frame>>) -> Stack {
        let mut hash: u64 = 0;
        for frame in &frames {
            hash = (hash.rotate_left(29) ^ frame.address).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        }
        Stack { hash: (!frames.is_empty()).then_some((hash >> 40) as u32), frames }
    }

    /// Stands in for the unknown stack of the first write to a file, so that it is a point of its own. A crash there
    /// leaves an empty file, which a crash at one of the many later writes does not.
    pub(super) fn of_first_write() -> Stack {
        let name = "(first write to the file)".to_owned();
        Stack::new(vec![Arc::new(Frame { address: 0, name, is_wrapper: false, unwind: None })])
    }

    /// A 24-bit hash of the stack, which depends only on the link-time addresses of the frames.
    pub(super) fn hash(&self) -> Option<u32> {
        self.hash
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.frames.iter().map(|frame| frame.name.clone()).collect()
    }
}

/// The caches for unwinding.
#[derive(Default)]
pub(super) struct Stacks {
    threads: HashMap<i32, Thread>,
    modules: Modules,
}

/// The cache of executables and libraries, keyed by device and inode so that it stays valid when the target restarts.
/// An entry is `None` if its file cannot be read.
type Modules = HashMap<String, Option<Module>>;

struct Thread {
    process: Process,
    syscall: File,
    /// The process's memory. Reads return no bytes once the process has exited or executed another program.
    memory: File,
    is_interpreter: bool,
    /// The executable mappings of files.
    mappings: Vec<Mapping>,
    /// Cached frames, by run-time address.
    frames: HashMap<u64, Option<Arc<Frame>>>,
}

/// The part of a stack that was read so far.
struct Memory {
    start: u64,
    bytes: Vec<u8>,
}

impl Stacks {
    /// Unwinds the stack of `thread`. `None` if the thread no longer waits in its system call.
    pub(super) fn of(&mut self, thread: i32) -> Option<Stack> {
        if let Some(stack) = self.threads.get_mut(&thread).and_then(|it| it.stack(&mut self.modules)) {
            return Some(stack);
        }
        if self.threads.len() >= THREADS_MAX {
            self.threads.clear();
        }
        let opened = Thread::open(thread).filter(|_| cfg!(target_arch = "x86_64"));
        let Some(opened) = opened else { return Some(Stack::default()) };
        self.threads.entry(thread).insert_entry(opened).get_mut().stack(&mut self.modules)
    }
}

/// The functions on the stack of a traced thread that has stopped before an instruction, innermost first.
pub fn functions_of_stopped(thread: i32) -> Vec<String> {
    let stack = Thread::open(thread).and_then(|mut thread| {
        // The counter of a frame is taken for a return address, which lies after its instruction.
        let (pointer, counter) = thread.registers()?;
        thread.unwind((pointer, counter + 1), &mut Modules::new())
    });
    stack.unwrap_or_default().names()
}

impl Thread {
    fn open(id: i32) -> Option<Thread> {
        let process = Process::of(id);
        let program = fs::read_link(process.path("exe")).ok()?;
        let program = program.file_name()?.to_string_lossy();
        let name = program.split(|c: char| c == '.' || c.is_ascii_digit()).next()?;
        Some(Thread {
            syscall: File::open(process.path("syscall")).ok()?,
            memory: File::open(process.path("mem")).ok()?,
            process,
            is_interpreter: INTERPRETERS.contains(&name),
            mappings: Vec::new(),
            frames: HashMap::new(),
        })
    }

    /// The stack pointer and the program counter.
    fn registers(&self) -> Option<(u64, u64)> {
        let mut bytes = [0; 256];
        // The seccomp notification can arrive before the thread sleeps. Until then `/proc/TID/syscall` says `running`.
        for attempt in 0..2000 {
            let length = self.syscall.read_at(&mut bytes, 0).ok()?;
            if bytes[0] != b'r' {
                let mut words = str::from_utf8(&bytes[..length]).ok()?.trim_end().rsplit(" 0x");
                let mut next = || u64::from_str_radix(words.next()?, 16).ok();
                let counter = next()?;
                return Some((next()?, counter));
            }
            if attempt < 3 { yield_now() } else { sleep(Duration::from_micros(20)) }
        }
        None
    }

    /// Unwinds the thread's stack. `None` if this cache entry is stale, or the thread no longer waits in its call.
    fn stack(&mut self, modules: &mut Modules) -> Option<Stack> {
        if self.is_interpreter {
            // The entry is stale if the interpreter, such as a shell, has since executed the server. A read at address
            // 0 fails in a live address space, but returns no bytes after an exec.
            return self.memory.read_at(&mut [0], 0).is_err().then(Stack::default);
        }
        self.unwind(self.registers()?, modules)
    }

    fn unwind(&mut self, (mut pointer, mut counter): (u64, u64), modules: &mut Modules) -> Option<Stack> {
        let mut memory = Memory { start: pointer, bytes: Vec::new() };
        memory.word(&self.memory, pointer)?;
        let (mut frames, mut frame_pointer) = (Vec::new(), None::<u64>);
        for _ in 0..STEPS_MAX {
            let Some(frame) = self.frame(counter, modules) else { break };
            let unwind = frame.unwind;
            if !frame.is_wrapper {
                frames.push(frame);
            }
            let Some(unwind) = unwind.filter(|_| frames.len() < DEPTH) else { break };
            let caller = match (unwind.caller, frame_pointer) {
                (Caller::AboveStackPointer(size), _) => pointer.checked_add(size),
                (Caller::AboveFramePointer { offset, .. }, Some(base)) => base.checked_add(offset),
                (Caller::AboveFramePointer { least, .. }, None) => {
                    self.scan(pointer.saturating_add(least), &mut memory, modules)
                }
            };
            let Some(caller) = caller.filter(|caller| *caller > pointer) else { break };
            let Some(returns_to) = memory.word(&self.memory, caller - 8) else { break };
            if let Some(offset) = unwind.saved_frame_pointer {
                frame_pointer = memory.word(&self.memory, caller.wrapping_add_signed(offset));
            }
            (pointer, counter) = (caller, returns_to);
        }
        Some(Stack::new(frames))
    }

    /// Finds the caller's stack pointer when the unwind rule needs the frame pointer and no inner frame has saved it.
    /// Scans upwards from `least` for the first slot that is preceded by a return address. The result is `least` itself
    /// unless the function has grown its frame.
    fn scan(&self, least: u64, memory: &mut Memory, modules: &mut Modules) -> Option<u64> {
        for caller in (least..least.saturating_add(SCAN_MAX)).step_by(8) {
            let word = memory.word(&self.memory, caller - 8)?;
            let is_known = self.frames.get(&word).is_some_and(Option::is_some);
            if is_known || self.locate(word, modules).is_some_and(|(module, at)| module.follows_call(at)) {
                return Some(caller);
            }
        }
        None
    }

    fn frame(&mut self, address: u64, modules: &mut Modules) -> Option<Arc<Frame>> {
        if let Some(frame) = self.frames.get(&address) {
            return frame.clone();
        }
        if !self.mappings.iter().any(|mapping| mapping.range.contains(&address)) {
            self.mappings = self.process.code_mappings().ok()?;
        }
        let frame = self.locate(address, modules).and_then(|(module, offset)| module.frame(offset));
        self.frames.insert(address, frame.clone());
        frame
    }

    /// The module and the file offset of a run-time address.
    fn locate<'a>(&self, address: u64, modules: &'a mut Modules) -> Option<(&'a mut Module, u64)> {
        let mapping = self.mappings.iter().find(|mapping| mapping.range.contains(&address))?;
        let module = modules.entry(mapping.id.clone()).or_insert_with(|| {
            // Open the executable through `/proc`, because its path may be hidden by the node's mounts, or deleted.
            let program = self.process.path("exe");
            let is_program = fs::read_link(&program).is_ok_and(|path| path.as_os_str() == &*mapping.path);
            let path =
                if is_program { program } else { self.process.path(format_args!("root{}", mapping.path)) };
            Module::open(&mapping.path, File::open(path).ok()?)
        });
        Some((module.as_mut()?, address - mapping.range.start + mapping.offset))
    }
}

impl Memory {
    fn word(&mut self, file: &File, address: u64) -> Option<u64> {
        let at = usize::try_from(address.checked_sub(self.start)?).ok().filter(|at| *at < STACK_MAX)?;
        if self.bytes.len() < at + 8 {
            let have = self.bytes.len();
            let mut more = vec![0; (at + 8 - have).next_multiple_of(CHUNK)];
            let read = file.read_at(&mut more, self.start + have as u64).ok()?;
            self.bytes.extend_from_slice(&more[..read]);
        }
        number(&self.bytes, at, 8)
    }
}
