//! Where images come from: files, the stores of Docker and Podman, and registries.

use std::fs;

use squall_testkit::{has, has_root, ports};

use super::builder::{Images, has_docker};
use super::{FIRST_REPORT, REPORTER, reporter};
use crate::servers::Server;
use crate::squall::Said;

/// Runs the reporter from this image, in a folder without earlier runs.
fn test(images: &Images, reference: &str) -> Said {
    let _ = fs::remove_dir_all(images.folder.results());
    images.folder.write("db.toml", REPORTER.replace("./sh.tar", reference));
    let mut squall = images.folder.command(env!("CARGO_BIN_EXE_squall"));
    squall.env("DOCKER_CONFIG", images.folder.path());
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
    let name = format!("127.0.0.1:{port}/team/sh:1");
    images.shell(&format!(
        "tar -c -C sh.root . | docker import {IMPORTED} - {name}; docker push {name}; docker rmi {name}"
    ));
    assert!(
        test(&images, &format!("{name}0")).code(3).stderr.contains("404 Not Found for the tag or digest 10")
    );
    assert_runs(&images, &name);
    drop(registry);
    assert_runs(&images, &name);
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
