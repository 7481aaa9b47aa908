//! Tests of the description of a cluster that is already running.

use super::*;

fn running(given: &str, allow: &[&str], args: EnvironmentSpec) -> Result<Running> {
    let allow: Vec<String> = allow.iter().map(ToString::to_string).collect();
    let args = EnvironmentSpec { ssh_dir: "/var/tmp".into(), ..args };
    Ok(Running::new(Some(given), "etcd", &allow, &args)?.expect("a cluster that runs"))
}

fn in_file(text: &str, allow: &[&str], kinds: &[&str]) -> Result<Running> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("my.toml");
    std::fs::write(&file, format!("[running]\nclients = [\"10.0.0.1:1\", \"10.0.0.2:1\"]\n{text}")).unwrap();
    let kinds: Vec<String> = kinds.iter().map(ToString::to_string).collect();
    running(file.to_str().unwrap(), allow, EnvironmentSpec::default())?.for_faults(&kinds)
}

#[test]
fn only_explicitly_allowed_faults_are_injected() {
    let nodes = "nodes = [\"a\", \"b\"]\n";
    let error = |text: &str, allow: &[&str], kind: &str| {
        let error = in_file(&format!("{nodes}{text}"), allow, &[kind]).unwrap_err();
        assert!(error.is::<BadArgument>());
        error.to_string()
    };
    assert!(error("", &[], "partition").contains("add --allow partition"));
    assert!(error("allow = [\"pause\"]", &[], "partition").contains("allows pause only"));
    assert!(error("allow = [\"pause\"]", &["partition"], "partition").contains("allows pause only"));
    assert!(error("allow = [\"kill\"]", &[], "kill").contains("pids = \"pidof NAME\""));
    assert!(error("allow = [\"kill\"]\npids = \"pidof a\"", &[], "kill").contains("start = \"COMMAND\""));
    assert!(error("allow = [\"partitoin\"]", &[], "none").contains("did you mean `partition`?"));
    assert!(error("allow = []", &["partition"], "partition").contains("allows no faults"));
    assert!(error("", &[], "power").contains("needs a system that squall has started"));
    assert!(in_file(&format!("{nodes}allow = [\"pause\"]\npids = \"pidof a\""), &[], &["pause"]).is_ok());
    assert!(
        in_file("allow = [\"partition\"]", &[], &["partition"])
            .unwrap_err()
            .to_string()
            .contains("access to the nodes")
    );
}

#[test]
fn without_faults_no_node_is_touched() {
    let clients = in_file("nodes = [\"a\", \"b\"]\nallow = [\"partition\"]", &[], &[]).unwrap();
    assert!(clients.access().is_none());
    assert!(clients.acts().to_string().ends_with("squall does nothing else there"), "{}", clients.acts());
}

#[test]
fn the_plan_lists_the_faults_and_the_nodes_that_they_affect() {
    let text = "nodes = [\"a\", \"b\"]\nallow = [\"partition\", \"kill\"]\nservice = \"db@{id}.service\"";
    let all = in_file(text, &[], &["partition", "kill"]).unwrap();
    assert_eq!(
        all.acts().to_string(),
        "squall will cut nodes off from each other, and kill the system and start it again, on n1 (a), n2 (b)"
    );
    let second = all.acts().on_nodes()[1].to_string();
    assert!(second.contains("systemctl stop db@2.service") && second.contains("ssh b"), "{second}");
}

#[test]
fn addresses_suffice_for_a_running_cluster_and_node_access_is_optional() {
    let plain = running("127.0.0.1:2379,127.0.0.1:2380", &[], EnvironmentSpec::default()).unwrap();
    assert_eq!(plain.addresses()[1], ([127, 0, 0, 1], 2380).into());
    assert_eq!(plain.target_of("etcd", false).unwrap(), "etcd");
    assert!(plain.target_of("", false).unwrap_err().to_string().contains("-t etcd"));
    let error = running("127.0.0.1", &[], EnvironmentSpec::default()).unwrap_err().to_string();
    assert!(error.contains("the port is missing"), "{error}");
    let via = Some("docker exec -i {node}".parse().unwrap());
    let args = EnvironmentSpec { via, nodes: Some("c1,c2".to_owned()), ..EnvironmentSpec::default() };
    let reached = running("10.0.0.1:1,127.0.0.1:1", &["partition"], args).unwrap();
    let reached = reached.for_faults(&["partition".to_owned()]).unwrap();
    let ips = |at: usize| reached.access().unwrap().nodes[at].ips.len();
    assert_eq!((ips(0), ips(1)), (1, 0), "other nodes do not reach it by 127.0.0.1");
}

#[test]
fn chaos_mesh_needs_node_access_only_for_faults_that_it_does_not_inject() {
    let text = "nodes = [\"db-0\", \"db-1\"]\nchaos-mesh = \"prod\"\nallow = [\"partition\", \"pause\"]\npids \
        = \"pidof a\"";
    let cut = in_file(text, &[], &["partition"]).unwrap();
    assert!(cut.access().is_none() && cut.acts().resources().is_some());
    assert!(cut.acts().to_string().ends_with("on n1 (db-0), n2 (db-1)"), "{}", cut.acts());
    assert!(in_file(text, &[], &["pause"]).unwrap_err().to_string().contains("access to the nodes"));
    let both = format!("{text}\nvia = \"kubectl exec -i -n prod {{node}} --\"");
    assert!(in_file(&both, &[], &["partition", "pause"]).unwrap().access().is_some());
}

#[test]
fn nodes_that_share_a_network_have_faults_of_their_processes() {
    let here = |text: &str, kind: &str| {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("my.toml");
        let clients = "clients = [\"127.0.0.1:1\", \"127.0.0.1:2\"]";
        std::fs::write(&file, format!("[running]\n{clients}\nallow = [\"kill\", \"partition\"]\n{text}"))
            .unwrap();
        running(file.to_str().unwrap(), &[], EnvironmentSpec::default())?.for_faults(&[kind.to_owned()])
    };
    let error = |text: &str, kind: &str| here(text, kind).unwrap_err().to_string();
    let commands = "pids = \"cat {id}.pid\"\nstart = \"db {id}\"";
    assert!(error(commands, "partition").contains("they support clock, pause, slow, cpu, kill"));
    for text in ["", "pids = \"pidof db\"\nstart = \"db {id}\"", "pids = \"cat {id}.pid\"\nstart = \"db\""] {
        assert!(error(text, "kill").contains("tell the nodes on this machine apart"), "{text}");
    }
    for ways in ["", "\nnodes = [\"localhost\", \"localhost\"]", "\nvia = \"env NODE={node}\""] {
        let cluster = here(&format!("{commands}{ways}"), "kill").unwrap();
        let second = cluster.acts().on_nodes()[1].to_string();
        assert!(second.starts_with("n2 (127.0.0.1:2)") && second.contains("$(cat 2.pid)"), "{second}");
        let [one, two] = [0, 1].map(|at| cluster.access().unwrap().nodes[at].ips.clone());
        assert_ne!(one, two, "agents are told apart by their addresses");
    }
}
