//! Builds images from this machine's programs, and runs squall with a private image cache.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::squall::{Folder, Said, ended};

pub(crate) struct Images {
    pub(crate) folder: Folder,
    /// The image cache. It is not below `/tmp`, which nodes cannot see.
    cache: TempDir,
}

pub(crate) fn has_docker() -> bool {
    let answers = Command::new("docker").arg("info").output().is_ok_and(|output| output.status.success());
    if !answers {
        squall_testkit::skip("no Docker engine");
    }
    answers
}

impl Images {
    pub(crate) fn new() -> Images {
        let images = Images { folder: Folder::new(), cache: TempDir::new_in("/var/tmp").unwrap() };
        images.shell(&format!("chmod 777 {}", images.cache.path().display()));
        images
    }

    pub(crate) fn shell(&self, script: &str) -> String {
        ended(self.folder.command("sh").args(["-ec", script])).code(0).stdout
    }

    /// Copies the content of a folder beside this file into the test's folder.
    pub(crate) fn copy_fixture(&self, name: &str) {
        self.shell(&format!("cp -R '{}/tests/e2e/images/{name}/.' .", env!("CARGO_MANIFEST_DIR")));
    }

    /// Adds an executable file to an image that is not built yet.
    pub(crate) fn add(&self, image: &str, path: &str, text: &str) {
        self.shell(&format!("install -D /dev/null {image}.root/{path}"));
        self.folder.write(&format!("{image}.root/{path}"), text);
    }

    /// Writes `NAME.tar` and the folder `NAME.image`. Both are a Docker archive and an OCI layout at once.
    pub(crate) fn build(&self, name: &str, programs: &[&str], folders: &[&str], config: &Value) {
        let (programs, folders) = (programs.join(" "), folders.join(" "));
        self.shell(&format!(
            r#"mkdir -p {name}.root/tmp {name}.image/blobs/sha256
            for program in {programs}; do
                [ -e "$program" ] || program=$(which "$program")
                cp -L --parents "$program" $(ldd "$program" | grep -o '/[^ ]*') {name}.root
            done
            for folder in {folders}; do mkdir -p {name}.root$folder; cp -a $folder/. {name}.root$folder; done
            tar -cf blob -C {name}.root ."#
        ));
        let store = || {
            let digest = self.shell("sha256sum blob")[..64].to_owned();
            self.shell(&format!("mv blob {name}.image/blobs/sha256/{digest}"));
            (format!("sha256:{digest}"), format!("blobs/sha256/{digest}"))
        };
        let store_json = |json: Value| {
            self.folder.write("blob", json.to_string());
            store()
        };
        let layer = store();
        let rootfs = json!({"type": "layers", "diff_ids": [layer.0]});
        let config = store_json(json!({"os": "linux", "config": config, "rootfs": rootfs}));
        let manifest = store_json(json!({"config": {"digest": config.0}, "layers": [{"digest": layer.0}]}));
        let write =
            |file: &str, json: Value| self.folder.write(&format!("{name}.image/{file}"), json.to_string());
        write("index.json", json!({"manifests": [{"digest": manifest.0}]}));
        write("manifest.json", json!([{"Config": config.1, "Layers": [layer.1]}]));
        self.shell(&format!("tar -cf {name}.tar -C {name}.image ."));
    }

    /// A folder outside of `/tmp` and of `/var/tmp/squall-*`, which other tests expect to stay as they are.
    pub(crate) fn scratch(&self) -> &Path {
        self.cache.path()
    }

    pub(crate) fn clear_cache(&self) {
        let _ = fs::remove_dir_all(self.cache.path().join("squall"));
    }

    pub(crate) fn squall(&self, args: &str) -> Said {
        self.run(self.folder.command(env!("CARGO_BIN_EXE_squall")), args)
    }

    pub(crate) fn squall_unprivileged(&self, args: &str) -> Said {
        self.run(self.folder.unprivileged(self.folder.own_squall()), args)
    }

    pub(crate) fn run(&self, squall: Command, args: &str) -> Said {
        ended(&mut self.with_cache(squall, args))
    }

    pub(crate) fn with_cache(&self, mut squall: Command, args: &str) -> Command {
        squall.args(args.split(' ')).env("XDG_CACHE_HOME", self.cache.path());
        squall
    }
}
