//! The volumes of containers: those of a target file, and those of a compose stack, which its services may share.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use squall_node::containers::{Image, Ownership, Storage, Volume, fill, make_folders};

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
    /// The name of its node, if that can lose its power.
    pub(super) mortal_node: Option<&'a str>,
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
    let User { service, image, .. } = &users[user];
    let with_key = |mount: Mount| {
        let own = || Path::new(&user.to_string()).join(mount.target.to_string_lossy().replace('/', "+"));
        let key = match &mount.source {
            Source::Named { path, .. } => Path::new("volume").join(path),
            Source::Bind(path) => path.canonicalize().unwrap_or(path.clone()),
            Source::Anonymous | Source::Tmpfs(_) | Source::Text { .. } => own(),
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
            let is_volume = !matches!(lent.mount.source, Source::Tmpfs(_) | Source::Text { .. });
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
pub(super) async fn create(users: &[User<'_>], cluster: &LocalCluster) -> Result<Vec<Vec<Volume>>> {
    let mut uses = Vec::from_iter((0..users.len()).flat_map(|user| uses_of(users, user)));
    uses.sort_by(|one, other| one.key.cmp(&other.key));
    let folder = cluster.volumes_folder()?;
    let (mut volumes, mut rest) = (vec![Vec::new(); users.len()], &uses[..]);
    while let Some(outermost) = rest.first() {
        let usual_place = folder.join(rest.len().to_string());
        let (group, later) = rest.split_at(rest.partition_point(|it| it.key.starts_with(&outermost.key)));
        rest = later;
        let target = outermost.mount.target.display();
        let name = format!("volume {target} of {}", users[outermost.user].service.name);
        let context = || format!("making the {name}");
        let on_own_disk = match machine_of(group, users) {
            Some(nodes) => cluster.add_shared_disk(&name, nodes).await.with_context(context)?,
            None => None,
        };
        let place = on_own_disk.unwrap_or(usual_place);
        let is_staged = stage(group, users, &place, cluster).with_context(context)?;
        for used @ Use { user, mount, key } in group {
            let inside = key.strip_prefix(&outermost.key)?;
            let source = place.components().chain(inside.components()).collect::<PathBuf>();
            if is_staged && !source.exists() {
                make_folders(&source).with_context(context)?;
            }
            let storage = match mount.source {
                Source::Tmpfs(access) => Storage::Temporary(access),
                _ if is_staged && !used.writes_in_run(users) => Storage::Shared,
                _ if used.is_last_of(group, users) => Storage::Data,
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

impl Use {
    /// Whether the mount may be written to once the stack is up.
    fn writes_in_run(&self, users: &[User<'_>]) -> bool {
        !self.mount.is_read_only && !users[self.user].service.must_finish
    }

    /// Whether the other mounts of a group belong to jobs that finish before this one is made.
    fn is_last_of(&self, group: &[Use], users: &[User<'_>]) -> bool {
        let service = users[self.user].service;
        let done = group.iter().filter(|other| awaits(users, service, &users[other.user].service.name));
        done.count() + 1 == group.len()
    }
}

/// The nodes that lose their power together with a shared volume. `None` if it is not shared, if nothing writes to it,
/// or if a service that writes to it would survive.
fn machine_of(group: &[Use], users: &[User<'_>]) -> Option<Vec<String>> {
    let writers = Vec::from_iter(group.iter().filter(|it| it.writes_in_run(users)));
    let can_fail = |it: &&Use| !it.is_last_of(group, users) && users[it.user].mortal_node.is_some();
    if writers.is_empty() || !writers.iter().all(can_fail) {
        return None;
    }
    let nodes = BTreeSet::from_iter(group.iter().filter_map(|it| users[it.user].mortal_node));
    Some(nodes.into_iter().map(str::to_owned).collect())
}

/// Creates the first content of overlapping mounts at `place`, unless a node can take it from its image. Returns
/// whether it did.
fn stage(group: &[Use], users: &[User<'_>], place: &Path, cluster: &LocalCluster) -> Result<bool> {
    let is_filled = |it: &&Use| !matches!(it.mount.source, Source::Named { is_filled: false, .. });
    let access = if let Source::Named { access, .. } = group[0].mount.source { access } else { None };
    match (&group[0].mount.source, group) {
        (Source::Bind(path), _) => cluster.copy_in(path, place)?,
        (Source::Text { text, access }, _) => {
            fs::write(place, text)?;
            access.apply(place)?;
        }
        (_, [only]) if is_filled(&only) && access.is_none() => return Ok(false),
        _ => {
            let whole = group.iter().filter(|it| it.key == group[0].key).filter(is_filled);
            let folders = whole.filter_map(|it| users[it.user].image.path(&it.mount.target).ok());
            // Even an empty folder gives the volume its owner.
            let is_empty = |folder: &PathBuf| fs::read_dir(folder).is_ok_and(|mut all| all.next().is_none());
            match folders.filter(|folder| folder.is_dir()).min_by_key(is_empty) {
                Some(folder) => fill(place, &folder, Ownership::Kept, None)?,
                None => {
                    make_folders(place)?;
                    access.map(|access| access.apply(place)).transpose()?;
                }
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
