//! Finds the line of a program's standard error that says why it ended. Most runtimes print a stack trace after it.

use std::collections::VecDeque;

/// The number of last lines that are shown if no line names a cause.
const LAST_LINES: usize = 3;

/// The maximum number of consecutive unindented lines in a stack trace. Go prints the most: the signal, the goroutine
/// and the first function. Any more mean that the program kept running, so the error was not fatal.
const UNINDENTED_MAX: usize = 3;

/// The beginnings of fatal errors in Go, Java and .NET.
const STARTS: [&str; 5] =
    ["panic: ", "fatal error: ", "Exception in thread ", "Caused by: ", "Unhandled exception"];

/// The end of a program's standard error.
#[derive(Default)]
pub(super) struct LastLines {
    last: VecDeque<String>,
    /// The latest line that reports an error. It is cleared if anything other than a stack trace follows it.
    cause: Option<String>,
    /// The number of consecutive unindented lines since `cause` or the last indented line.
    unindented: usize,
}

impl LastLines {
    pub(super) fn push(&mut self, line: &str) {
        if line.trim().is_empty() {
            return;
        }
        match &mut self.cause {
            // Rust prints the message of a panic on the line after its source location.
            Some(cause) if cause.contains(" panicked at ") && cause.ends_with(':') => {
                *cause = format!("{cause} {}", line.trim_start().trim_end_matches(':'));
            }
            _ if line.starts_with(char::is_whitespace) => self.unindented = 0,
            _ if names_cause(line) => (self.cause, self.unindented) = (Some(line.to_owned()), 0),
            _ if self.unindented == UNINDENTED_MAX => self.cause = None,
            _ => self.unindented += 1,
        }
        self.last.push_back(line.trim_start().to_owned());
        if self.last.len() > LAST_LINES {
            self.last.pop_front();
        }
    }

    /// The cause and the last line, or else the last lines. `None` if the program wrote nothing.
    pub(super) fn explanation(mut self) -> Option<String> {
        let last = self.last.back()?;
        Some(match self.cause {
            Some(cause) if cause.ends_with(last) => cause,
            // Show the last line too: if the program survived the reported error, that line is the real cause.
            Some(cause) => format!("{cause} | … | {last}"),
            None => self.last.make_contiguous().join(" | "),
        })
    }
}

/// Whether a line is the headline of a panic or an uncaught exception.
fn names_cause(line: &str) -> bool {
    let is_class = |word: &str| word.ends_with("Error") || word.ends_with("Exception");
    // Python and JavaScript begin with the class of the exception; Ruby ends with it, in parentheses.
    let first = line.split([':', ' ']).next().unwrap_or_default();
    STARTS.iter().any(|start| line.starts_with(start))
        || line.contains(" panicked at ")
        || is_class(first)
        || line.strip_suffix(')').is_some_and(is_class)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explanation(text: &str) -> Option<String> {
        let mut last = LastLines::default();
        text.lines().for_each(|line| last.push(line));
        last.explanation()
    }

    #[test]
    fn the_cause_comes_first_wherever_the_runtime_prints_it() {
        let go = "\n[signal SIGSEGV]\n\ngoroutine 6 [running]:\nmain.f()\n\t/a.go:9\ncreated by main.main\n\t/a.go:4";
        let frames = "\n    at a\n    at b\n    at c";
        for (before, cause, after) in [
            ("", "panic: runtime error: invalid memory address", go),
            ("", "fatal error: concurrent map writes", go),
            (
                "/a.js:3\n  x.y\n    ^\n\n",
                "TypeError: x is undefined",
                &format!("{frames}\n\nNode.js v20.1.0"),
            ),
            (
                "Exception in thread \"main\" Wrapped\n\tat a\n",
                "Caused by: java.io.IOException: full",
                frames,
            ),
            ("", "a.rb:3:in `f': undefined method `y' for nil (NoMethodError)", frames),
            ("Traceback (most recent call last):\n  File \"a.py\"\n    f()\n", "KeyError: 'n3'", ""),
        ] {
            let found = explanation(&format!("received init\n{before}{cause}{after}")).unwrap();
            assert_eq!(found.split(" | ").next(), Some(cause));
        }
        let rust = "thread 'main' panicked at a.rs:2:5:\nno topology\nstack backtrace:\n   0: a\n   1: b\nnote: more";
        assert_eq!(
            explanation(rust).unwrap(),
            "thread 'main' panicked at a.rs:2:5: no topology | … | note: more"
        );
    }

    #[test]
    fn an_error_that_the_program_survived_is_not_the_cause() {
        assert_eq!(explanation("KeyError: 1\na\nb\nc\nd\ngiving up").unwrap(), "c | d | giving up");
        assert_eq!(explanation("KeyError: 1\ngiving up").unwrap(), "KeyError: 1 | … | giving up");
        assert_eq!(explanation("\n \n"), None);
    }
}
