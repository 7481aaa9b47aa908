//! The pages of the documentation, and the squall commands in them: lines of code blocks, and inline `code`, that begin
//! with `squall`.

use squall_base::shell::shell_words;

use std::fs;
use std::path::PathBuf;

/// A command in a page.
#[derive(Clone, Debug)]
pub struct Named {
    /// The location, as `page:line`.
    pub at: String,
    /// The arguments after `squall`.
    pub words: Vec<String>,
    /// Whether the command is only mentioned in prose, and so may lack required arguments. Otherwise it is meant to be
    /// typed.
    pub mentioned: bool,
}

/// Languages of code blocks that hold no commands.
const DATA: [&str; 6] = ["toml", "yaml", "python", "json", "rust", "mermaid"];

/// The README, the changelog, the contributor's page, and the pages of `harness/docs` and its subfolders.
pub fn pages() -> Vec<PathBuf> {
    let root = crate::workspace();
    let mut pages =
        Vec::from(["README.md", "CHANGELOG.md", ".github/CONTRIBUTING.md"].map(|page| root.join(page)));
    let mut folders = vec![root.join("harness/docs")];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("a folder of the manual") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            }
        }
    }
    pages.sort();
    pages
}

/// Asserts that a generated page under `harness/docs` has this text, or writes the page if `SQUALL_DOCS=write` is set.
/// `test` holds the arguments with which `cargo test` runs the calling test.
#[track_caller]
pub fn assert_generated(page: &str, text: &str, test: &str) {
    let path = crate::workspace().join("harness/docs").join(page);
    if fs::read_to_string(&path).unwrap_or_default() != text {
        let may_write = std::env::var("SQUALL_DOCS").is_ok_and(|what| what == "write");
        assert!(may_write, "{page} is out of date: SQUALL_DOCS=write cargo test {test}");
        fs::write(path, text).expect("a page");
    }
}

/// Like [`assert_generated`], for the table of a page that has the same header line as `table`.
#[track_caller]
pub fn assert_generated_table(page: &str, table: &str, test: &str) {
    let text = fs::read_to_string(crate::workspace().join("harness/docs").join(page)).expect("a page");
    let head = table.lines().next().expect("a line");
    let start = text.find(head).unwrap_or_else(|| panic!("{page} has no table {head}"));
    let end = text[start..].find("\n\n").map_or(text.len(), |at| start + at + 1);
    assert_generated(page, &[&text[..start], table, &text[end..]].concat(), test);
}

/// All commands of all pages.
pub fn commands() -> Vec<Named> {
    let of = |path: PathBuf| {
        let page = path.file_name().expect("a name").to_string_lossy().into_owned();
        commands_of(&page, &fs::read_to_string(&path).expect("a page"))
    };
    pages().into_iter().flat_map(of).collect()
}

/// The commands of a text.
pub fn commands_of(page: &str, text: &str) -> Vec<Named> {
    let mut found = Vec::new();
    // The language of the enclosing code block, if any.
    let mut block: Option<String> = None;
    let mut begun = String::new();
    for (n, line) in text.lines().enumerate() {
        let at = format!("{page}:{}", n + 1);
        if let Some(language) = line.trim().strip_prefix("```") {
            block = if block.is_some() { None } else { Some(language.to_owned()) };
        } else if let Some(language) = &block {
            if DATA.contains(&language.as_str()) {
                continue;
            }
            if let Some(part) = line.strip_suffix('\\') {
                begun += part;
                continue;
            }
            found.extend(parts(&(std::mem::take(&mut begun) + line), &at));
        } else {
            // Every second part is between backquotes.
            for code in line.split('`').skip(1).step_by(2).filter(|code| code.starts_with("squall ")) {
                let mentioned = parts(&code.replace("\\|", "|"), &at);
                found.extend(mentioned.into_iter().map(|named| Named { mentioned: true, ..named }));
            }
        }
    }
    found
}

/// The squall commands in a shell line. Lines of diagrams are skipped.
pub fn parts(line: &str, at: &str) -> Vec<Named> {
    if line.contains('►') {
        return Vec::new();
    }
    let mut commands = vec![Vec::new()];
    for word in shell_words(line.trim().trim_start_matches("$ ")) {
        if ["|", "&&", "||", ";"].contains(&word.as_str()) {
            commands.push(Vec::new());
        } else {
            commands.last_mut().expect("one").push(word);
        }
    }
    let behind_squall = |words: Vec<String>| -> Option<Vec<String>> {
        let squall = match words.first()?.as_str() {
            "squall" => 0,
            "cargo" if words.get(1)? == "run" => words.iter().position(|word| word == "--")?,
            _ => return None,
        };
        let words = words.into_iter().skip(squall + 1);
        Some(words.take_while(|word| !word.starts_with(['>', '<'])).collect())
    };
    let named = |words| Named { at: at.to_owned(), words, mentioned: false };
    commands.into_iter().filter_map(behind_squall).map(named).collect()
}
