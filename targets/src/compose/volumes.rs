//! The volumes of containers: those of a target file, and those of a compose stack, which its services may share.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use squall_node::containers::{Image, Ownership, SHARED, Storage, Volume, fill, make_folders};

use crate::cluster::Unavailable;
use crate::cluster::local::LocalCluster;
use crate::spec::service::{Condition, Mount, Service, Source};

/// Parses volumes of the form `[SOURCE:]TARGET[:ro]`. A later volume replaces an earlier one with the same target.
pub(super) fn parse(texts: impl Iterator<Item = String>, folder: &Path) -> Result<Vec<Volume>> {
    let mut volumes = BTreeMap::new();
    for text in texts {
        let (source, target, mode) = match Vec::from_iter(text.split(':')).as_slice() {
            [target] => ("", *target, ""),
            [source, target] => (*source, *target, ""),
            [source, target, mode] => (*source, *target, *mode),
            _ => bail!("volume {text}: write it as [SOURCE:]TARGET[:ro]"),
        };
        let is_below_root = target.starts_with('/') && Path::new(target).file_name().is_some();
        ensure!(is_below_root, "volume {text}: its place in the image must be a path such as /data");
        let source = match source.strip_prefix("~/") {
            Some(rest) => Some(std::env::home_dir().unwrap_or_default().join(rest)),
            None => source.starts_with(['.', '/']).then(|| folder.join(source)),
        };
        let source = source.map(|source| visible(&source)).transpose()?;
        let storage = if mode.split(',').any(|flag| flag == "ro") { Storage::Private } else { Storage::Data };
        if let Some(missing) =
            source.as_ref().filter(|source| storage == Storage::Private && !source.exists())
        {
            bail!("volume {text}: {} does not exist", missing.display());
        }
        volumes.insert(
            PathBuf::from(target),
            Volume { target: target.into(), source, storage, is_read_only: false },
        );
    }
    Ok(volumes.into_values().collect())
}

/// Rejects a path that nodes cannot see because they have a private `/tmp` and `/run`.
fn visible(path: &Path) -> Result<PathBuf> {
    let Ok(path) = path.canonicalize() else { return Ok(path.to_owned()) };
    let is_kept =
        std::env::current_dir().is_ok_and(|here| here != Path::new("/tmp") && path.starts_with(here));
    if path.starts_with("/run") || (path.starts_with("/tmp") && !is_kept) {
        let remedy = "start squall in the folder that holds it, or move it out of /tmp and /run";
        bail!(Unavailable::new(format!("nodes cannot see {}", path.display()), remedy));
    }
    Ok(path)
}

/// A replica of a service.
pub(super) struct User<'a> {
    pub(super) service: &'a Service,
    pub(super) image: Arc<Image>,
}

/// A mount of a user.
struct Use {
    /// The index of the user.
    user: usize,
    mount: Mount,
    /// Names what is mounted. Mounts overlap if the key of one begins with that of the other.
    key: PathBuf,
}

