//! Tables and labelled paragraphs that fit 80 columns. Lines break between words, and never inside a command.

use squall_checkers::history::text::printable;

use crate::explain::text::{COLUMNS, fold};

/// The number of spaces between two columns.
const GAP: usize = 2;

/// Programs that messages tell the user to run.
const PROGRAMS: [&str; 7] = ["squall", "sudo", "apt-get", "pip", "python3", "micromamba", "ssh-keygen"];

/// Replaces the spaces in a command while a text is wrapped. Printable text never contains this character.
const GLUE: &str = "\0";

/// The alignment of a column's cells.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Align {
    /// Text, which is wrapped if the table is too wide.
    Left,
    /// A number with its unit, which is never wrapped.
    Right,
}

/// The columns of a table. Rows are formatted one by one, so that a command can print each as soon as it is known.
pub(crate) struct Table {
    columns: Vec<(Align, usize)>,
}

impl Table {
    /// Columns that are wide enough for these rows. While the table is too wide, the widest text column is narrowed:
    /// first down to its longest word, then further.
    pub(crate) fn fitting<R: AsRef<[String]>>(aligns: &[Align], rows: &[R]) -> Table {
        let cells = |at: usize| rows.iter().map(move |row| printable(&row.as_ref()[at]));
        let mut columns: Vec<(Align, usize)> = Vec::new();
        let mut longest_words = Vec::new();
        for (at, &align) in aligns.iter().enumerate() {
            columns.push((align, cells(at).map(|cell| width(&cell)).max().unwrap_or(0)));
            let longest = cells(at).filter_map(|cell| cell.split_whitespace().map(width).max()).max();
            longest_words.push(longest.unwrap_or(0).min(COLUMNS / 2));
        }
        while columns.iter().map(|(_, width)| width + GAP).sum::<usize>() > COLUMNS + GAP {
            let texts = columns.iter_mut().zip(&longest_words);
            let texts = texts.filter(|((align, width), _)| *align == Align::Left && *width > 1);
            let Some(((_, width), _)) = texts.max_by_key(|((_, width), word)| (width > *word, *width)) else {
                break;
            };
            *width -= 1;
        }
        Table { columns }
    }

    /// All rows, in columns that fit them.
    pub(crate) fn of<R: AsRef<[String]>>(aligns: &[Align], rows: &[R]) -> String {
        let table = Table::fitting(aligns, rows);
        rows.iter().map(|row| table.row(row.as_ref())).collect()
    }

    /// The lines of one row. A word that is wider than its column moves the cells after it to the next line.
    pub(crate) fn row(&self, cells: &[String]) -> String {
        let wrapped = |(cell, &(align, columns)): (&String, &(Align, usize))| match align {
            Align::Right => vec![format!("{:>columns$}", printable(cell))],
            Align::Left => {
                let indent = &cell[..cell.len() - cell.trim_start_matches(' ').len()];
                let lines = fold(&printable(cell), columns.saturating_sub(indent.len()));
                lines.into_iter().map(|line| format!("{indent}{line}")).collect()
            }
        };
        let cells: Vec<Vec<String>> = cells.iter().zip(&self.columns).map(wrapped).collect();
        let mut text = String::new();
        for nth in 0..cells.iter().map(Vec::len).max().unwrap_or(0) {
            let mut line = String::new();
            for (at, cell) in cells.iter().enumerate() {
                let Some(part) = cell.get(nth).filter(|part| !part.trim().is_empty()) else { continue };
                let start = self.start(at).min(COLUMNS.saturating_sub(width(part)));
                if !line.is_empty() && width(&line) + GAP > start {
                    text += &(std::mem::take(&mut line) + "\n");
                }
                line = format!("{line:start$}{part}");
            }
            text += &(line + "\n");
        }
        text
    }

    /// A paragraph under a row, from the column with this index to the end of the line.
    pub(crate) fn note(&self, column: usize, text: &str) -> String {
        paragraph(&" ".repeat(self.start(column)), text)
    }

    fn start(&self, column: usize) -> usize {
        self.columns[..column].iter().map(|(_, width)| width + GAP).sum()
    }
}

/// A text after a label, with further lines indented by the width of the label. A line is too long only if it holds
/// a single word or command that does not fit.
pub(crate) fn paragraph(label: &str, text: &str) -> String {
    let indent = width(label);
    let lines = fold(&glue_commands(&printable(text)), COLUMNS.saturating_sub(indent));
    format!("{label}{}\n", lines.join(&format!("\n{:indent$}", "")).replace(GLUE, " "))
}

/// Joins the words of each command in a text. A command is in backticks, or is a clause that begins with one of
/// [`PROGRAMS`] and ends at a semicolon or a parenthesis.
fn glue_commands(text: &str) -> String {
    let (mut glued, mut is_quoted, mut is_command) = (String::new(), false, false);
    for word in text.split_whitespace() {
        is_command &= !word.starts_with('(');
        let begins_clause = glued.is_empty() || glued.ends_with([':', ',']) || word.starts_with('(');
        glued += if is_quoted || is_command { GLUE } else { " " };
        glued += word;
        is_quoted ^=
            word.matches('`').count() % 2 == 1 && (is_quoted || text.matches('`').count().is_multiple_of(2));
        is_command |= begins_clause && PROGRAMS.contains(&word.trim_start_matches('('));
        is_command &= !word.trim_end_matches([',', '.']).ends_with([';', ')']);
    }
    glued
}

fn width(text: &str) -> usize {
    text.chars().count()
}

/// Fails if a line of a screen is wider than 80 columns, or if one of these words or commands is not on one line.
#[cfg(test)]
#[track_caller]
pub(crate) fn assert_fits(screen: &str, whole: &[&str]) {
    assert!(screen.lines().all(|line| width(line) <= COLUMNS), "too wide:\n{screen}");
    for part in whole {
        assert!(screen.contains(part), "{part} is broken or missing:\n{screen}");
    }
}

#[cfg(test)]
mod tests {
    use super::Align::{Left, Right};
    use super::*;

    #[test]
    fn a_narrow_table_is_aligned_and_not_wrapped() {
        let rows = [["name", "time"], ["  two words", "10.5 ms"]].map(|row| row.map(str::to_owned));
        assert_eq!(Table::of(&[Left, Right], &rows), "name            time\n  two words  10.5 ms\n");
    }

    #[test]
    fn a_wide_table_keeps_every_word_whole() {
        for length in 1..=COLUMNS {
            let [a, b, c] = ["a", "b", "ç"].map(|letter| letter.repeat(length));
            let row =
                [format!("{a} one"), "some words ".repeat(9) + &b, "12.5 ms".into(), format!("{c} end")];
            let text = Table::of(&[Left, Left, Right, Left], std::slice::from_ref(&row));
            assert_fits(&text, &[&a, &b, &c, "12.5 ms"]);
            assert_eq!(text.split_whitespace().count(), row.join(" ").split_whitespace().count(), "{text}");
        }
    }

    #[test]
    fn a_command_stays_on_one_line_wherever_it_begins() {
        let commands = ["sudo sysctl a.b=1", "sudo modprobe bridge veth", "`ssh -p 23 n1 true`"];
        for words in 0..40 {
            let ([a, b, c], filler) = (commands, "word ".repeat(words));
            let text = format!("{filler}or: {a}; {filler}({b}), {filler}{c} {filler}");
            assert_fits(&paragraph("remedy: ", &text), &commands);
        }
        let long = format!("squall heal{}", " --flag".repeat(20));
        assert_eq!(paragraph("remedy: ", &long), format!("remedy: {long}\n"));
    }
}
