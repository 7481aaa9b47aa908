//! Tests of the tables for an operator's procedures. The end-to-end tests run them on real servers.

use std::path::PathBuf;

use anyhow::Result;

use crate::interface::{Change, Target as _, TargetOptions};
use crate::systems::file::FileTarget;

fn target(tables: &str, options: &[&str]) -> Result<FileTarget> {
    let head = "options = { cache = ['64', '8'], reads = 'local' }\nclient.driver = 'etcd'\n\
                process = [{ name = 'db', argv = ['db', '--cache={cache}'] }]\n";
    FileTarget::parse(&format!("{head}{tables}"), PathBuf::from("/files"))?
        .with_options(&TargetOptions::parse(options)?)
}

#[test]
fn mistakes_in_procedures_are_explained() {
    const LIST: &str = "[members]\nlist.run = ['a']\n";
    for (tables, options, expected) in [
        ("members.add.run = ['a']", &[][..], "`list` is missing"),
        (&format!("{LIST}remove.run = ['{{member.key}}']"), &[], "needs `key`"),
        (&format!("{LIST}remove = {{ run = ['a'], nodes = 'primaries' }}"), &[], "needs [primaries]"),
        (&format!("{LIST}add = {{ run = ['a'], nodes = 'membre' }}"), &[], "did you mean `member`?"),
        (&format!("{LIST}add.run = ['{{member.nod}}']"), &[], "did you mean {member.node}?"),
        (&format!("{LIST}add = {{ run = ['a'], exec = ['a'] }}"), &[], "takes no `run`"),
        (&format!("{LIST}add.run = ['{{data}}']"), &[], "{data} has no value"),
        (&format!("{LIST}services = ['bd']"), &[], "There are: db"),
        (&format!("{LIST}most = 5"), &[], "give --members"),
        (LIST, &["members=0"], "a number of nodes"),
        ("", &["members=3"], "[members]"),
        ("upgrade.finish.run = ['{backup.file}']", &[], "has no value in upgrade.finish"),
        ("upgrade.finish = { run = ['a'], nodes = 'primaries' }", &[], "needs [primaries]"),
        ("flags.reload = { run = ['a'], nodes = 'primaries' }", &[], "needs [primaries]"),
        ("backup.take = { run = ['{backup.file}'], nodes = 'primaries' }", &[], "needs [primaries]"),
        ("upgrade.option = 'cach'", &[], "did you mean `cache`?"),
        ("upgrade.back = 'yes'", &[], "while-mixed"),
        ("", &["versions=only"], "two or more versions"),
        ("flags.options.cache = ['7']", &[], "no value `7`"),
        ("backup.take.run = ['a']", &[], "must write the backup"),
        ("backup.take.run = ['{backup.file}']", &[], "must read"),
    ] {
        let error = format!("{:#}", target(tables, options).err().expect(tables));
        assert!(error.contains(expected), "{tables}: {error}");
    }
}

#[test]
fn a_file_has_only_the_capabilities_that_it_describes() {
    let plain = target("", &[]).unwrap();
    assert!(plain.versions().is_none() && plain.roster().is_none() && plain.backups().is_none());
    assert!(plain.flags().is_none() && plain.transfer().is_none());
    let resyncs = target("members.resync = true", &[]).unwrap();
    assert_eq!(
        [Change::Leave, Change::Replace].map(|change| resyncs.roster().unwrap().supports(change)),
        [false, true]
    );
    let grows = target("nodes = 3\nmembers.list.run = ['a']", &["members=3"]).unwrap();
    assert_eq!((grows.nodes(), grows.roster().unwrap().newcomers(5).unwrap()), (None, vec![3, 4]));
    assert!(grows.roster().unwrap().newcomers(2).is_err());
}

#[test]
fn versions_of_the_file_are_relative_to_it_and_a_flag_replaces_them() {
    let labels = |options| {
        target("upgrade.versions = ['a', '{folder}/b']", options).unwrap().versions().unwrap().labels()
    };
    assert_eq!(labels(&[]), ["/files/a", "/files/b"]);
    assert_eq!(labels(&["versions=/x,/y,/z"]), ["/x", "/y", "/z"]);
}

#[test]
fn flags_are_the_other_values_of_options_that_the_servers_use() {
    let tables = "hunt.vary = { cache = ['64', '8'], reads = ['local', 'sync'] }\nflags.env.GOGC = ['5']";
    let target = target(tables, &[]).unwrap();
    let flags = target.flags().unwrap();
    assert_eq!(flags.choices(), [["cache=8"], ["env.GOGC=5"]]);
    assert!(flags.check("cache=8").and(flags.check("--verbose")).is_ok());
    assert!(flags.check("cache=7").is_err() && flags.check("reads=sync").is_err());
}
