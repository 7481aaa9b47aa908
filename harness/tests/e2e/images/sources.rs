//! Where images come from: files, the stores of Docker and Podman, and registries.

use std::fs;

use serde_json::{Value, json};
use squall_testkit::{has, has_root, ports};

use super::builder::{Images, has_docker};
use super::{FIRST_REPORT, REPORTER, reporter};
use crate::servers::Server;
use crate::squall::Said;

/// Runs the reporter from this image, in a folder without earlier runs.
fn test(images: &Images, reference: &str) -> Said {
    test_with(images, reference, &[])
}

fn test_with(images: &Images, reference: &str, env: &[(&str, &str)]) -> Said {
    let _ = fs::remove_dir_all(images.folder.results());
    images.folder.write("db.toml", REPORTER.replace("./sh.tar", reference));
    let mut squall = images.folder.command(env!("CARGO_BIN_EXE_squall"));
    squall.env("DOCKER_CONFIG", images.folder.path()).envs(env.iter().copied());
    images.run(squall, "test -t db.toml -w echo --nodes 1 --time-limit 1s")
}

fn assert_runs(images: &Images, reference: &str) {
    test(images, reference).code(0);
    assert!(images.folder.latest().holds("nodes/n1/db.log", FIRST_REPORT));
}

#[test]
fn an_image_comes_from_an_oci_layout_or_a_compressed_archive() {
    let images = reporter();
    images.shell("gzip sh.tar; rm sh.image/manifest.json");
    for reference in ["./sh.image", "sh.tar.gz"] {
        images.clear_cache();
        assert_runs(&images, reference);
    }
    images.folder.write("sh.tar.gz", "no archive");
    assert!(
        test(&images, "sh.tar.gz")
            .code(254)
            .stderr
            .contains("image sh.tar.gz: it is not a complete tar archive")
    );
}

#[test]
fn an_index_leads_to_its_first_image_for_this_platform() {
    let images = reporter();
    images.shell("rm sh.image/manifest.json");
    let index: Value = serde_json::from_str(&images.shell("cat sh.image/index.json")).unwrap();
    let (real, missing) = (&index["manifests"][0]["digest"], &json!(format!("sha256:{}", "0".repeat(64))));
    let entry = |digest, os, cpu| json!({"digest": digest, "platform": {"os": os, "architecture": cpu}});
    let write = |entries: &[Value]| {
        images.folder.write("sh.image/index.json", json!({"manifests": entries}).to_string())
    };
    let own = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let others = [
        entry(missing, "windows", own),
        entry(missing, "linux", "s390x"),
        entry(missing, "unknown", "unknown"),
        json!({"digest": missing, "annotations": {"vnd.docker.reference.type": "attestation-manifest"}}),
    ];
    write(&[&others[..], &[entry(real, "linux", own), entry(missing, "linux", own)]].concat());
    assert_runs(&images, "./sh.image");
    write(&others);
    assert!(test(&images, "./sh.image").code(254).stderr.contains("it holds no image for linux/"));
}

