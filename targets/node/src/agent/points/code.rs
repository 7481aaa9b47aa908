//! The machine code of a program or a library. Shared with `squall-determinism`; not stable.

use std::collections::BTreeMap;
use std::fs::File;
use std::ops::Range;

use gimli::{CieOrFde, Dwarf, EhFrame, EndianSlice, LittleEndian, UnwindSection as _};

use super::golang::GoTable;
use super::module::{Module, bases};

/// An executable or a shared library. All addresses are link-time addresses.
pub struct Code(Module);

impl Code {
    /// `None` unless the file is a 64-bit ELF file.
    pub fn open(path: &str, file: File) -> Option<Code> {
        Module::open(path, file).map(Code)
    }

    /// The name of its file.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Whether it was written in Go.
    pub fn is_go(&self) -> bool {
        GoTable::of(&self.0.elf).is_some()
    }

    /// Whether an address is in Go's runtime, where no goroutine is ever preempted.
    pub fn is_go_runtime(&self, address: u64) -> bool {
        let frame = GoTable::of(&self.0.elf).and_then(|table| table.frame(address));
        frame.is_some_and(|frame| {
            ["runtime.", "runtime/", "internal/runtime/"].iter().any(|it| frame.name.starts_with(it))
        })
    }

    /// The address and the file offset of the code.
    pub fn text(&self) -> Option<(u64, u64)> {
        self.0.elf.section_place(".text")
    }

    /// The bytes at these addresses.
    pub fn bytes(&self, range: &Range<u64>) -> Option<&[u8]> {
        self.0.elf.bytes_at(range.start, range.end.checked_sub(range.start)?)
    }

    /// The functions in the order of their addresses. They come from the tables for unwinding, which stripping leaves,
    /// and which cover neither data among the code nor code that is only copied elsewhere, as V8's is.
    pub fn functions(&self) -> Vec<Range<u64>> {
        let (elf, bases) = (&self.0.elf, bases(&self.0.elf));
        let mut functions = GoTable::of(elf).map(|table| table.functions()).unwrap_or_default();
        let section = EhFrame::new(elf.section(".eh_frame").unwrap_or_default(), LittleEndian);
        let mut entries = section.entries(&bases);
        while let Ok(Some(entry)) = entries.next() {
            if let CieOrFde::Fde(entry) = entry
                && let Ok(entry) = entry.parse(EhFrame::cie_from_offset)
                && !entry.is_signal_trampoline()
            {
                functions.push(entry.initial_address()..entry.end_address());
            }
        }
        functions.sort_by_key(|function| function.start);
        functions.dedup_by(|later, earlier| later.start < earlier.end);
        functions
    }

    /// The function and the source line of each of these addresses for which either is known: `commit (wal.c:71)`.
    pub fn places(&self, addresses: &[u64]) -> BTreeMap<u64, String> {
        let mut lines = BTreeMap::new();
        // Damaged or compressed debug information leaves the lines unknown.
        let _ = self.find_lines(addresses, &mut lines);
        let place = |&address: &u64| {
            let native = || match (self.0.function(address).map(|(name, _)| name), lines.remove(&address)) {
                (Some(function), Some(line)) => Some(format!("{function} ({line})")),
                (function, line) => function.or(line),
            };
            Some((address, self.0.go_frame(address + 1).map(|frame| frame.name).or_else(native)?))
        };
        addresses.iter().filter_map(place).collect()
    }

    /// Looks up addresses, which must be sorted, in the DWARF line tables.
    fn find_lines(&self, addresses: &[u64], lines: &mut BTreeMap<u64, String>) -> gimli::Result<()> {
        let section = |id: gimli::SectionId| self.0.elf.section(id.name()).unwrap_or_default();
        let dwarf = Dwarf::load(|id| gimli::Result::Ok(EndianSlice::new(section(id), LittleEndian)))?;
        let within = |from: u64, to: u64| {
            addresses[addresses.partition_point(|&it| it < from)..].iter().take_while(move |&&it| it < to)
        };
        let mut units = dwarf.units();
        while let Some(header) = units.next()? {
            let unit = dwarf.unit(header)?;
            let (mut ranges, mut is_meant) = (dwarf.unit_ranges(&unit)?, false);
            while let Some(range) = ranges.next()? {
                is_meant |= range.begin > 0 && within(range.begin, range.end).next().is_some();
            }
            let Some(program) = unit.line_program.clone().filter(|_| is_meant) else { continue };
            let (mut rows, mut previous) = (program.rows(), None::<gimli::LineRow>);
            while let Some((header, row)) = rows.next_row()? {
                if let Some(last) = previous.replace(*row).filter(|last| !last.end_sequence())
                    && let Some((file, line)) = last.file(header).zip(last.line())
                {
                    for &address in within(last.address(), row.address()) {
                        let path = dwarf.attr_string(&unit, file.path_name())?.to_string_lossy();
                        lines.insert(
                            address,
                            format!("{}:{line}", path.rsplit('/').next().unwrap_or_default()),
                        );
                    }
                }
            }
        }
        Ok(())
    }
}
