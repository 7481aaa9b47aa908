//! `squall new`: generates a client or a test program in the user's language. Either works at once, against a toy store
//! or the reference KV.

pub(super) mod regression;

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand, ValueEnum};

use crate::exit::{BadArgument, Exit};

/// The sub-commands of `squall new`.
#[derive(Debug, Subcommand)]
pub(crate) enum NewCommand {
    /// Generate a client that works against a toy store, and a target file for it; then replace the toy with your
    /// system.
    #[command(after_help = "Examples:
  squall new client --lang python
  squall new client --lang go -w append")]
    Client(NewClientArgs),
    /// Generate a test program with actions and rules that works against the built-in store; then replace them with
    /// your own.
    #[command(after_help = "Example:
  squall new test --lang python")]
    Test(NewTestArgs),
    /// Write a small application with a planted double charge, and its tests. It needs only Python 3.
    #[command(after_help = "Example:
  squall new example")]
    Example {
        /// Folder to write to.
        #[arg(long, value_name = "DIR", default_value = ".")]
        folder: PathBuf,
    },
    /// Write a finding as a suite to commit, which fails until the bug is fixed.
    #[command(after_help = "Examples:
  squall new regression              the findings of the latest hunt
  squall new regression 3fa2c1 --folder tests")]
    Regression(regression::RegressionArgs),
}

/// `squall new test`.
#[derive(Debug, Args)]
pub(crate) struct NewTestArgs {
    /// Language of the test program.
    #[arg(long, short)]
    lang: Language,
    /// Folder to write to.
    #[arg(long, value_name = "DIR", default_value = ".")]
    folder: PathBuf,
    /// Write only the library, replacing an older version.
    #[arg(long)]
    library: bool,
}

/// `squall new client`.
#[derive(Debug, Args)]
pub(crate) struct NewClientArgs {
    /// Language of the client.
    #[arg(long, short)]
    lang: Language,
    /// Workload whose operations the client supports: see `squall list workloads`.
    #[arg(long, short, value_name = "NAME", default_value = "register")]
    pub(crate) workload: String,
    /// Folder to write to.
    #[arg(long, value_name = "DIR", default_value = ".")]
    folder: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Language {
    Python,
    Go,
    Java,
    #[value(alias = "js")]
    Javascript,
}

/// The files for a language, and the commands that build and start them.
struct Template {
    file: &'static str,
    text: &'static str,
    /// The build command to run before the first test, if any.
    build: Option<&'static str>,
    /// The commands that start a client and, on a node, the toy store.
    client: &'static [&'static str],
    toy: &'static [&'static str],
}

/// A JVM flag that halves the start-up time.
const QUICK: &str = "-XX:TieredStopAtLevel=1";

/// Without this flag, two JVMs with one pid in different runs share a file in `/tmp`, and one warns on its output.
const NO_FILE: &str = "-XX:-UsePerfData";

const TARGET: &str = "system.toml";
const TARGET_TEXT: &str = include_str!("../../../templates/system.toml");

/// The named parts of the templates, and the op sets that each implements.
const PARTS: [(&str, &[&str]); 5] = [
    ("register", &["register"]),
    ("set", &["set"]),
    ("counter", &["counter"]),
    ("queue", &["queue", "queue-fifo"]),
    ("txn", &["txn", "txn-register"]),
];

impl Language {
    /// The names and the texts of the test program and of its library.
    fn test_files(self) -> [(&'static str, &'static str); 2] {
        match self {
            Language::Python => [
                ("test.py", include_str!("../../../sdk/python/test.py")),
                ("squall.py", include_str!("../../../sdk/python/squall.py")),
            ],
            Language::Go => [
                ("test.go", include_str!("../../../sdk/go/example/test.go")),
                ("squall.go", include_str!("../../../sdk/go/squall.go")),
            ],
            Language::Java => [
                ("Test.java", include_str!("../../../sdk/java/Test.java")),
                ("Squall.java", include_str!("../../../sdk/java/squall/Squall.java")),
            ],
            Language::Javascript => [
                ("test.js", include_str!("../../../sdk/javascript/test.js")),
                ("squall.mjs", include_str!("../../../sdk/javascript/squall.mjs")),
            ],
        }
    }

    fn template(self) -> Template {
        match self {
            Language::Python => Template {
                file: "client.py",
                text: include_str!("../../../templates/client.py"),
                build: None,
                client: &["python3", "client.py"],
                toy: &["python3", "{folder}/client.py", "toy"],
            },
            Language::Go => Template {
                file: "client.go",
                text: include_str!("../../../templates/client.go"),
                build: Some("go build client.go"),
                client: &["./client"],
                toy: &["{folder}/client", "toy"],
            },
            Language::Java => Template {
                file: "Client.java",
                text: include_str!("../../../templates/Client.java"),
                build: Some("javac -d classes Client.java"),
                client: &["java", QUICK, NO_FILE, "-cp", "classes", "Client"],
                toy: &["java", QUICK, "-cp", "{folder}/classes", "Client", "toy"],
            },
            Language::Javascript => Template {
                file: "client.js",
                text: include_str!("../../../templates/client.js"),
                build: None,
                client: &["node", "client.js"],
                toy: &["node", "{folder}/client.js", "toy"],
            },
        }
    }
}

