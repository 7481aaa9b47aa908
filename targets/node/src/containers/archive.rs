//! Reads the files of a Docker archive or an OCI layout, as a tar file, as a folder or from a registry.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::digests::Hashing;
use super::{ARCHITECTURE, paths};

const GZIP: &[u8] = &[0x1f, 0x8b];
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];

/// The maximum nesting depth of indexes above a manifest.
const NESTING_MAX: usize = 4;

/// The maximum size of an index, a manifest or a configuration.
const DOCUMENT_MAX: usize = 16 << 20;

pub(super) enum Archive {
    Folder(PathBuf),
    /// The offset and the size of each member.
    Tar(PathBuf, BTreeMap<PathBuf, (u64, u64)>),
    /// An image in a registry, whose files are downloaded into the folder.
    Registry(Download, PathBuf),
}

/// Downloads a part of an image to a file. The arguments are `manifests` or `blobs`, and a digest; without a digest,
/// the image's tag is used. Returns the digest by which the part was requested, if any.
pub type Download = Box<dyn Fn(&str, Option<&str>, &mut File) -> Result<Option<String>> + Send>;

/// The files of an image in its archive.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Manifest {
    pub(super) config: Part,
    /// The lowest layer is first.
    pub(super) layers: Vec<Part>,
}

/// A file in an archive, with the digest and the size that it must have, as far as they are known.
#[derive(Deserialize)]
#[serde(from = "String")]
pub(super) struct Part {
    pub(super) name: String,
    digest: Option<String>,
    size: Option<u64>,
}

/// A Docker archive lists only names. Those of blobs and of configurations contain the file's digest.
impl From<String> for Part {
    fn from(name: String) -> Part {
        let hex = name
            .strip_prefix("blobs/sha256/")
            .or(name.strip_prefix("sha256:"))
            .or(name.strip_suffix(".json"));
        let hex = hex.filter(|hex| hex.len() == 64 && hex.bytes().all(|digit| digit.is_ascii_hexdigit()));
        Part { digest: hex.map(|hex| format!("sha256:{hex}")), size: None, name }
    }
}

/// An OCI index or an OCI manifest.
#[derive(Default, Deserialize)]
#[serde(default)]
struct OciDocument {
    manifests: Vec<Descriptor>,
    config: Option<Descriptor>,
    layers: Vec<Descriptor>,
}

#[derive(Deserialize)]
struct Descriptor {
    digest: String,
    size: Option<u64>,
    platform: Option<Platform>,
    annotations: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
struct Platform {
    architecture: String,
    os: Option<String>,
}

impl Descriptor {
    fn annotation(&self, key: &str) -> Option<&String> {
        self.annotations.as_ref()?.get(key)
    }

    /// Whether it describes an image for this machine, and not one for another platform or an attestation.
    fn is_runnable(&self) -> bool {
        let is_own =
            |it: &Platform| it.architecture == ARCHITECTURE && it.os.as_ref().is_none_or(|os| os == "linux");
        self.platform.as_ref().is_none_or(is_own) && self.annotation("vnd.docker.reference.type").is_none()
    }

    fn part(&self, folder: &str) -> Part {
        let name = format!("{folder}/{}", self.digest.replace(':', "/"));
        Part { name, digest: Some(self.digest.clone()), size: self.size }
    }
}

impl Archive {
    /// Opens an image's folder or tar file. A compressed tar file is first decompressed into `scratch`.
    pub(super) fn open(path: &Path, scratch: &Path) -> Result<Archive> {
        if path.is_dir() {
            return Ok(Archive::Folder(path.to_owned()));
        }
        let mut file =
            BufReader::new(File::open(path).with_context(|| format!("opening {}", path.display()))?);
        let mut path = path.to_owned();
        let start = file.fill_buf()?;
        if start.starts_with(GZIP) || start.starts_with(ZSTD) {
            path = scratch.join("archive.tar");
            io::copy(&mut decompressed(file)?, &mut File::create(&path)?).context("decompressing it")?;
        }
        // The tar parser's error is dropped, because it quotes raw bytes of the file.
        let members = members(&path).ok().context("it is not a complete tar archive")?;
        Ok(Archive::Tar(path, members))
    }

    /// A file that contains a member, with the member's offset and size.
    fn locate(&self, name: &str) -> Result<(File, u64, u64)> {
        let missing = || format!("the archive has no {name}");
        Ok(match self {
            Archive::Folder(folder) => {
                (File::open(paths::resolve(folder, name.as_ref())?).with_context(missing)?, 0, u64::MAX)
            }
            Archive::Tar(path, members) => {
                let &(offset, size) = members.get(&paths::normalized(name.as_ref())).with_context(missing)?;
                (File::open(path)?, offset, size)
            }
            Archive::Registry(download, folder) => (downloaded(download, name, folder)?, 0, u64::MAX),
        })
    }

