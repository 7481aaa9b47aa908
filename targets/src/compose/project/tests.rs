//! The expected values are those of `docker compose config`, except where the normal form is documented to differ.

use std::fs;

use serde_json::json;

use super::*;

/// Loads the first of these files with the shell variable `TAG=7`. In the result, `/P` stands for their folder.
fn load(files: &[(&str, &str)], options: &[&str]) -> Result<Value> {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path().canonicalize().unwrap().join("_My Shop.2");
    for (name, text) in files {
        fs::create_dir_all(folder.join(name).parent().unwrap()).unwrap();
        fs::write(folder.join(name), text).unwrap();
    }
    let prefix = folder.to_str().unwrap();
    let options = TargetOptions::parse(options.iter().map(|it| it.replace("/P", prefix))).unwrap();
    let project = Project::load_in([("TAG".into(), "7".into())].into(), &folder.join(files[0].0), &options)?;
    Ok(serde_json::from_str(&as_json(&project).to_string().replace(prefix, "/P")).unwrap())
}

fn as_json(project: &Project) -> Value {
    let mut all = Value::from(project.top.clone());
    all["services"] = project.services.iter().cloned().collect();
    all["order"] = project.services.iter().map(|(name, _)| name.clone()).collect();
    all["name"] = json!(project.name);
    all["variables"] = json!(project.contents.variables);
    all["options"] = json!(project.contents.options);
    all["changed"] = json!(project.contents.changed);
    all["secrets to hide"] = json!(project.contents.secrets);
    all["builds"] = match project.builds() {
        Ok(builds) => {
            builds.iter().map(|(_, it)| json!([it.image, it.arguments.join(" "), it.env])).collect()
        }
        Err(error) => format!("{error:#}").into(),
    };
    all["warnings"] = json!(project.remarks);
    all
}

fn service(keys: &str) -> Value {
    let text = format!("services: {{a: {{image: i, {keys}}}, b: {{image: i}}}}\nsecrets: {{s: {{file: s}}}}");
    load(&[("compose.yaml", &text)], &[]).unwrap()["services"]["a"].take()
}

fn error(files: &[(&str, &str)]) -> String {
    format!("{:#}", load(files, &[]).unwrap_err())
}

