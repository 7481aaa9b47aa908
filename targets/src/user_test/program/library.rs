//! Lets a test program find its library (`harness/sdk`). Python and JavaScript import a file beside the program by
//! themselves, but `go run` and `java` compile only the files that they are given.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};
use squall_history::text::hex;
use squall_node::containers::cache_folder;

/// The library for a program in Python that has no copy of it. The file is a symbolic link, because a package includes
/// only the files below its crate.
const PYTHON_MODULE: &str = include_str!("../../../squall.py");

/// Adds the library to the words or to the environment of a command that runs in `folder`.
pub(super) fn provide(argv: &mut Vec<String>, command: &mut Command, folder: &Path) -> Result<()> {
    let write = |to: &Path| Ok(fs::write(to.join("squall.py"), PYTHON_MODULE)?);
    prepend(command, "PYTHONPATH", cached("python", PYTHON_MODULE.as_bytes(), write)?, None)?;
    let program = PathBuf::from(&argv[argv.len() - 1]);
    // A program may also speak the protocol itself, contain the library, or import it as a package.
    let uses = |call: &str, definition: &str| {
        let text = fs::read_to_string(folder.join(&program)).unwrap_or_default();
        text.contains(call)
            && ![definition, ". \"squall\"", "import squall.", "import static squall."]
                .iter()
                .any(|it| text.contains(it))
    };
    let beside = |name: &str, language: &str| {
        let library = program.with_file_name(name);
        ensure!(
            folder.join(&library).is_file(),
            "its library {name} is missing: run `squall new test --lang {language} --library` in the program's folder"
        );
        Ok(library)
    };
    if argv[0] == "java" {
        // Java skips `assert` statements by default.
        argv.insert(1, "-ea".to_owned());
    }
    match argv[0].as_str() {
        "go" if uses("*T)", "type T ") => argv.push(beside("squall.go", "go")?.display().to_string()),
        "java" if uses("extends Squall", "class Squall {") || uses("Squall.run(", "class Squall {") => {
            let source = folder.join(beside("Squall.java", "java")?);
            let classes = cached("java", &fs::read(&source)?, |to| compile_java(&source, to))?;
            prepend(command, "CLASSPATH", classes, Some("."))?;
        }
        _ => {}
    }
    Ok(())
}

/// Puts a folder first in a search path, which has this default.
fn prepend(command: &mut Command, variable: &str, first: PathBuf, default: Option<&str>) -> Result<()> {
    let others = env::var_os(variable).or_else(|| default.map(Into::into));
    command
        .env(variable, env::join_paths([first].into_iter().chain(others.iter().flat_map(env::split_paths)))?);
    Ok(())
}

/// Compiles for the oldest supported Java, because all installed versions share the cache.
fn compile_java(source: &Path, to: &Path) -> Result<()> {
    let mut javac = Command::new("javac");
    javac.args(["-source", "17", "-target", "17", "-d"]).args([to, source]);
    let output = javac.output().context("cannot start javac: install a JDK, version 17 or later")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cannot compile {}: {}", source.display(), errors.trim());
    Ok(())
}

/// The folder in the cache for this version of a library. If there is none yet, `fill` writes its files.
fn cached(language: &str, source: &[u8], fill: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let digest = ring::digest::digest(&ring::digest::SHA256, source);
    let cache = cache_folder(language)?;
    let folder = cache.join(hex(&digest.as_ref()[..8]));
    let is_filled = || fs::read_dir(&folder).is_ok_and(|mut files| files.next().is_some());
    if !is_filled() {
        let lock = fs::File::open(&cache)?;
        lock.lock().with_context(|| format!("locking {}", cache.display()))?;
        if !is_filled() {
            // Other runs use the folder without the lock, so it must appear whole.
            let unfinished = folder.with_extension("new");
            fs::create_dir_all(&unfinished).with_context(|| format!("making {}", unfinished.display()))?;
            fill(&unfinished)?;
            fs::rename(&unfinished, &folder).with_context(|| format!("writing {}", folder.display()))?;
        }
    }
    Ok(folder)
}
