//! Distinguishes a program's own exceptions from the errors that faults cause, by their wording in common languages.

/// The names and the messages of programming errors.
const MISTAKES: [&str; 33] = [
    "ArgumentError",
    "ArithmeticException",
    "AssertionError",
    "AttributeError",
    "ClassCastException",
    "IndexError",
    "IndexOutOfBoundsException",
    "JSONDecodeError",
    "KeyError",
    "NameError",
    "NoMethodError",
    "NoSuchElementException",
    "NullPointerException",
    "NullReferenceException",
    "NumberFormatException",
    "OverflowError",
    "RangeError",
    "ReferenceError",
    "SyntaxError",
    "TypeError",
    "UnboundLocalError",
    "UnicodeDecodeError",
    "ValueError",
    "ZeroDivisionError",
    "'NoneType'",
    "Cannot read properties of",
    "has no attribute",
    "index out of range",
    "interface conversion",
    "invalid literal for",
    "nil pointer dereference",
    "not supported between instances",
    "unsupported operand type",
];

/// The messages of lost connections that have the class of a programming error: those of JavaScript's `fetch`, and
/// those of parsers that were given the empty answer of a closed connection.
const DISGUISED: [&str; 6] = [
    "fetch failed",
    "TypeError: terminated",
    "Expecting value: line 1 column 1 (char 0)",
    "Unexpected end of JSON input",
    "with base 10: ''",
    "with base 10: b''",
];

/// Parts of the errors of lost connections and of time-outs, in lower case.
const LOST: [&str; 20] = [
    "broken pipe",
    "brokenpipe",
    "closed",
    "connect",
    "deadline",
    "econn",
    "end of file",
    "eof",
    "epipe",
    "etimedout",
    "hang up",
    "incompleteread",
    "no route",
    "refused",
    "reset by peer",
    "socket",
    "timed out",
    "timeout",
    "unavailable",
    "unreach",
];

/// Parts of the reports with which runtimes end a program after an exception.
const TRACES: [&str; 10] = [
    "Traceback (most recent call last)",
    "Exception in thread",
    "Unhandled exception",
    "Uncaught ",
    "\n    at ",
    "panic: ",
    "panicked at",
    "terminate called",
    ":in `",
    ":in '",
];

fn has_any(text: &str, parts: &[&str]) -> bool {
    parts.iter().any(|part| text.contains(part))
}

/// Whether an error names a programming error. Others, such as those of a driver, may be the system's answer.
pub(crate) fn is_mistake(error: &str) -> bool {
    // The class of a driver's error may end with such a name, as `DuplicateKeyError` does.
    let is_named = |name: &&str| {
        let is_whole = |at: usize| !name.ends_with("Error") || !error[..at].ends_with(char::is_alphabetic);
        error.match_indices(name).any(|(at, _)| is_whole(at))
    };
    MISTAKES.iter().any(is_named) && !has_any(error, &DISGUISED)
}

/// Whether an error speaks of a lost connection or a time-out.
pub(crate) fn is_lost_connection(error: &str) -> bool {
    // An error may quote code with these words.
    has_any(&error.to_lowercase().replace("timeout=", "").replace("typeof", ""), &LOST)
        || has_any(error, &DISGUISED)
}

/// Whether a program that has failed with this `output`, which names this `cause`, has died of its own exception.
pub(super) fn is_own_exception(output: &str, cause: &str) -> bool {
    is_mistake(cause) || has_any(output, &TRACES) && !is_lost_connection(cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_of_a_driver_is_no_mistake_although_its_name_ends_like_one() {
        assert!(is_mistake("KeyError: 'a'") && is_mistake("java.lang.ArrayIndexOutOfBoundsException: 3"));
        assert!(!is_mistake("DuplicateKeyError('a')") && !is_mistake("OffsetOutOfRangeError"));
    }
}