/// The mounts of the user with this index: those of its image, of `volumes_from`, and its own.
fn uses_of(users: &[User<'_>], user: usize) -> Vec<Use> {
    let User { service, image } = &users[user];
    let with_key = |mount: Mount| {
        let own = || Path::new(&user.to_string()).join(mount.target.to_string_lossy().replace('/', "+"));
        let key = match &mount.source {
            Source::Named { path, .. } => Path::new("volume").join(path),
            Source::Bind(path) => path.canonicalize().unwrap_or(path.clone()),
            Source::Anonymous | Source::Tmpfs { .. } | Source::Text { .. } => own(),
        };
        Use { user, mount, key }
    };
    let of_image = image.config.volumes.iter().flat_map(BTreeMap::keys);
    let of_image =
        of_image.map(|it| Mount { target: it.into(), source: Source::Anonymous, is_read_only: false });
    let mut all = Vec::from_iter(of_image.map(with_key));
    // `depends_on` lists these services, and has no cycle.
    for (name, is_read_only) in &service.volumes_from {
        let lender = users.iter().position(|other| other.service.name == *name);
        for mut lent in lender.into_iter().flat_map(|lender| uses_of(users, lender)) {
            lent.mount.is_read_only |= is_read_only;
            let is_volume = !matches!(lent.mount.source, Source::Tmpfs { .. } | Source::Text { .. });
            all.extend(is_volume.then_some(Use { user, ..lent }));
        }
    }
    all.extend(service.mounts.iter().cloned().map(with_key));
    BTreeMap::from_iter(all.into_iter().map(|it| (it.mount.target.clone(), it))).into_values().collect()
}

/// Decides where the volumes of each user are stored, and creates their first content in the cell.
///
/// The volume of one user is in its node's data directory. So is a volume that jobs prepare for one user, which gets a
/// copy when they have finished. Any other volume of several users stays in the cell.
pub(super) fn create(users: &[User<'_>], cluster: &LocalCluster) -> Result<Vec<Vec<Volume>>> {
    let mut uses = Vec::from_iter((0..users.len()).flat_map(|user| uses_of(users, user)));
    uses.sort_by(|one, other| one.key.cmp(&other.key));
    let (mut volumes, mut rest) = (vec![Vec::new(); users.len()], &uses[..]);
    while let Some(outermost) = rest.first() {
        let place = Path::new(SHARED).join(rest.len().to_string());
        let (group, later) = rest.split_at(rest.partition_point(|it| it.key.starts_with(&outermost.key)));
        rest = later;
        let target = outermost.mount.target.display();
        let context = || format!("making the volume {target} of {}", users[outermost.user].service.name);
        let is_staged = stage(group, users, &place, cluster).with_context(context)?;
        for Use { user, mount, key } in group {
            let inside = key.strip_prefix(&outermost.key)?;
            let source = place.components().chain(inside.components()).collect::<PathBuf>();
            if is_staged && !source.exists() {
                make_folders(&source).with_context(context)?;
            }
            let is_done = |other: &&Use| awaits(users, users[*user].service, &users[other.user].service.name);
            let storage = match mount.source {
                Source::Tmpfs { mode } => Storage::Temporary { mode },
                _ if is_staged && (mount.is_read_only || users[*user].service.must_finish) => Storage::Shared,
                _ if group.iter().filter(is_done).count() + 1 == group.len() => Storage::Data,
                _ => Storage::Shared,
            };
            let (target, is_read_only) = (mount.target.clone(), mount.is_read_only);
            volumes[*user].push(Volume {
                target,
                source: is_staged.then_some(source),
                storage,
                is_read_only,
            });
        }
    }
    Ok(volumes)
}

/// Creates the first content of overlapping mounts at `place`, unless a node can take it from its image. Returns
/// whether it did.
fn stage(group: &[Use], users: &[User<'_>], place: &Path, cluster: &LocalCluster) -> Result<bool> {
    let is_filled = |it: &&Use| !matches!(it.mount.source, Source::Named { is_filled: false, .. });
    match (&group[0].mount.source, group) {
        (Source::Bind(path), _) => cluster.copy_in(path, place)?,
        (Source::Text { text, mode }, _) => {
            fs::write(place, text)?;
            fs::set_permissions(place, Permissions::from_mode(*mode))?;
        }
        (_, [only]) if is_filled(&only) => return Ok(false),
        _ => {
            let whole = group.iter().filter(|it| it.key == group[0].key).filter(is_filled);
            let folders = whole.filter_map(|it| users[it.user].image.path(&it.mount.target).ok());
            // Even an empty folder gives the volume its owner.
            let is_empty = |folder: &PathBuf| fs::read_dir(folder).is_ok_and(|mut all| all.next().is_none());
            match folders.filter(|folder| folder.is_dir()).min_by_key(is_empty) {
                Some(folder) => fill(place, &folder, Ownership::Kept, None)?,
                None => make_folders(place)?,
            }
        }
    }
    Ok(true)
}

/// Whether a service starts only after the job of this name has finished.
fn awaits(users: &[User<'_>], service: &Service, job: &str) -> bool {
    let (mut before, mut next) = (vec![service], 0);
    while let Some(service) = before.get(next).copied() {
        for dependency in &service.depends_on {
            if dependency.service == job && dependency.condition == Condition::Completed {
                return true;
            }
            let other = users.iter().map(|it| it.service).find(|it| it.name == dependency.service);
            before.extend(other.filter(|other| before.iter().all(|seen| seen.name != other.name)));
        }
        next += 1;
    }
    false
}
