//! Container images: finding one, unpacking it into a cache, and reading its configuration.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use squall_history::text::hex;

use super::archive::{Archive, Download, Part};
use super::digests::Hashing;
use super::engine::Engine;
use super::owners::Owners;
use super::{ARCHITECTURE, layers, paths};
use crate::isolation::cache::cache_folder;
use crate::unavailable::Unavailable;

/// The prefix of the cache's entries. It changes when the entries of earlier versions can no longer be used.
const CHECKED: &str = "checked-2-";

/// An unpacked image.
#[derive(Debug, Default)]
pub struct Image {
    /// Its file system, which is never changed.
    pub root: PathBuf,
    pub config: Config,
    /// The digest of its configuration, such as `sha256:…`, which Docker shows as the image's id.
    pub digest: String,
}

/// The runtime configuration of an image. Docker writes `null` for unset fields.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Config {
    pub entrypoint: Option<Vec<String>>,
    pub cmd: Option<Vec<String>>,
    pub env: Option<Vec<String>>,
    pub user: Option<String>,
    pub working_dir: Option<String>,
    pub volumes: Option<BTreeMap<String, serde_json::Value>>,
    pub healthcheck: Option<Healthcheck>,
    /// The keys have the form `5432/tcp`.
    pub exposed_ports: Option<BTreeMap<String, serde_json::Value>>,
    pub stop_signal: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Healthcheck {
    pub test: Vec<String>,
    /// These three are in nanoseconds. 0 stands for the default, also in `retries`.
    pub interval: u64,
    pub timeout: u64,
    pub start_period: u64,
    pub retries: u32,
}

#[derive(Deserialize)]
struct ConfigFile {
    #[serde(default)]
    architecture: String,
    #[serde(default)]
    os: String,
    #[serde(default)]
    config: Option<Config>,
    #[serde(default)]
    rootfs: Option<RootFs>,
}

#[derive(Deserialize)]
struct RootFs {
    /// The digest of each layer after decompression.
    diff_ids: Option<Vec<String>>,
}

impl Image {
    /// The image with this reference: an archive or an OCI layout (relative to `folder`), a name in the store of
    /// Docker or Podman, or else a name in `registry`. It is unpacked once per digest.
    pub fn load(reference: &str, folder: &Path, registry: Option<Download>) -> Result<Image> {
        let cache = Cache::open()?;
        let loaded = if is_path(reference) {
            cache.unpack_file(&folder.join(reference))
        } else {
            cache.find(reference, registry)
        };
        loaded.and_then(|place| Image::open(&place)).with_context(|| format!("image {reference}"))
    }

    /// Whether an image with this name is in the store of an engine, or has been pulled.
    pub(super) fn is_stored(name: &str) -> bool {
        Engine::storing(name).is_ok() || Cache::open().is_ok_and(|cache| cache.pulled(name).exists())
    }

    pub(super) fn open(place: &Path) -> Result<Image> {
        let file: ConfigFile = serde_json::from_slice(&fs::read(place.join("config.json"))?)
            .context("reading the image's configuration")?;
        ensure!(["", "linux"].contains(&file.os.as_str()), "it is built for {}, and not for Linux", file.os);
        ensure!(
            ["", ARCHITECTURE].contains(&file.architecture.as_str()),
            "it is built for {}, and this machine is {ARCHITECTURE}",
            file.architecture
        );
        let name = place.canonicalize()?.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let digest = name.replace(CHECKED, "sha256:");
        Ok(Image { root: place.join("root"), config: file.config.unwrap_or_default(), digest })
    }
}

/// Whether a reference names an archive or a folder.
pub(super) fn is_path(reference: &str) -> bool {
    reference.starts_with(['.', '/'])
        || [".tar", ".tar.gz", ".tgz", ".tar.zst"].iter().any(|ending| reference.ends_with(ending))
}

/// The file for the output of the latest build of the image with this name.
pub(super) fn build_log(name: &str) -> Result<PathBuf> {
    Ok(Cache::open()?.folder.join(format!("build-{:.12}.log", hex(digest(&SHA256, name.as_bytes())))))
}

/// The folder of unpacked images, locked against other squall processes.
struct Cache {
    folder: PathBuf,
    _lock: File,
}

impl Cache {
    fn open() -> Result<Cache> {
        let folder = cache_folder("images")?;
        let lock = File::open(&folder)?;
        lock.lock()?;
        Ok(Cache { folder, _lock: lock })
    }

    /// Creates an empty folder for work in progress, removing any leftovers of a killed process.
    fn scratch(&self, name: &str) -> Result<PathBuf> {
        let path = self.folder.join(name);
        paths::remove(&path)?;
        fs::create_dir(&path).with_context(|| format!("making {}", path.display()))?;
        Ok(path)
    }