/// Regression: a damaged layer was unpacked, and then served from the cache for the intact image too.
#[test]
fn a_damaged_part_of_an_image_is_refused_and_never_cached() {
    let images = reporter();
    const PARTS: &str = r#"rm -rf bad; cp -r sh.image bad; cd bad
        layer=$(ls -S blobs/sha256/* | head -1)
        config=$(grep -l diff_ids blobs/sha256/* | grep -v $layer)
        manifest=blobs/sha256/$(grep -o '[0-9a-f]\{64\}' index.json)
        flip() { printf X | dd of=$1 bs=1 seek=100000 conv=notrunc; }"#;
    for (damage, error) in [
        ("rm manifest.json; : > $layer", "is damaged: its digest is"),
        ("rm manifest.json; echo >> $config", "is damaged: its digest is"),
        ("rm manifest.json; echo >> $manifest", "is damaged: its digest is"),
        (r#"rm manifest.json; sed -i 's/"digest"/"size":1,&/' index.json"#, "bytes instead of 1"),
        ("echo >> $config", "is damaged: its digest is"),
        ("flip $layer", "is damaged: its digest is"),
        // In an older Docker archive, only the configuration has the digest of a layer.
        (
            r#"mv $layer layer.tar; sed -i "s|$layer|layer.tar|" manifest.json; flip layer.tar"#,
            "its content has",
        ),
        (r#"sed -i "s|\"$layer\"||" manifest.json"#, "lists 1 layers, and its manifest 0"),
    ] {
        images.shell(&format!("{PARTS}\n{damage}\ntar -cf ../bad.tar ."));
        for reference in ["./bad", "./bad.tar"] {
            let said = test(&images, reference).code(254);
            assert!(said.stderr.contains(error), "{damage}: {said:#?}");
        }
    }
    // An entry as earlier versions named it, with none of the image's files.
    let cache = images.scratch().join("squall/images");
    let old = format!(
        "old={}/$(basename $config); mkdir -p $old/root; cp $config $old/config.json",
        cache.display()
    );
    images.shell(&format!("{PARTS}\n{old}"));
    assert_runs(&images, "./sh.tar");
}

fn comes_from_the_store_of(engine: &str) {
    let (images, name) = (reporter(), format!("squall-test-{engine}-{}", std::process::id()));
    assert!(test(&images, &name).code(3).stderr.contains(&format!("docker pull {name}")));
    images.shell(&format!("{engine} tag \"$({engine} load -q -i sh.tar | sed 's/.*: //')\" {name}"));
    let said = test(&images, &name);
    images.shell(&format!("{engine} rmi {name}"));
    said.code(0);
    assert!(images.folder.latest().holds("nodes/n1/db.log", FIRST_REPORT));
}

#[test]
fn an_image_comes_from_the_store_of_docker() {
    if has_docker() {
        comes_from_the_store_of("docker");
    }
}

#[test]
fn an_image_comes_from_the_store_of_podman() {
    if has(&["podman"]) && has_root() {
        comes_from_the_store_of("podman");
    }
}

#[test]
fn an_image_is_pulled_from_a_registry_once() {
    if !has(&["docker-registry"]) || !has_docker() {
        return;
    }
    let (images, port) = (reporter(), ports::reserve());
    let data = images.folder.path().join("registry");
    let storage = format!("storage: {{filesystem: {{rootdirectory: {}}}}}", data.display());
    images
        .folder
        .write("registry.yml", format!("version: 0.1\n{storage}\nhttp: {{addr: '127.0.0.1:{port}'}}\n"));
    let registry =
        Server::start_on(images.folder.command("docker-registry").args(["serve", "registry.yml"]), port);
    let name = format!("127.0.0.1:{port}/library/sh:1");
    images.shell(&format!(
        "tar -c -C sh.root . | docker import {IMPORTED} - {name}; docker push {name}; docker rmi {name}"
    ));
    assert!(
        test(&images, &format!("{name}0")).code(3).stderr.contains("404 Not Found for the tag or digest 10")
    );
    assert_runs(&images, &name);
    let mirror = [("SQUALL_DOCKER_MIRROR", &*format!("127.0.0.1:{port}"))];
    for of_hub in ["sh:1", "docker.io/library/sh:1"] {
        assert!(test_with(&images, of_hub, &mirror).code(0).stderr.contains(&format!("pulling  {of_hub}")));
    }
    drop(registry);
    assert_runs(&images, &name);
    assert_runs(&images, "sh:1");
    let offline = test(&images, "sh:2").code(3).stderr;
    assert!(offline.contains("it cannot be reached") && offline.contains("docker pull sh:2"), "{offline}");
}

/// The configuration of the reporter's image, for `docker import`.
const IMPORTED: &str = r#"-c 'ENTRYPOINT ["/bin/sh", "-c"]' -c 'ENV KEPT=k' -c 'WORKDIR /w'"#;

/// Serves an OCI layout as large registries do: with an index, tokens for a login, and blobs at another server.
const WITH_TOKENS: &str = r#"
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        login, status, headers, body = self.headers["Authorization"], 200, {}, b""
        kind, name = self.path.split("/")[-2:]
        if self.path == "/token?scope=repository%3Ash%3Apull%2Cpush" and login == "Basic bWU6cHc=":
            body = b'{"token": "t"}'
        elif kind == "store" and not login or kind == "manifests" and login == "Bearer t":
            file = "index.json" if name == "latest" else "blobs/" + name.replace(":", "/")
            body = open("sh.image/" + file, "rb").read()
        elif kind == "blobs" and login == "Bearer t":
            status, headers = 307, {"Location": f"http://localhost:{sys.argv[1]}/store/{name}"}
        else:
            realm = f'Bearer realm="http://127.0.0.1:{sys.argv[1]}/token",scope="repository:sh:pull,push"'
            status, headers = 401, {"WWW-Authenticate": realm}
        self.send_response(status)
        for header in headers.items():
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(body)
http.server.HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"#;

#[test]
fn a_registry_may_want_a_token_and_redirect_and_a_damaged_layer_is_refused() {
    if !has(&["python3"]) {
        return;
    }
    let (images, port) = (reporter(), ports::reserve());
    let _registry =
        Server::start_on(images.folder.command("python3").args(["-c", WITH_TOKENS, &port.to_string()]), port);
    let name = format!("127.0.0.1:{port}/sh");
    assert!(test(&images, &name).code(3).stderr.contains("401 Unauthorized"));
    images
        .folder
        .write("config.json", format!(r#"{{"auths": {{"127.0.0.1:{port}": {{"auth": "bWU6cHc="}}}}}}"#));
    assert_runs(&images, &name);
    images.clear_cache();
    images.shell("cd sh.image/blobs/sha256; echo >> \"$(ls -S | head -1)\"");
    assert!(test(&images, &name).code(3).stderr.contains("arrived damaged"));
}