    /// Checks the digest and the size of a part, and returns its decompressed content.
    pub(super) fn reader(&self, part: &Part) -> Result<Box<dyn Read>> {
        let (mut file, offset, length) = self.locate(&part.name)?;
        if let Some(wanted) = &part.digest {
            file.seek(SeekFrom::Start(offset))?;
            let (digest, size) = Hashing::like(wanted, (&file).take(length))?.finish()?;
            let how = if matches!(self, Archive::Registry(..)) { "arrived" } else { "is" };
            if let Some(stated) = part.size {
                ensure!(
                    size == stated,
                    "{} {how} damaged: it has {size} bytes instead of {stated}",
                    part.name
                );
            }
            ensure!(digest == *wanted, "{} {how} damaged: its digest is {digest}", part.name);
        }
        file.seek(SeekFrom::Start(offset))?;
        Ok(decompressed(file.take(length))?)
    }

    pub(super) fn read(&self, part: &Part) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.reader(part)?.take(DOCUMENT_MAX as u64 + 1).read_to_end(&mut bytes)?;
        ensure!(bytes.len() <= DOCUMENT_MAX, "{} is larger than {} MiB", part.name, DOCUMENT_MAX >> 20);
        Ok(bytes)
    }

    fn json<T: DeserializeOwned>(&self, part: &Part) -> Result<T> {
        serde_json::from_slice(&self.read(part)?).with_context(|| format!("reading {}", part.name))
    }

    pub(super) fn manifest(&self) -> Result<Manifest> {
        let named = |name: &str| Part::from(name.to_owned());
        let (top, manifests) = match self {
            Archive::Registry(..) => ("manifests", "manifests"),
            _ if self.locate("manifest.json").is_ok() => return only(self.json(&named("manifest.json"))?),
            _ if self.locate("index.json").is_ok() => ("index.json", "blobs"),
            _ => {
                bail!(
                    "it has neither manifest.json nor index.json: it is truncated, or not from `docker save`"
                )
            }
        };
        let mut document: OciDocument = self.json(&named(top))?;
        for _ in 0..NESTING_MAX {
            if let Some(config) = document.config {
                let layers = document.layers.iter().map(|layer| layer.part("blobs")).collect();
                return Ok(Manifest { config: config.part("blobs"), layers });
            }
            document = self.json(&chosen(document.manifests)?.part(manifests))?;
        }
        bail!("its index leads to no image")
    }
}

/// Downloads a file with a name such as `blobs/sha256/…`, or the image's top manifest, whose name is `manifests`.
fn downloaded(download: &Download, name: &str, folder: &Path) -> Result<File> {
    let (kind, digest) =
        name.split_once('/').map_or((name, None), |(kind, it)| (kind, Some(it.replace('/', ":"))));
    let path = folder.join("download");
    paths::remove(&path)?;
    let requested = download(kind, digest.as_deref(), &mut File::create(&path)?)?;
    // The top manifest has no descriptor, but the image's name may contain its digest.
    if let Some(wanted) = requested.filter(|_| digest.is_none()) {
        ensure!(
            Hashing::like(&wanted, File::open(&path)?)?.finish()?.0 == wanted,
            "{wanted} arrived damaged"
        );
    }
    Ok(File::open(path)?)
}

/// The entry of an index to follow. Of several variants of one image, it is the first.
fn chosen(mut entries: Vec<Descriptor>) -> Result<Descriptor> {
    entries.retain(Descriptor::is_runnable);
    entries.dedup_by(|later, first| {
        let [one, other] = [&later, &first].map(|it| it.annotation("org.opencontainers.image.ref.name"));
        later.digest == first.digest || (first.platform.is_some() && one == other)
    });
    only(entries)
}

fn only<T>(mut images: Vec<T>) -> Result<T> {
    match images.len() {
        1 => Ok(images.remove(0)),
        0 => bail!("it holds no image for linux/{ARCHITECTURE}"),
        many => bail!("it holds {many} images: save each into an archive of its own"),
    }
}

fn members(path: &Path) -> io::Result<BTreeMap<PathBuf, (u64, u64)>> {
    let (mut members, mut links) = (BTreeMap::new(), Vec::new());
    for entry in tar::Archive::new(File::open(path)?).entries_with_seek()? {
        let entry = entry?;
        let name = paths::normalized(&entry.path()?);
        match entry.link_name()? {
            // Docker stores a repeated layer as a link to its first copy.
            Some(link) if entry.header().entry_type().is_symlink() => {
                links.push((paths::normalized(&name.with_file_name(&*link)), name));
            }
            Some(link) => links.push((paths::normalized(&link), name)),
            None => drop(members.insert(name, (entry.raw_file_position(), entry.size()))),
        }
    }
    for (original, name) in links {
        members.extend(members.get(&original).map(|&place| (name, place)));
    }
    Ok(members)
}

fn decompressed(reader: impl Read + 'static) -> io::Result<Box<dyn Read>> {
    let mut reader = BufReader::new(reader);
    let start = reader.fill_buf()?;
    Ok(if start.starts_with(GZIP) {
        Box::new(flate2::bufread::MultiGzDecoder::new(reader))
    } else if start.starts_with(ZSTD) {
        Box::new(zstd::Decoder::with_buffer(reader)?)
    } else {
        Box::new(reader)
    })
}
