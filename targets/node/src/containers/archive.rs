//! Reads the files of a Docker archive or an OCI layout, as a tar file, as a folder or from a registry.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use ring::digest::{Context, SHA256};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use squall_history::text::hex;

use super::{ARCHITECTURE, paths};

const GZIP: &[u8] = &[0x1f, 0x8b];
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];

/// The maximum nesting depth of indexes above a manifest.
const NESTING_MAX: usize = 4;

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

/// The names of an image's files in its archive.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Manifest {
    pub(super) config: String,
    /// The lowest layer is first.
    pub(super) layers: Vec<String>,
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
    platform: Option<Platform>,
}

#[derive(Deserialize)]
struct Platform {
    architecture: String,
}

impl Descriptor {
    fn file(&self, folder: &str) -> String {
        format!("{folder}/{}", self.digest.replace(':', "/"))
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

    /// The decompressed content of a member.
    pub(super) fn reader(&self, name: &str) -> Result<Box<dyn Read>> {
        let missing = || format!("the archive has no {name}");
        Ok(match self {
            Archive::Folder(folder) => {
                decompressed(File::open(paths::resolve(folder, name.as_ref())?).with_context(missing)?)?
            }
            Archive::Tar(path, members) => {
                let &(offset, size) = members.get(&paths::normalized(name.as_ref())).with_context(missing)?;
                let mut file = File::open(path)?;
                file.seek(SeekFrom::Start(offset))?;
                decompressed(file.take(size))?
            }
            Archive::Registry(download, folder) => decompressed(downloaded(download, name, folder)?)?,
        })
    }

    pub(super) fn read(&self, name: &str) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.reader(name)?.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn json<T: DeserializeOwned>(&self, name: &str) -> Result<T> {
        serde_json::from_slice(&self.read(name)?).with_context(|| format!("reading {name}"))
    }

    pub(super) fn manifest(&self) -> Result<Manifest> {
        let (top, manifests) = match self {
            Archive::Registry(..) => ("manifests", "manifests"),
            _ if self.reader("manifest.json").is_ok() => return only(self.json("manifest.json")?),
            _ if self.reader("index.json").is_ok() => ("index.json", "blobs"),
            _ => {
                bail!(
                    "it has neither manifest.json nor index.json: it is truncated, or not from `docker save`"
                )
            }
        };
        let mut document: OciDocument = self.json(top)?;
        for _ in 0..NESTING_MAX {
            if let Some(config) = document.config {
                let layers = document.layers.iter().map(|layer| layer.file("blobs")).collect();
                return Ok(Manifest { config: config.file("blobs"), layers });
            }
            document
                .manifests
                .retain(|it| it.platform.as_ref().is_none_or(|it| it.architecture == ARCHITECTURE));
            document = self.json(&only(document.manifests)?.file(manifests))?;
        }
        bail!("its index leads to no image")
    }
}

/// Downloads a file with a name such as `blobs/sha256/…`, and checks its digest.
fn downloaded(download: &Download, name: &str, folder: &Path) -> Result<File> {
    let (kind, digest) =
        name.split_once('/').map_or((name, None), |(kind, it)| (kind, Some(it.replace('/', ":"))));
    let path = folder.join("download");
    paths::remove(&path)?;
    if let Some(wanted) = download(kind, digest.as_deref(), &mut File::create(&path)?)? {
        let (mut file, mut hash) = (BufReader::new(File::open(&path)?), Context::new(&SHA256));
        while let bytes @ [_, ..] = file.fill_buf()? {
            hash.update(bytes);
            let length = bytes.len();
            file.consume(length);
        }
        ensure!(wanted == format!("sha256:{}", hex(hash.finish())), "{wanted} arrived damaged");
    }
    Ok(File::open(path)?)
}

fn only<T>(mut images: Vec<T>) -> Result<T> {
    match images.len() {
        1 => Ok(images.remove(0)),
        0 => bail!("it holds no image for {ARCHITECTURE}"),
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