#[test]
fn short_forms_become_long_ones() {
    let started = json!({"condition": "service_started", "required": true});
    for (written, key, value) in [
        ("environment: [A=1=2, TAG, UNSET]", "environment", json!({"A": "1=2", "TAG": "7"})),
        ("environment: {A: 1, B: true, C: $$x}", "environment", json!({"A": "1", "B": "true", "C": "$x"})),
        ("command: 'a #b'", "command", json!(["a", "#b"])),
        ("command: null", "command", Value::Null),
        ("entrypoint: ''", "entrypoint", json!([])),
        ("healthcheck: {test: a b}", "healthcheck", json!({"test": ["CMD-SHELL", "a b"]})),
        ("depends_on: [b]", "depends_on", json!({"b": started})),
        ("volumes_from: ['b:ro']", "depends_on", json!({"b": started})),
        ("depends_on: {gone: {required: false}}", "depends_on", json!({})),
        ("user: 1", "networks", json!({"default": null})),
        ("network_mode: 'service:b'", "networks", Value::Null),
        ("extra_hosts: ['a:::1', 'b=[::2]']", "extra_hosts", json!(["a=::1", "b=::2"])),
        ("extra_hosts: {a: [1.1.1.1, 2.2.2.2]}", "extra_hosts", json!(["a=1.1.1.1", "a=2.2.2.2"])),
        ("labels: [a, b=1]", "labels", json!({"a": "", "b": "1"})),
        ("tmpfs: /run", "tmpfs", json!(["/run"])),
        ("shm_size: 1.5kb", "shm_size", json!("1536")),
        ("tty: '${UNSET:-true}'", "tty", json!(true)),
        ("deploy: {replicas: $TAG}", "deploy", json!({"replicas": 7})),
        (
            "ulimits: {a: $TAG, b: {soft: '1', hard: 2}}",
            "ulimits",
            json!({"a": 7, "b": {"soft": 1, "hard": 2}}),
        ),
        ("secrets: [s]", "secrets", json!([{"source": "s", "target": "/run/secrets/s"}])),
        (
            "secrets: [{source: s, target: t, mode: 0440}]",
            "secrets",
            json!([{"source": "s", "target": "t", "mode": "0440"}]),
        ),
        (
            "post_start: [{command: a b, environment: [A=1]}]",
            "post_start",
            json!([{"command": ["a", "b"], "environment": {"A": "1"}}]),
        ),
        ("build: sub/../app", "build", json!({"context": "/P/app", "dockerfile": "Dockerfile"})),
        (
            "volumes: [/x/, './d:/d:ro', 'data:/v:nocopy']",
            "volumes",
            json!([
                {"type": "volume", "target": "/x", "volume": {}},
                {"type": "bind", "source": "/P/d", "target": "/d", "read_only": true, "bind": {}},
                {"type": "volume", "source": "data", "target": "/v", "volume": {"nocopy": true}},
            ]),
        ),
        (
            "ports: [80, '[::1]:10-11:20-21/udp']",
            "ports",
            json!([
                {"mode": "ingress", "target": 80, "protocol": "tcp"},
                {"mode": "ingress", "host_ip": "::1", "published": "10", "target": 20, "protocol": "udp"},
                {"mode": "ingress", "host_ip": "::1", "published": "11", "target": 21, "protocol": "udp"},
            ]),
        ),
    ] {
        assert_eq!(service(written)[key], value, "{written}");
    }
    assert_eq!(service("links: ['b:db']")["depends_on"]["b"]["condition"], "service_started");
}

#[test]
fn the_project_is_named_by_a_variable_the_file_or_its_folder() {
    let names = |top: &str, env: &str| {
        let text = format!("{top}\nservices: {{a: {{build: ., user: $COMPOSE_PROJECT_NAME}}}}");
        let project = load(&[("compose.yaml", &text), (".env", env)], &[]).unwrap();
        json!([project["name"], project["services"]["a"]["user"], project["services"]["a"]["image"]])
    };
    assert_eq!(names("", ""), json!(["myshop2", "myshop2", "myshop2-a"]));
    assert_eq!(names("name: v$TAG", ""), json!(["v7", "v7", "v7-a"]));
    assert_eq!(names("name: own", "COMPOSE_PROJECT_NAME=env"), json!(["env", "env", "env-a"]));
}

#[test]
fn options_override_the_shell_which_overrides_env_files() {
    let files = [
        ("compose.yaml", "services: {a: {image: 'i:$TAG-$A-$B'}}"),
        (".env", "TAG=1\nA=dot\nUNUSED=1"),
        ("other.env", "B=other"),
    ];
    let project = load(&files, &[]).unwrap();
    assert_eq!(project["services"]["a"]["image"], "i:7-dot-");
    assert_eq!(project["variables"], json!(["A", "TAG"]));
    assert_eq!(project["warnings"], json!(["the variable B is not set, and was read as empty"]));
    let project = load(&files, &["env-file=/P/other.env", "var.TAG=8"]).unwrap();
    assert_eq!(project["services"]["a"]["image"], "i:8--other");
}

/// Regression: the warning named the rest of a password after its `$` as a variable.
#[test]
fn a_warning_quotes_no_value_of_an_env_file() {
    let project =
        load(&[("compose.yaml", "services: {a: {image: i}}"), (".env", "PW=open$sesame")], &[]).unwrap();
    let warning = project["warnings"][0].as_str().unwrap();
    assert!(warning.starts_with("the value of PW") && !project["warnings"].to_string().contains("sesame"));
}

