//! Tests of the translation of compose files into targets.

use std::net::Ipv4Addr;

use super::*;

fn read_with(text: &str, options: &[&str]) -> Result<(Spec, Containers)> {
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("compose.yaml");
    std::fs::write(&path, format!("name: shop\n{}", text.replace("\n        ", "\n")))?;
    ComposeFile::read(&path, &TargetOptions::parse(options)?)?.target()
}

fn read(text: &str) -> Result<(Spec, Containers)> {
    read_with(text, &["driver=etcd"])
}

fn nodes(containers: &Containers) -> Vec<String> {
    containers.layout().unwrap().iter().map(|node| format!("{} {}", node.number, node.name)).collect()
}

#[test]
fn spared_services_are_the_last_nodes_and_jobs_get_temporary_ones() {
    let text = "
        services:
          proxy: {image: p, depends_on: {init: {condition: service_completed_successfully}}}
          init: {image: i}
          seed: {image: s}
          store: {image: s, scale: 2}
          sidecar: {image: s, network_mode: 'service:store'}
          debug: {image: d, profiles: [debug]}
        x-squall: {spared: proxy, once: seed, clients: proxy}";
    let (spec, containers) = read(text).unwrap();
    assert_eq!(nodes(&containers), ["1 store-1", "2 store-2", "3 proxy", "101 init", "102 seed"]);
    let processes = Vec::from_iter(spec.process.iter().map(|it| format!("{} {:?}", it.name, it.on)));
    assert_eq!(processes, ["store [1, 2]", "sidecar [1]", "proxy [3]"]);
    assert_eq!((spec.nodes, spec.spared_nodes, spec.client.unwrap().on), (Some(3), vec![3], vec![3]));
    // Options that only change the arguments of the built-in target would have no effect.
    assert_eq!(Vec::from_iter(spec.options.keys()), ["reads"]);
    let error = |text: String| format!("{:#}", read(&text).err().unwrap());
    assert!(error(text.replace("spared: proxy", "spared: proxi")).contains("did you mean `proxy`?"));
    assert!(error(text.replace("spared: proxy", "spared: [proxy, store]")).contains("all nodes are spared"));
}

#[test]
fn networks_decide_addresses_names_and_who_reaches_whom() {
    let text = "
        services:
          web: {image: w, networks: [front], links: ['api:backend']}
          api: {image: a, scale: 2, networks: [front, back]}
          db: {image: d, networks: {back: {ipv4_address: 172.28.0.2, aliases: [SQL]}}}
        networks: {front: {}, back: {ipam: {config: [{subnet: 172.28.0.0/16}]}}}";
    let networks = read(text).unwrap().1.stack.unwrap().networks;
    let separated = Vec::from_iter(networks.layout().into_iter().map(|node| node.separated_from));
    assert_eq!(separated, [vec![4], vec![], vec![], vec![1]]);
    let resolve = |node, name: &str| {
        let found = networks.names(node).addresses.remove(name).unwrap_or_default();
        Vec::from_iter(found.iter().map(Ipv4Addr::to_string)).join(" ")
    };
    assert_eq!(resolve("web", "backend"), "10.92.0.2 10.92.0.3");
    assert_eq!(resolve("db", "api"), "172.28.0.3 172.28.0.4");
    assert_eq!(resolve("db", "shop-api-2.shop_back"), "172.28.0.4");
    assert_eq!(
        ["api-1", "controller", "web"].map(|node| resolve(node, "sql")),
        ["172.28.0.2", "172.28.0.2", ""]
    );
}

#[test]
fn one_kind_of_server_needs_no_driver_and_gives_the_login() {
    let db = "db: {image: 'postgres:17', environment: {POSTGRES_USER: me, POSTGRES_PASSWORD: pw}}";
    let (spec, containers) =
        read_with(&format!("services: {{{db}, app: {{image: ./app}}}}"), &["port=7"]).unwrap();
    let (client, login) = (spec.client.unwrap(), containers.login().unwrap());
    assert_eq!((client.driver.unwrap().as_str(), client.port), ("postgres", Some(7)));
    assert_eq!([login.user.unwrap(), login.password.unwrap()], ["me", "pw"]);
    let (spec, containers) = read_with(&format!("services: {{{db}, cache: {{image: redis}}}}"), &[]).unwrap();
    assert!(spec.client.is_none() && containers.no_client().unwrap().contains("(postgres and redis)"));
}

#[test]
fn the_time_for_the_start_follows_the_health_checks_unless_the_file_gives_one() {
    let text = "services: {a: {image: a, healthcheck: {start_period: 1m, interval: 10s, retries: 6}}}";
    let within = |text: &str| read(text).unwrap().0.ready.within.unwrap().as_secs();
    assert_eq!([within(text), within(&format!("{text}\nx-squall: {{ready: {{within: 3s}}}}"))], [120, 3]);
}

#[test]
fn every_driver_with_a_built_in_target_makes_a_target() {
    for driver in ["etcd", "redis", "redis-sentinel", "postgres", "patroni", "mysql", "zookeeper", "nats"] {
        read_with("services: {a: {image: a}}", &[&format!("driver={driver}")]).expect(driver);
    }
}

#[test]
fn keys_that_could_matter_and_are_not_applied_are_named_in_one_line() {
    let text = "
        services:
          a: {image: a, privileged: true, labels: [x], volumes: ['/var/run/docker.sock:/s']}
          b: {image: b, privileged: true, deploy: {resources: {limits: {cpus: '1', memory: 64m}}}}";
    let warnings =
        |text: &str| Vec::from_iter(read(text).unwrap().1.doubts().into_iter().map(|it| it.sentence));
    let [line] = warnings(text).try_into().unwrap();
    let named =
        "deploy.resources.limits.cpus (b), privileged (a, b) and the mount of /var/run/docker.sock (a)";
    assert!(line.contains(named), "{line}");
    let ignore = "\nx-squall: {ignore: [privileged, deploy.resources, /var/run/docker.sock]}";
    assert_eq!(warnings(&format!("{text}{ignore}")), [""; 0]);
}

#[test]
fn a_manifest_of_kubernetes_is_refused_by_that_name() {
    let error =
        read("apiVersion: v1\nkind: Service\n---\napiVersion: apps/v1\nkind: Deployment").err().unwrap();
    assert!(format!("{error:#}").contains("manifest of Kubernetes"), "{error:#}");
}

#[test]
fn mistakes_are_named() {
    let fixed = "networks: {default: {ipv4_address: 10.1.0.2}}";
    for (services, named) in [
        ("a: {image: a, depends_on: [aa]}", "`aa`"),
        ("a: {image: a, depends_on: [b]}, b: {image: b, depends_on: [a]}", "cycle"),
        ("a: {image: a, scale: 101}", "at most 100 nodes"),
        ("a: {image: a, restart: sometimes}", "not sometimes"),
        ("a: {image: a, scale: 2}, a-1: {image: a}", "replica called a-1"),
        (&format!("a: {{image: a, scale: 2, {fixed}}}"), "ipv4_address 10.1.0.2 is given to several"),
        ("../a: {image: a}", "only letters"),
        ("a: {image: a, tmpfs: '/run:uid=web'}", "tmpfs /run: uid is not a number"),
    ] {
        let error = format!("{:#}", read(&format!("services: {{{services}}}")).err().unwrap());
        assert!(error.contains(named), "{services}: {error}");
    }
}