    fn entry(&self, name: &str) -> PathBuf {
        self.folder.join(format!("{CHECKED}{name}"))
    }

    /// The link to the image that was pulled by this name.
    fn pulled(&self, name: &str) -> PathBuf {
        self.entry(&format!("pulled-{}", hex(digest(&SHA256, name.as_bytes()))))
    }

    fn unpack_file(&self, path: &Path) -> Result<PathBuf> {
        let scratch = self.scratch("unpacking")?;
        self.unpack(&Archive::open(path, &scratch)?, &scratch)
    }

    /// Returns the folder of the unpacked image.
    fn unpack(&self, archive: &Archive, scratch: &Path) -> Result<PathBuf> {
        let manifest = archive.manifest()?;
        let config = archive.read(&manifest.config)?;
        let file: ConfigFile =
            serde_json::from_slice(&config).context("reading the image's configuration")?;
        let (mut identity, mut diff_ids) =
            (config.clone(), file.rootfs.and_then(|it| it.diff_ids).unwrap_or_default());
        // A configuration identifies the whole image only if it lists the layers.
        if diff_ids.is_empty() {
            for layer in &manifest.layers {
                diff_ids.push(Hashing::like("sha256", archive.reader(layer)?)?.finish()?.0);
            }
            identity.extend(diff_ids.concat().bytes());
        }
        let (found, wanted) = (manifest.layers.len(), diff_ids.len());
        ensure!(
            found == wanted,
            "it is damaged: its configuration lists {wanted} layers, and its manifest {found}"
        );
        let place = self.entry(&hex(digest(&SHA256, &identity)));
        if !place.exists() {
            let (root, mut owners) = (scratch.join("image/root"), Owners::default());
            paths::make_folders(&root)?;
            for (layer, diff_id) in manifest.layers.iter().zip(&diff_ids) {
                apply_checked(archive, layer, diff_id, &root, &mut owners)?;
            }
            owners.save(&root)?;
            fs::write(scratch.join("image/config.json"), config)?;
            fs::rename(scratch.join("image"), &place)?;
        }
        paths::remove(scratch)?;
        Ok(place)
    }

    /// Unpacks the image with this name. A registry is asked only for a name that was not pulled before.
    fn find(&self, name: &str, registry: Option<Download>) -> Result<PathBuf> {
        let missing = match Engine::storing(name) {
            Ok((engine, id)) => return self.save(engine, &id),
            Err(error) => error,
        };
        let remedy =
            format!("run `docker pull {name}`, or name an archive of `docker save` or `podman save`");
        let unavailable = |error: anyhow::Error| Unavailable::new(format!("{error:#}"), &remedy);
        let link = self.pulled(name);
        if !link.exists() {
            let registry = registry.ok_or_else(|| unavailable(missing))?;
            eprintln!("pulling  {name}");
            let scratch = self.scratch("pulling")?;
            let place =
                self.unpack(&Archive::Registry(registry, scratch.clone()), &scratch).map_err(unavailable)?;
            paths::remove(&link)?;
            std::os::unix::fs::symlink(place, &link)?;
        }
        Ok(link.canonicalize()?)
    }

    /// Exports an image from the store of Docker or Podman, and unpacks it unless it is already cached.
    fn save(&self, engine: Engine, id: &str) -> Result<PathBuf> {
        let place = self.entry(id);
        if place.exists() {
            return Ok(place);
        }
        let scratch = self.scratch("saving")?;
        let archive = scratch.join("image.tar");
        engine.run(&["save", "--output", &archive.to_string_lossy(), id])?;
        let unpacked = self.unpack_file(&archive)?;
        // With containerd's store, an image's id differs from the digest that names its folder, so link the two.
        if unpacked != place {
            paths::remove(&place)?;
            std::os::unix::fs::symlink(&unpacked, &place)?;
        }
        paths::remove(&scratch)?;
        Ok(unpacked)
    }
}

/// Unpacks a layer onto `root`. After an error, `root` must not be used.
fn apply_checked(
    archive: &Archive,
    layer: &Part,
    diff_id: &str,
    root: &Path,
    owners: &mut Owners,
) -> Result<()> {
    let mut content = Hashing::like(diff_id, archive.reader(layer)?)?;
    let applied = layers::apply(&mut content, root, owners);
    // Damage is reported first, because it would explain any error of the unpacking.
    let (found, _) = content.finish().with_context(|| format!("{} is damaged", layer.name))?;
    ensure!(
        found == diff_id,
        "{} is damaged: its content has the digest {found} instead of {diff_id}",
        layer.name
    );
    applied.with_context(|| format!("unpacking {}", layer.name))
}