/// Writes the files for this op set, and prints the next steps.
pub(super) fn client(args: &NewClientArgs, op_set: &str) -> Result<Exit> {
    let Some((part, op_sets)) = PARTS.iter().find(|(_, op_sets)| op_sets.contains(&op_set)) else {
        let known: Vec<&str> = PARTS.iter().flat_map(|(_, op_sets)| *op_sets).copied().collect();
        bail!(BadArgument(format!(
            "there is no template for workload {} (op set {op_set}), only for the op sets {}: begin with one of \
             these, and add the operations that `squall explain {}` lists",
            args.workload,
            known.join(", "),
            args.workload
        )));
    };
    let template = args.lang.template();
    let list = |words: &[&str]| words.iter().map(|word| format!("{word:?}")).collect::<Vec<_>>().join(", ");
    let target = TARGET_TEXT
        .replace("{file}", template.file)
        .replace("{toy}", &list(template.toy))
        .replace("{client}", &list(template.client))
        .replace("{op_sets}", &list(op_sets));
    write_all(&args.folder, &[(template.file, &part_of(template.text, part)), (TARGET, &target)])?;
    template.build.iter().for_each(|build| println!("next     {build}"));
    println!("next     squall client {TARGET}");
    println!("next     squall test -t {TARGET} -w {} --time-limit 5s", args.workload);
    Ok(Exit::Valid)
}

/// Writes a test program and its library, and prints the next steps.
pub(super) fn test(args: &NewTestArgs) -> Result<Exit> {
    let [(file, program), (library, text)] = args.lang.test_files();
    let path = args.folder.join(library);
    // A copy beside the program belongs to the program's own package.
    let text = &*text.replace("\npackage squall\n", "\npackage main\n").replace("\npackage squall;\n", "");
    let program = program.replace("\n\n\t. \"squall\"", "").replace("import squall.Squall;\n", "");
    let files = [(file, &*program), (library, text)];
    if args.library {
        fs::create_dir_all(&args.folder)
            .and_then(|()| fs::write(&path, text))
            .with_context(|| format!("writing {}", path.display()))?;
        println!("written  {}", path.strip_prefix(".").unwrap_or(&path).display());
        return Ok(Exit::Valid);
    }
    // The tests of a folder share one library.
    write_all(&args.folder, if path.exists() { &files[..1] } else { &files })?;
    println!("next     squall test --test {file} -n partition,kill --time-limit 10s");
    println!("next     squall hunt --test {file} -t compose.yaml, once the file describes your own system");
    Ok(Exit::Valid)
}

/// Writes the example, so that it needs no clone of the repository.
pub(super) fn example(folder: &Path) -> Result<Exit> {
    let files = [
        ("app.py", include_str!("../../../examples/checkout/app.py")),
        ("app.toml", include_str!("../../../examples/checkout/app.toml")),
        ("test.py", include_str!("../../../examples/checkout/test.py")),
        ("test_checkout.py", include_str!("../../../examples/checkout/test_checkout.py")),
    ];
    write_all(folder, &files)?;
    println!("next     squall hunt -t app.toml");
    Ok(Exit::Valid)
}

/// Writes files, given by their names and texts, unless one of them exists.
fn write_all(folder: &Path, files: &[(&str, &str)]) -> Result<()> {
    let is_here = folder == Path::new(".");
    let paths =
        Vec::from_iter(files.iter().map(|(name, _)| if is_here { name.into() } else { folder.join(name) }));
    if let Some(path) = paths.iter().find(|path| path.exists()) {
        bail!(BadArgument(format!("{} already exists: choose another folder with --folder", path.display())));
    }
    fs::create_dir_all(folder).with_context(|| format!("making {}", folder.display()))?;
    paths.iter().zip(files).try_for_each(|(path, (_, text))| write(path, text))?;
    println!("written  {}", Vec::from_iter(paths.iter().map(|path| path.display().to_string())).join(", "));
    if !is_here {
        println!("next     cd {}", folder.display());
    }
    Ok(())
}

fn write(path: &Path, text: &str) -> Result<()> {
    let file = OpenOptions::new().write(true).create_new(true).open(path);
    file.and_then(|mut file| file.write_all(text.as_bytes()))
        .with_context(|| format!("writing {}", path.display()))
}

/// Returns the template with all parts but `wanted` removed. A line such as `#: set` or `//: set` begins a part, and
/// the marker `end` closes the last part.
fn part_of(template: &str, wanted: &str) -> String {
    let mut text = String::new();
    let mut part = None;
    for line in template.lines() {
        let marker = line.trim().strip_prefix("#: ").or_else(|| line.trim().strip_prefix("//: "));
        match marker {
            Some("end") => part = None,
            Some(name) => part = Some(name),
            None if part.is_none_or(|part| part == wanted) => text.extend([line, "\n"]),
            None => {}
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_has_every_part_and_leaves_no_trace_of_the_others() {
        for language in Language::value_variants() {
            let Template { text, file, .. } = language.template();
            let parts = PARTS.map(|(part, _)| part_of(text, part));
            for (at, part) in parts.iter().enumerate() {
                assert!(!part.contains("#: ") && !part.contains("//: "), "{file}");
                assert!(parts[..at].iter().all(|other| other != part), "{file} has no part {}", PARTS[at].0);
            }
        }
        assert_eq!(part_of("a\n  #: x\nb\n#: y\nc\n#: end\nd\n", "y"), "a\nc\nd\n");
    }
}
