//! Tests of the keys and the conditions of steps. The end-to-end tests perform each form in each role.

use super::places::Places;
use super::*;

fn step(text: &str) -> Step {
    toml::from_str(text).unwrap()
}

#[test]
fn an_answer_is_searched_or_compared() {
    let places = Places::plain(&[("size".to_owned(), "3".to_owned())]);
    let holds =
        |text: &str, answer: &str| step(text).filled(|text| places.fill(text)).conditions.hold(answer);
    let contains = "url = \"u\"\ncontains = \"true\"";
    assert!(holds(contains, "{\"health\":\"true\"}") && !holds(contains, "{}"));
    let any = "run = [\"r\"]\ncontains = [\"role:master\", \"of {size}\"]";
    assert!(holds(any, "role:master") && holds(any, "1 of 3") && !holds(any, "1 of 2"));
    let at = "url = 'u'\nat = '/b/0'\ncontains = 'of {size}'";
    assert!(holds(at, r#"{"b":["1 of 3"]}"#) && !holds(at, r#"{"a":"1 of 3","b":[]}"#));
    let equal = "url = \"u\"\nequal = [\"/header/id\", \"/leader\"]";
    assert!(holds(equal, r#"{"header":{"id":"7"},"leader":"7"}"#));
    assert!(!holds(equal, r#"{"header":{"id":"7"},"leader":"8"}"#));
    assert!(!holds(equal, "{}") && !holds(equal, "no JSON"), "what is missing is not equal");
}

#[test]
fn a_probe_follows_a_port_that_has_moved() {
    let moved = |text: &str| step(text).moved(7001, 17).to_string();
    assert_eq!(moved("url = \"http://{ip}:7001/health\""), "http://{ip}:17/health");
    assert_eq!(moved("run = [\"cli\", \"-p\", \"7001\", \"17001\"]"), "cli -p 17 17001");
    assert_eq!(moved("run = 'cli -p 7001 {ip}:7001'"), "cli -p 17 {ip}:17");
    assert_eq!((moved("tcp = 7001"), moved("tcp = 80")), ("port 17".to_owned(), "port 80".to_owned()));
}

/// Regression: a slow POST was sent a second time.
#[test]
fn only_a_get_is_sent_again_while_it_waits() {
    assert!(step("url = 'u'").is_idempotent());
    for other in [
        "url = 'u'\nbody = '1'",
        "url = 'u'\nmethod = 'post'",
        "tcp = 1\nsay = 'a'",
        "run = ['a']",
        "sql = 'a'",
    ] {
        assert!(!step(other).is_idempotent(), "{other}");
    }
}

#[test]
fn a_key_that_would_have_no_effect_is_refused() {
    for (keys, expected) in [
        ("", "a step needs run"),
        ("run = 'a'\nsql = 'b'", "`run` takes no `sql`"),
        ("exec = ' '", "exec is empty"),
        ("url = 'u'\nin = 'db'", "are for run and exec"),
        ("run = 'a'\nin = 'db'\non = 'db'", "`in` replaces `on`"),
        ("run = 'a'\nheaders.A = 'b'", "are for url"),
        ("url = 'u'\nheaders.'A B' = 'c'", "invalid header name"),
        ("url = 'u'\nmethod = 'DELET'", "did you mean `DELETE`?"),
        ("url = 'u'\nsay = 'a'", "need tcp = PORT"),
        ("tcp = 1\nsay = 'a'\nredis = ['b']", "only one of say"),
        ("builtin = 'etcd-compact'\ncontains = 'a'", "builtin has no answer"),
        ("url = 'u'\nequal = ['0', '1']", "two JSON pointers"),
        ("url = 'u'\ncontains = []", "`contains` is empty"),
        ("tcp = 1\ntimeout = '0s'", "timeout must be above 0"),
    ] {
        let error = toml::from_str::<Step>(keys).unwrap_err().to_string();
        assert!(error.contains(expected), "{keys}: {error}");
    }
}
