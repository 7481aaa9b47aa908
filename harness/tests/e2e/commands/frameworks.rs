//! Runs the examples for other test frameworks in CI.md, exactly as the page shows them.

use std::env;
use std::path::Path;

use squall_testkit::{has, search_path, skip};

use crate::documented::{SERVER, example};
use crate::squall::{Folder, SQUALL, Said, ended};

const PAGE: &str = include_str!("../../../docs/guide/CI.md");

/// JUnit's console launcher and Jackson, as Debian and Ubuntu install them.
const JARS: [&str; 15] = [
    "junit-jupiter-api",
    "junit-jupiter-engine",
    "junit-platform-commons",
    "junit-platform-console",
    "junit-platform-engine",
    "junit-platform-launcher",
    "junit-platform-reporting",
    "opentest4j",
    "opentest4j-reporting-events",
    "opentest4j-reporting-schema",
    "apiguardian-api",
    "picocli",
    "jackson-annotations",
    "jackson-core",
    "jackson-databind",
];

/// A folder with the page's only example in this language.
fn recipe(language: &str, file: &str) -> Folder {
    let (_, rest) = PAGE.split_once(&format!("```{language}\n")).expect("the page has the recipe");
    assert!(PAGE.contains(&format!("`{file}`")), "the page names the file");
    let folder = Folder::new();
    folder.write(file, rest.split_once("```").expect("the example ends").0);
    folder
}

/// The recipe must fail without a run, pass on a correct store, and fail on a store that returns wrong values.
fn passes_only_on_a_correct_store(folder: &Folder, argv: &[&str]) {
    let own = Path::new(SQUALL).parent().unwrap().to_owned();
    let path = env::join_paths([own].into_iter().chain(env::split_paths(&search_path()))).unwrap();
    let run = |args: &str| {
        let mut command = folder.command(argv[0]);
        command
            .args(&argv[1..])
            .env("PATH", &path)
            .env("SQUALL_INTERVAL", "500ms")
            .env("SQUALL_TIME_LIMIT", args.rsplit(' ').next().unwrap());
        let said = ended(command.env("GOCACHE", folder.path().join("go-cache")));
        // Map an unknown verdict to squall's exit code 2, so that a run with too few operations is repeated.
        if said.stdout.contains("UNKNOWN: ") { Said { code: 2, ..said } } else { said }
    };
    let run = || folder.repeated("--time-limit 1s", |_| true, run);
    let said = run().code(1);
    let output = format!("{}{}", said.stdout, said.stderr);
    assert!(output.contains("no verdict: exit ") && output.contains("error: "), "{said:#?}");

    folder.write("my-db.toml", example("toml", "nodes = 1\n"));
    folder.write("mydb_client.py", example("python", "import json"));
    folder.write("mydb.py", SERVER);
    run().code(0);
    assert_eq!(folder.run().verdict()["valid"], true);

    let wrong = SERVER.replace("values.get(key)", "-1");
    assert_ne!(wrong, SERVER);
    folder.write("mydb.py", wrong);
    let said = run().code(1);
    let summary = folder.latest().verdict()["summary"].as_str().unwrap().to_owned();
    for text in [&format!("INVALID: {summary}"), "again: squall test -t my-db.toml"] {
        assert!(said.stdout.contains(text), "{text}: {said:#?}");
    }
}

#[test]
fn the_recipe_for_pytest_works() {
    if !has(&["python3", "pytest"]) {
        return;
    }
    passes_only_on_a_correct_store(&recipe("python", "test_faults.py"), &["pytest", "test_faults.py"]);
}

#[test]
fn the_recipe_for_go_test_works() {
    if !has(&["python3", "go"]) {
        return;
    }
    passes_only_on_a_correct_store(
        &recipe("go", "faults_test.go"),
        &["go", "test", "-count=1", "faults_test.go"],
    );
}

#[test]
fn the_recipe_for_junit_works() {
    if !has(&["python3", "javac", "java"]) {
        return;
    }
    let jars = JARS.map(|name| format!("/usr/share/java/{name}.jar"));
    // Older versions of JUnit do not need the `opentest4j` reporting jars.
    if let Some(jar) = jars.iter().find(|jar| !jar.contains("opentest4j-") && !Path::new(jar).exists()) {
        return skip(format_args!("not installed: {jar}"));
    }
    let (folder, class_path) = (recipe("java", "FaultsTest.java"), format!("{}:.", jars.join(":")));
    ended(folder.command("javac").args(["-cp", &class_path, "FaultsTest.java"])).code(0);
    let launcher = "org.junit.platform.console.ConsoleLauncher";
    passes_only_on_a_correct_store(&folder, &["java", "-cp", &class_path, launcher, "-c", "FaultsTest"]);
}
