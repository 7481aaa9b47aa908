//! Assigns timestamps to the lines of a file, using the file lengths recorded over time in `<file>.times`.

use std::cmp::Reverse;
use std::fs;
use std::path::Path;

/// The approximate size of the head that a trimmed log keeps before its tail, if the log stays larger than this.
const HEAD: u64 = 8 << 20;

/// A file with the times at which it grew.
pub(super) struct Stamped {
    bytes: Vec<u8>,
    /// Pairs of (file length, nanoseconds since time zero of the run), by ascending length.
    stamps: Vec<(u64, i64)>,
}

impl Stamped {
    /// Reads a file and its `.times` file. `None` if either cannot be read, or if there are no timestamps.
    pub(super) fn read(path: &Path, zero_unix_ns: i64) -> Option<Stamped> {
        let times = fs::read(format!("{}.times", path.display())).ok()?;
        let stamps = parse(&String::from_utf8_lossy(&times), zero_unix_ns);
        Some(Stamped { bytes: fs::read(path).ok().filter(|_| !stamps.is_empty())?, stamps })
    }

    /// The lines that are not blank, each with the time at which its first byte was written.
    pub(super) fn lines(&self) -> impl Iterator<Item = (i64, &[u8])> {
        let (mut offset, mut stamp) = (0, 0);
        let lines = self.bytes.split(|&byte| byte == b'\n').map(move |line| {
            while stamp + 1 < self.stamps.len() && self.stamps[stamp].0 <= offset {
                stamp += 1;
            }
            offset += line.len() as u64 + 1;
            (self.stamps[stamp].1, line.trim_ascii_end())
        });
        lines.filter(|(_, line)| !line.is_empty())
    }
}

/// The sorted positions of the `most` times nearest to any of `moments`. If `moments` is empty, the last `most`.
pub(super) fn nearest(times: impl Iterator<Item = i64>, moments: &[i64], most: usize) -> Vec<usize> {
    let distance = |time_ns: i64| moments.iter().map(|moment| moment.abs_diff(time_ns)).min();
    let mut ranked: Vec<_> =
        times.enumerate().map(|(at, time_ns)| (distance(time_ns), Reverse(at))).collect();
    if ranked.len() > most {
        ranked.select_nth_unstable(most);
        ranked.truncate(most);
    }
    let mut positions: Vec<usize> = ranked.into_iter().map(|(_, Reverse(at))| at).collect();
    positions.sort_unstable();
    positions
}

fn parse(times: &str, zero_unix_ns: i64) -> Vec<(u64, i64)> {
    let mut stamps: Vec<(u64, i64)> = Vec::new();
    // The last line may be incomplete.
    for line in times.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
        let Some((time, length)) = line.split_once(' ') else { continue };
        let (Ok(unix_ns), Ok(length)) = (time.parse::<i64>(), length.parse::<u64>()) else { continue };
        if let Some(removed @ 1..) = stamps.last().and_then(|(last, _)| last.checked_sub(length)) {
            if length <= HEAD {
                stamps.clear();
            }
            stamps.retain(|&(at, _)| at <= HEAD || at > HEAD + removed);
            stamps.iter_mut().filter(|(at, _)| *at > HEAD).for_each(|(at, _)| *at -= removed);
        }
        stamps.push((length, unix_ns.saturating_sub(zero_unix_ns)));
    }
    stamps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_the_time_of_its_first_byte() {
        let stamps = parse("90 4\nnonsense\n120 6\n130 12\n140 1", 100);
        let file = Stamped { bytes: b"one\ntwo\n\nsix\nlate".to_vec(), stamps };
        let lines: Vec<_> = file.lines().map(|(time, line)| (time, str::from_utf8(line).unwrap())).collect();
        assert_eq!(lines, [(-10, "one"), (20, "two"), (30, "six"), (30, "late")]);
    }

    #[test]
    fn the_lines_around_each_moment_are_kept() {
        assert_eq!(nearest(0..1_000, &[10, 900], 6), [9, 10, 11, 899, 900, 901]);
        assert_eq!(nearest(0..1_000, &[], 2), [998, 999]);
    }

    #[test]
    fn stamps_follow_a_file_that_loses_its_middle_or_is_emptied() {
        let mib = |stamps: &[(i64, u64)]| {
            let text: String = stamps.iter().map(|(time, mib)| format!("{time} {}\n", mib << 20)).collect();
            Vec::from_iter(parse(&text, 0).into_iter().map(|(at, time)| (time, at >> 20)))
        };
        assert_eq!(mib(&[(1, 4), (2, 30), (3, 60), (4, 64), (5, 16)]), [(1, 4), (3, 12), (4, 16), (5, 16)]);
        assert_eq!(mib(&[(1, 1), (2, 4), (3, 2)]), [(3, 2)]);
    }
}
