//! The vDSO: kernel code that is mapped into every process and reads clocks without a system call.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result, ensure};
use object::read::elf::ElfFile64;
use object::{LittleEndian, Object as _, ObjectSymbol as _};
use squall_node::procfs::Process;

/// The vDSO of this kernel, and the locations of its clock functions.
#[derive(Clone, Debug)]
pub struct Vdso {
    /// Its bytes, which are an ELF image.
    pub image: Vec<u8>,
    /// `clock_gettime`, `gettimeofday` and `time`: offsets into the image.
    pub functions: [Range<usize>; 3],
    /// From here to its end the image holds section headers and padding, which no running program reads.
    pub spare: usize,
}

const NAMES: [&str; 3] = ["__vdso_clock_gettime", "__vdso_gettimeofday", "__vdso_time"];

impl Vdso {
    /// The unmodified vDSO of the calling process.
    pub fn own() -> Result<Vdso> {
        let range = find(&Process::own())?;
        let mut image = vec![0; (range.end - range.start) as usize];
        let memory = File::open(Process::own().path("mem"))?;
        memory.read_exact_at(&mut image, range.start).context("reading the vDSO")?;
        let elf = ElfFile64::<LittleEndian>::parse(&*image).context("parsing the vDSO")?;
        let [clock_gettime, timeofday, time] = NAMES.map(|name| {
            let symbol = elf.dynamic_symbols().find(|symbol| symbol.name() == Ok(name));
            let extent = symbol.map(|it| it.address() as usize..(it.address() + it.size()) as usize);
            extent
                .filter(|it| it.end <= image.len())
                .with_context(|| format!("this kernel's vDSO lacks {name}"))
        });
        let spare = (elf.elf_header().e_shoff.get(LittleEndian) as usize).next_multiple_of(16);
        Ok(Vdso { image, functions: [clock_gettime?, timeofday?, time?], spare })
    }
}

/// The address range of a process's vDSO.
pub(super) fn find(process: &Process) -> Result<Range<u64>> {
    let range = mapping(process, "[vdso]")?.context("the process has no vDSO")?;
    ensure!(range.end > range.start && range.end - range.start <= 1 << 20, "a vDSO of {range:x?}");
    Ok(range)
}

/// The addresses of the mapping with this name, such as `[stack]`.
pub(super) fn mapping(process: &Process, name: &str) -> Result<Option<Range<u64>>> {
    let mappings =
        process.mappings().with_context(|| format!("reading {}", process.path("maps").display()))?;
    Ok(mappings.into_iter().find(|mapping| mapping.path == name).map(|mapping| mapping.range))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_functions_are_found() {
        let vdso = Vdso::own().unwrap();
        for function in &vdso.functions {
            assert!(function.start > 0x200 && function.start < function.end && function.end <= vdso.spare);
        }
    }
}
