//! The scripts of the GitHub action, run as the action runs them.

use std::fs;
use std::os::unix::fs::symlink;

use crate::squall::{Folder, SQUALL, Said, ended};

const ACTION: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../.github/actions/squall");

/// A job whose PATH has `program` as `squall`.
struct Job(Folder);

impl Job {
    fn with(program: &str) -> Job {
        let folder = Folder::new();
        symlink(program, folder.path().join("squall")).unwrap();
        Job(folder)
    }

    fn step(&self, run: &str, artifact: &str) -> Said {
        let path = format!("{}:{}", self.0.path().display(), std::env::var("PATH").unwrap());
        let inputs = [("PATH", path.as_str()), ("RUN", run), ("ARTIFACT", artifact)];
        let runner =
            [("GITHUB_JOB", "faults"), ("GITHUB_OUTPUT", "output"), ("GITHUB_STEP_SUMMARY", "summary")];
        ended(self.0.command("bash").arg(format!("{ACTION}/run")).envs(inputs).envs(runner))
    }

    fn file(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap()
    }
}

/// Regression: only the first line of `run` was used, and quotes were passed on as part of the arguments.
#[test]
fn the_command_line_is_split_as_in_a_shell_and_nothing_is_expanded() {
    // `printf` in the place of squall shows each argument.
    let job = Job::with(squall_testkit::find_program("printf").unwrap().to_str().unwrap());
    for (run, words) in [
        ("test -t db.toml\n  -n kill\r\n", "<test><-t><db.toml><-n><kill>"),
        ("test \\\n -n ki\\\nll \\\n", "<test><-n><kill>"),
        ("-o 'jetstream=sync_interval: always'", "<-o><jetstream=sync_interval: always>"),
        (r#"a"b c"'d e' '' a\ b "it's" '"'"#, r#"<ab cd e><><a b><it's><">"#),
        (r#""\"\\\n\$" '\n\'"#, r#"<"\\n$><\n\>"#),
        ("'two\nlines'", "<two\nlines>"),
        ("a # it's a comment\nb#c '#d' # last", "<a><b#c><#d>"),
        ("$HOME \"$(echo x)\" `echo` * ~ {a,b} a;b >c", "<$HOME><$(echo x)><`echo`><*><~><{a,b}><a;b><>c>"),
    ] {
        assert_eq!(job.step(&format!("<%s> {run}"), "").code(0).stdout, words, "{run:?}");
    }
    for (run, error) in [("test -o 'a b", "no closing '"), ("\"a", "no closing \""), (" \n# a\n", "is empty")]
    {
        let said = job.step(run, "").code(254);
        assert!(said.stderr.contains(error) && said.stdout.is_empty(), "{said:#?}");
    }
}

#[test]
fn each_use_has_the_exit_code_of_squall_a_summary_and_its_own_artifact() {
    let job = Job::with(SQUALL);
    let history = |seen: u8| {
        format!("process,type,f,value\n0,invoke,write,1\n0,ok,write,1\n0,invoke,read,\n0,ok,read,{seen}\n")
    };
    job.0.write("good one.csv", history(1));
    job.0.write("bad one.csv", history(2));
    job.step("check\n'good one.csv'\n", "").code(0);
    job.step("check\n'bad one.csv'\n", "").code(1);
    job.step("check 'good one.csv'", "mine").code(0);

    let summary = job.file("summary");
    assert!(summary.starts_with("```\nVALID") && summary.contains("```\nINVALID"), "{summary}");
    let output = job.file("output");
    let [first, second, "artifact=mine"] = output.lines().collect::<Vec<_>>()[..] else { panic!("{output}") };
    assert!(first != second && first.starts_with("artifact=squall-runs-faults-"), "{output}");
}

/// Regression: one data file with a `:` or a `*` in its name made GitHub refuse the whole artifact.
#[test]
fn files_whose_names_github_refuses_are_uploaded_in_an_archive() {
    let folder = Folder::new();
    let odd = ["a:b", "***ql/conf", "two\nlines", "-q?", "<\"|>", "back\\slash", "caf\u{e9}"];
    for name in odd.into_iter().chain(["report.html", "plain name"]) {
        let path = folder.path().join("runs/one").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, name).unwrap();
    }
    let shell = |script: &str| {
        ended(folder.command("bash").args(["-ec", script, &format!("{ACTION}/stage")])).code(0).stdout
    };
    let staged = shell(r#"bash "$0" runs copy; cd copy; find . -type f | LC_ALL=C sort"#);
    assert_eq!(staged, "./one/plain name\n./one/report.html\n./other-names.tar.gz\n");
    shell("cd copy; tar -xf other-names.tar.gz; rm other-names.tar.gz; diff -r . ../runs");
    shell(r#"bash "$0" no-runs copy; test ! -e copy"#);
}

/// Regression: an action that was pinned to a version installed the latest release.
#[test]
fn the_action_installs_its_own_version_unless_another_is_given() {
    // It lists the releases in the file `releases`, and packs the tag that is asked for as the program.
    const GH: &str = r#"gh() {
        [ "$1" != api ] || { cat releases; return; }
        if [ "$3" = --repo ]; then set -- "$1" "$2" latest "${@:3}"; fi
        mkdir -p packed && echo "$3" >packed/squall && tar -czf "$7/squall-1.tar.gz" packed
    }"#;
    let install = |version: &str, releases: Option<&str>| {
        let folder = Folder::new();
        if let Some(releases) = releases {
            folder.write("releases", releases);
        }
        let script = format!(r#"{GH}; export -f gh; bash "$0" && cat "$(cat path)/squall""#);
        let inputs =
            [("VERSION", version), ("REPOSITORY", "o/squall"), ("GITHUB_PATH", "path"), ("TMPDIR", ".")];
        ended(folder.command("bash").args(["-c", &script, &format!("{ACTION}/install")]).envs(inputs))
    };
    let own = concat!("v", env!("CARGO_PKG_VERSION"), "\n");
    let releases = format!("v99.0.0\n{own}v0.1.0\n");
    assert_eq!(install("", Some(&releases)).code(0).stdout, own);
    assert_eq!(install("v0.1.0", Some(&releases)).code(0).stdout, "v0.1.0\n");
    let unreleased = install("", Some("v0.1.0\n")).code(0).stdout;
    assert!(unreleased.starts_with("::warning::") && unreleased.ends_with("\nlatest\n"), "{unreleased}");
    assert_eq!(install("", None).code(1).stdout, "", "a failed listing installs nothing");
}

/// Regression: the examples named the tag `v1`, which no release creates.
#[test]
fn the_examples_name_the_tag_of_this_version() {
    let action = fs::read_to_string(format!("{ACTION}/action.yml")).unwrap();
    for text in [include_str!("../../../docs/guide/CI.md"), &action] {
        let tags = text.lines().filter_map(|line| Some(line.split_once("/actions/squall@")?.1));
        assert_eq!(tags.collect::<Vec<_>>(), [concat!("v", env!("CARGO_PKG_VERSION"))]);
    }
}