#[test]
fn env_files_are_folded_into_the_environment() {
    let text = "services: {a: {image: i, environment: {OWN: o, HIDDEN: null},
        env_file: [one, {path: raw, format: raw}, {path: none, required: false}]}}";
    let files =
        [("compose.yaml", text), ("one", "OWN=1\nHIDDEN=1\nA=$OWN$TAG\nB=1"), ("raw", "B=\"$TAG\" #")];
    let service = &load(&files, &[]).unwrap()["services"]["a"];
    assert_eq!(service["environment"], json!({"OWN": "o", "A": "o7", "B": "\"$TAG\" #"}));
    assert!(service.get("env_file").is_none());
    assert!(error(&files[..2]).contains("service a: env_file: reading "));
}

#[test]
fn later_files_are_merged_into_earlier_ones() {
    let base = "services:
      z: {image: i, command: [a], environment: [A=1, B=1], volumes: ['one:/a', 'one:/b'], cap_add: [X], dns: [a],
          ports: [1], expose: [1], labels: [a=1, b=1]}
      gone: {image: i}";
    let later = "services:
      a: {image: i}
      gone: !reset null
      z: {command: [b], environment: {B: 2}, volumes: ['./two:/a'], cap_add: [X, Y], dns: b, ports: !reset [],
          expose: !override [2], labels: {a: !reset null}}";
    let files = [("compose.yaml", base), ("compose.override.yaml", later), ("sub/more.yaml", later)];
    let project = load(&files, &[]).unwrap();
    assert_eq!(project["order"], json!(["z", "a"]));
    let merged = json!({
        "image": "i", "command": ["b"], "environment": {"A": "1", "B": "2"}, "cap_add": ["X", "Y"], "dns": ["a", "b"],
        "expose": ["2"], "labels": {"b": "1"}, "networks": {"default": null},
        "volumes": [
            {"type": "bind", "source": "/P/two", "target": "/a", "bind": {}},
            {"type": "volume", "source": "one", "target": "/b", "volume": {}},
        ],
    });
    assert_eq!(project["services"]["z"], merged);

    let unread = [files[0], ("compose.override.yaml", "services: {unread: {image: i}}"), files[2]];
    assert_eq!(load(&unread, &["compose-file=/P/sub/more.yaml"]).unwrap(), project);
    let listed = [unread[0], unread[1], unread[2], (".env", "COMPOSE_FILE=compose.yaml:sub/more.yaml")];
    assert_eq!(load(&listed, &[]).unwrap()["services"], project["services"]);
    assert_eq!(load(&files, &["compose-file=/P/compose.yaml"]).unwrap()["order"], json!(["z", "gone"]));
    assert_eq!(load(&[("other.yaml", base), files[1]], &[]).unwrap()["order"], json!(["z", "gone"]));
}

#[test]
fn a_service_extends_services_of_its_own_and_other_files() {
    let main = "services:
      a: {extends: b, environment: [A=a], user: !reset null}
      b: {extends: {file: lib/base.yaml, service: c}, environment: [A=b, B=b]}";
    let base = "services: {c: {extends: d, user: u}, d: {image: ./d.tar, env_file: env}}";
    let project = load(&[("compose.yaml", main), ("lib/base.yaml", base), ("lib/env", "D=d")], &[]).unwrap();
    let environment = json!({"A": "a", "B": "b", "D": "d"});
    let extended =
        json!({"image": "/P/lib/d.tar", "environment": environment, "networks": {"default": null}});
    assert_eq!(project["services"]["a"], extended);
    assert_eq!((&project["services"]["b"]["user"], &project["order"]), (&json!("u"), &json!(["a", "b"])));
}

