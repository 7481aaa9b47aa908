//! Tests of the schema of target files.

use super::*;

#[test]
fn options_are_chosen_among_those_that_the_file_lists() {
    let text = "options = { fsync = [\"everysec\", \"always\"], user = \"me\" }\n[[process]]\nname = \"a\"\nargv \
        = [\"{fsync}\", \"{user}\"]";
    let spec = Spec::parse(text).unwrap();
    let chosen = |options: &[&str]| {
        let chosen = spec.chosen(&TargetOptions::parse(options).unwrap());
        chosen
            .map_err(|error| error.to_string())
            .map(|all| all.into_iter().map(|(_, value)| value).collect::<Vec<_>>())
    };
    assert_eq!(chosen(&[]).unwrap(), ["everysec", "me"]);
    assert_eq!(chosen(&["fsync=always", "user=you"]).unwrap(), ["always", "you"]);
    assert_eq!(chosen(&["fsync=never"]).unwrap_err(), "option fsync is everysec or always, not \"never\"");
    assert!(chosen(&["fsinc=always"]).unwrap_err().contains("did you mean `fsync`?"));
}

#[test]
fn mistakes_are_reported_with_their_position() {
    let error = |text: &str| format!("{:#}", Spec::parse(text).unwrap_err());
    let unknown = error("[[process]]\nname = \"a\"\nargs = []");
    assert!(unknown.contains("line 3") && unknown.ends_with("did you mean `argv`?"), "{unknown}");
    assert!(error("proces = []").ends_with("did you mean `process`?"));
    assert!(error("").contains("process"));
    assert!(error("process = []").contains("at least one [[process]]"));
    assert!(error("[[process]]\nname = \"a\"\nargv = []").contains("process a: argv is empty"));
    let process = "[[process]]\nname = \"a\"\nargv = [\"a\"]\n";
    assert!(error(&format!("{process}[client]\nargv = [\"a\"]\nop-sets = []")).contains("op-sets"));
    assert!(error(&format!("{process}[ready]\ncontains = \"a\"")).contains("url or tcp"));
    assert!(error(&format!("{process}[ready]\ntcp = 1\nurl = \"http://a\"")).contains("url or tcp"));
    assert!(error(&format!("{process}[ready]\ntcp = 1\ncontains = \"a\"")).contains("bare tcp probe"));
    let driver = |rest: &str| error(&format!("{process}[client]\ndriver = {rest}"));
    assert!(driver("\"etc\"").contains("did you mean `etcd`?"));
    assert!(driver("\"etcd\"\nargv = [\"a\"]").contains("no argv"));
    assert!(error(&format!("options = {{ ip = \"a\" }}\n{process}")).contains("{ip} is taken"));
    assert!(error(&format!("{process}[ready]\ntcp = 1\nwithin = \"soon\"")).contains("30s or 1m30s"));
    assert!(error(&format!("{process}[settled]\nprimaries = 1")).contains("needs [primaries]"));
    assert!(error(&format!("{process}[files]\na.conf = \"x\"")).contains("in quotes"));
    for table in ["promises.m", "promises.set.m"] {
        let said = driver(&format!("'etcd'\n{table}.waek = 'a'\n[options]\nm = ['weak', 'strong']"));
        assert!(said.contains("no value `waek`"), "{said}");
    }
    let whole = Spec::parse(process).unwrap();
    assert!(whole.ready.probe.is_none() && whole.client.is_none());
}

#[test]
fn files_may_have_extra_content_for_the_first_node_or_the_others() {
    let text = "[files]\n\"a/b.conf\" = \"x\\n\"\nothers.\"a/b.conf\" = \"y\\n\"\nfirst.\"c\" = \"z\"\n\
                [[process]]\nname = \"a\"\nargv = [\"a\"]";
    let spec = Spec::parse(text).unwrap();
    let files = |is_first| spec.files_of(is_first).into_iter().collect::<Vec<_>>();
    let file = |name: &str, text: &str| (name.to_owned(), text.to_owned());
    assert_eq!(files(true), [file("a/b.conf", "x\n"), file("c", "z")]);
    assert_eq!(files(false), [file("a/b.conf", "x\ny\n")]);
}
