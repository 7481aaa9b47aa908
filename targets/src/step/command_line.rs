//! The command that starts a program which the user has named by its file or by a command line.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Result, ensure};

/// The words that run a source file with each extension.
const INTERPRETERS: [(&str, &[&str]); 6] = [
    ("py", &["python3"]),
    ("js", &["node"]),
    ("mjs", &["node"]),
    ("sh", &["sh"]),
    ("go", &["go", "run"]),
    // The first flag halves the start-up time. Without the second, two JVMs with one pid in different runs share a file
    // in `/tmp`, and one warns on its output.
    ("java", &["java", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]),
];

/// The words that start `program` in `folder`. A source file is run by its language's usual command, unless it is an
/// executable script. Any other text is a command for the shell.
///
/// # Errors
/// The text is empty, or it names a source file that does not exist.
pub fn command_line(program: &str, folder: &Path) -> Result<Vec<String>> {
    ensure!(!program.trim().is_empty(), "the program is empty");
    let (path, extension) = (folder.join(program), Path::new(program).extension().unwrap_or_default());
    let interpreter = INTERPRETERS.iter().find(|(known, _)| extension == *known).map(|(_, words)| *words);
    let is_executable = || path.metadata().is_ok_and(|file| file.mode() & 0o111 != 0);
    let is_script = || is_executable() && std::fs::read(&path).is_ok_and(|text| text.starts_with(b"#!"));
    let before = match interpreter {
        _ if !path.is_file() => {
            ensure!(interpreter.is_none() || program.contains(' '), "there is no file {program}");
            &["sh", "-c"]
        }
        Some(interpreter) if !is_script() => interpreter,
        _ => return Ok(vec![Path::new(".").join(program).display().to_string()]),
    };
    Ok(before.iter().chain([&program]).map(|&word| word.to_owned()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_gets_its_interpreter_and_a_command_a_shell() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["my test.py", "model.js", "built"] {
            std::fs::write(folder.path().join(name), "").unwrap();
        }
        let words = |text| command_line(text, folder.path()).map(|words| words.join("|"));
        assert_eq!(words("my test.py").unwrap(), "python3|my test.py");
        assert_eq!(words("model.js").unwrap(), "node|model.js");
        assert_eq!(words("built").unwrap(), "./built");
        assert_eq!(words("uv run 'my test.py'").unwrap(), "sh|-c|uv run 'my test.py'");
        assert!(words("other.py").unwrap_err().to_string().starts_with("there is no file"));
        assert!(words(" ").is_err());
    }
}