#[test]
fn an_included_project_has_its_own_folder_and_variables() {
    let included = "
      services: {db: {image: 'i$OWN$TAG', build: {}, secrets: [s, t]}}
      secrets: {s: {file: s.txt}, t: {environment: OWN}, unused: {file: u}}";
    let files = [
        ("compose.yaml", "include: [db/db.yaml]\nservices: {app: {image: 'i$OWN', depends_on: [db]}}"),
        ("db/db.yaml", included),
        ("db/.env", "OWN=own\nTAG=1"),
    ];
    let project = load(&files, &[]).unwrap();
    let services = &project["services"];
    assert_eq!(project["order"], json!(["db", "app"]));
    assert_eq!([&services["app"]["image"], &services["db"]["image"]], ["i", "iown7"]);
    assert_eq!(services["db"]["build"]["context"], "/P/db");
    let secrets = json!({
        "s": {"name": "myshop2_s", "file": "/P/db/s.txt"},
        "t": {"name": "myshop2_t", "content": "own"},
    });
    assert_eq!(project["secrets"], secrets);
}

#[test]
fn profiles_enable_services() {
    let text = "services: {a: {image: i, profiles: [x]}, b: {image: i, profiles: [y, z]}}";
    let order = |options| {
        load(&[("compose.yaml", text), (".env", "COMPOSE_PROFILES=x")], options).unwrap()["order"].take()
    };
    assert_eq!(
        [&[][..], &["profile=z"], &["profile=*"]].map(order),
        [json!(["a"]), json!(["b"]), json!(["a", "b"])]
    );
    assert!(error(&[("compose.yaml", text)]).contains("choose among x, y and z with --profile"));
    load(&[("compose.yaml", text)], &["in-place=true"]).unwrap();
    let needing = text.replace("profiles: [x]", "depends_on: [b]");
    assert!(
        error(&[("compose.yaml", &needing)])
            .contains("a depends on b, which is not enabled: add --profile y")
    );
}

#[test]
fn mistakes_are_named() {
    for (keys, message) in [
        ("imag: i", "service a: there is no key `imag`, did you mean `image`?"),
        (
            "image: i, healthcheck: {retrys: 1}",
            "healthcheck: there is no key `retrys`, did you mean `retries`?",
        ),
        ("user: u", "it has no `image` and no `build`"),
        ("image: $UNSET", "with UNSET not set: service a: its `image` is empty"),
        ("image: '${UNSET:?why}'", "services.a.image: the variable UNSET is not set: why"),
        ("image: i, tty: maybe", "tty: \"maybe\" is neither true nor false"),
        ("image: i, ports: [http]", "ports: write `http` as"),
        ("image: i, volumes: [':/data']", "volumes: write `:/data` as"),
        ("image: i, secrets: [s]", "there is no secret `s`"),
        ("image: i, depends_on: [aa]", "no service `aa`"),
        ("image: i, depends_on: {a: healthy}", "write a: {condition: \"healthy\"}"),
        ("extends: a", "the service a extends itself"),
        ("extends: {file: compose.yaml, service: a}", "the service a extends itself"),
    ] {
        let error = error(&[("compose.yaml", &format!("services: {{a: {{{keys}}}}}"))]);
        assert!(error.contains(message), "{keys}: {error}");
    }
    let ignoring = "services: {a: {image: i, deploy: {size: 1}}}\nx-squall: {ignore: [deploy.size]}";
    assert_eq!(load(&[("compose.yaml", ignoring)], &[]).unwrap()["services"]["a"]["deploy"], json!({}));
    let cycle = [("compose.yaml", "include: [b.yaml]"), ("b.yaml", "include: [compose.yaml]")];
    assert!(error(&cycle).ends_with("compose.yaml includes itself"));
}

#[test]
fn the_limits_apply_to_all_files_together() {
    let items = format!("[{}]", "a,".repeat(100_000));
    let including =
        [("compose.yaml", "include: [b.yaml, b.yaml, b.yaml]"), ("b.yaml", &format!("x-a: {items}"))];
    assert!(error(&including).contains("more than 250000 items"));
    let extending =
        format!("services: {{a: {{image: i, dns: {items}}}, b: {{extends: a}}, c: {{extends: a}}}}");
    assert!(error(&[("compose.yaml", &extending)]).contains("more than 250000 items"));
    let chain = String::from_iter((0..100).map(|at| format!(" s{at}: {{extends: s{}}}\n", at + 1)));
    assert!(error(&[("compose.yaml", &format!("services:\n{chain}"))]).contains("more than 64 levels"));
}

