//! The `main` of a test binary with `harness = false`. It lists and selects tests as Rust's own harness does, so that
//! `cargo test`, `.ci/test` and cargo-nextest can all run it.

use std::process::ExitCode;
use std::sync::Mutex;

/// The name of the test that is running.
pub(crate) static CURRENT: Mutex<Option<String>> = Mutex::new(None);

/// The options of Rust's harness that are followed by a value.
const WITH_VALUE: [&str; 4] = ["--format", "--test-threads", "--color", "--skip"];

/// Lists or runs the tests that the command line selects, one after the other on this thread.
pub fn main<T>(
    tests: impl IntoIterator<Item = (String, T)>,
    run: impl Fn(T) -> Result<(), String>,
) -> ExitCode {
    let args: Vec<String> = std::env::args().collect();
    let has = |flag: &str| args.iter().any(|arg| arg == flag);
    let words_after = |wanted: fn(&str) -> bool| {
        args.windows(2).filter(move |pair| wanted(&pair[0]) && !pair[1].starts_with('-')).map(|pair| &pair[1])
    };
    let filters: Vec<&String> = words_after(|word| !WITH_VALUE.contains(&word)).collect();
    let is_selected = |name: &String| {
        let matches = |filter: &String| if has("--exact") { name == filter } else { name.contains(filter) };
        (filters.is_empty() || filters.iter().copied().any(matches))
            && !words_after(|word| word == "--skip").any(matches)
            && !has("--ignored")
    };
    let selected = tests.into_iter().filter(|(name, _)| is_selected(name));
    if has("--list") {
        selected.for_each(|(name, _)| println!("{name}: test"));
        return ExitCode::SUCCESS;
    }
    let mut failed = 0;
    for (name, test) in selected {
        *CURRENT.lock().unwrap() = Some(name.clone());
        println!("running 1 test");
        match run(test) {
            Ok(()) => println!("test {name} ... ok"),
            Err(why) => {
                println!("test {name} ... FAILED\n    {why}");
                failed += 1;
            }
        }
    }
    println!("\ntest result: {}. {failed} failed", if failed == 0 { "ok" } else { "FAILED" });
    ExitCode::from(u8::from(failed > 0))
}