#[test]
fn variables_are_recorded_without_their_values() {
    let text = "
      services: {a: {image: 'i$TAG$DOT', environment: [DB_PASSWORD, BUG, HOME], secrets: [s, t]}}
      secrets: {s: {environment: PLAIN}, t: {file: t}}";
    let given = ["var.DB_PASSWORD=a", "var.BUG=b", "var.PLAIN=c", "var.HOME=/h"];
    let project = load(&[("compose.yaml", text), (".env", "DOT=d"), ("t", "e")], &given).unwrap();
    assert_eq!(project["variables"], json!(["BUG", "DB_PASSWORD", "DOT", "HOME", "PLAIN", "TAG"]));
    let recorded = "variables=DB_PASSWORD:ca2,DOT:dab,PLAIN:782,TAG:96a";
    assert_eq!(
        project["options"],
        json!(["var.DB_PASSWORD=env:DB_PASSWORD", "var.PLAIN=env:PLAIN", recorded])
    );
    assert_eq!(project["secrets to hide"], json!(["c", "e"]));
}

#[test]
fn a_repetition_names_the_variables_that_are_missing_or_differ() {
    let text = "services: {a: {image: 'i$TAG${DOT:-x}', env_file: own}}";
    let with =
        |dot, own, options: &[&str]| load(&[("compose.yaml", text), (".env", dot), ("own", own)], options);
    let first = with("DOT=1", "OWN=1", &[]).unwrap();
    let recorded = first["options"][0].as_str().unwrap();
    assert_eq!(with("DOT=1", "OWN=1", &[recorded]).unwrap()["changed"], json!([]));
    assert_eq!(with("DOT=2", "OWN=2", &[recorded]).unwrap()["changed"], json!(["DOT", "OWN"]));
    assert_eq!(with("", "OWN=1", &[recorded, "var.DOT=1", "var.TAG=8"]).unwrap()["changed"], json!(["TAG"]));
    assert!(with("", "OWN=1", &[recorded]).unwrap_err().to_string().starts_with("set the variable DOT,"));
    // A variable that the files no longer use is not required.
    assert!(with("", "", &["variables=GONE:000"]).is_ok());
}

#[test]
fn each_image_is_built_once_after_the_images_that_it_needs() {
    let text = "
      services:
        app:
          build:
            context: app
            dockerfile: ../App
            target: last
            network: host
            no_cache: true
            args: [TAG, TOKEN=t]
            additional_contexts: {lib: 'service:lib', docs: docs}
            secrets: [file, {source: variable, target: id}]
        lib: {image: lib, build: lib}
        same: {image: lib, build: lib}
        base: {image: base, build: {dockerfile_inline: FROM scratch, platforms: [linux/amd64, linux/arm64]}}
      secrets: {file: {file: s}, variable: {environment: TAG}}";
    let builds = |text| {
        load(&[("compose.yaml", text), ("lib/Dockerfile", "FROM base:latest")], &[]).unwrap()["builds"].take()
    };
    let app = "--file /P/app/../App --network host --target last --build-arg TAG=7 --build-arg TOKEN \
        --build-context docs=/P/docs --build-context lib=docker-image://lib --secret id=file,src=/P/s \
        --secret id=id,env=BUILD_SECRET_1 --no-cache /P/app";
    let expected = json!([
        ["base", "--file - /P", {}],
        ["lib", "--file /P/lib/Dockerfile /P/lib", {}],
        ["myshop2-app", app, {"TOKEN": "t", "BUILD_SECRET_1": "7"}],
    ]);
    assert_eq!(builds(text), expected);
    let foreign = builds("services: {a: {build: {platforms: [linux/s390x]}}}");
    assert!(foreign.as_str().unwrap().contains("build.platforms lacks linux/"));
}
