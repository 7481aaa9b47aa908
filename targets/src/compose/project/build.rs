//! Translates the `build` of each service into a call of the container engine.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Map, Value};
use squall_node::containers::{ARCHITECTURE, Build};

use super::values::{entries, items, text, texts};
use super::{Project, limits};
use crate::interface::TargetOptions;

/// The keys of `build` whose values, or each of whose items, follow a flag.
const FLAGS: [(&str, &str); 7] = [
    ("cache_from", "--cache-from"),
    ("extra_hosts", "--add-host"),
    ("network", "--network"),
    ("shm_size", "--shm-size"),
    ("ssh", "--ssh"),
    ("tags", "--tag"),
    ("target", "--target"),
];

/// A service that has a `build`.
#[derive(Clone, Copy)]
struct Built<'a> {
    name: &'a str,
    image: &'a str,
    keys: &'a Map<String, Value>,
}

impl Project {
    /// One build for each image with the name of its service, after the builds that it needs.
    pub(in super::super) fn builds(&self) -> Result<Vec<(&str, Build)>> {
        let all = Vec::from_iter(self.services.iter().filter_map(|(name, keys)| {
            Some(Built { name, image: keys.get("build").and(keys.get("image"))?.as_str()?, keys })
        }));
        let mut waiting = Vec::from_iter(all.iter().map(|service| (*service, service.bases(&all))));
        let mut builds = Vec::new();
        while !waiting.is_empty() {
            let images = BTreeSet::from_iter(waiting.iter().map(|(service, _)| service.image));
            // In a cycle, the engine reports the image that is missing.
            let next = waiting.iter().position(|(_, bases)| bases.is_disjoint(&images)).unwrap_or(0);
            let service = waiting[next].0;
            let mut build =
                self.build_of(service, &all).with_context(|| format!("service {}", service.name))?;
            let mut sharing = all.iter().filter(|other| other.image == service.image);
            build.is_forced =
                sharing.any(|it| it.keys.get("pull_policy").is_some_and(|policy| policy == "build"));
            build.bases = waiting[next].1.iter().map(|&image| image.to_owned()).collect();
            waiting.retain(|(other, _)| other.image != service.image);
            builds.push((service.name, build));
        }
        Ok(builds)
    }

    fn build_of(&self, service: Built<'_>, all: &[Built<'_>]) -> Result<Build> {
        let keys = &service.keys["build"];
        let mut build = Build { image: service.image.to_owned(), ..Build::default() };
        let mut add = |flag: &str, value: String| build.arguments.extend([flag.to_owned(), value]);
        build.input = keys["dockerfile_inline"].as_str().map(str::to_owned);
        add("--file", service.dockerfile().unwrap_or("-".to_owned()));
        for (key, flag) in FLAGS {
            let values = items(&keys[key]).iter().filter_map(text).chain(pairs(&keys[key]));
            for value in values.filter(|value| !value.is_empty()) {
                add(flag, if key == "extra_hosts" { value.replacen('=', ":", 1) } else { value });
            }
        }
        pairs(&keys["labels"]).for_each(|label| add("--label", label));
        for (name, value) in entries(&keys["args"]).filter_map(|(name, value)| Some((name, value.as_str()?)))
        {
            if TargetOptions::is_secret_variable(name, value) {
                build.env.insert(name.clone(), value.to_owned());
                add("--build-arg", name.clone());
            } else {
                add("--build-arg", format!("{name}={value}"));
            }
        }
        for (name, context) in entries(&keys["additional_contexts"]) {
            let mut context = text(context).unwrap_or_default();
            if let Some(other) = context.strip_prefix("service:") {
                let found = all.iter().find(|it| it.name == other);
                let missing = || {
                    format!("the build context {name} needs {other} to be an enabled service with a `build`")
                };
                context = format!("docker-image://{}", found.with_context(missing)?.image);
            }
            add("--build-context", format!("{name}={context}"));
        }
        for (at, secret) in items(&keys["secrets"]).iter().enumerate() {
            let name = secret["source"].as_str().unwrap_or_default();
            let (id, source) = (secret["target"].as_str().unwrap_or(name), &self.top["secrets"][name]);
            if let Some(file) = source["file"].as_str() {
                add("--secret", format!("id={id},src={file}"));
            } else {
                let content =
                    text(&source["content"]).with_context(|| format!("the secret {name} has no `file`"))?;
                build.env.insert(format!("BUILD_SECRET_{at}"), content);
                add("--secret", format!("id={id},env=BUILD_SECRET_{at}"));
            }
        }
        // Nodes run only this machine's platform, so the others are not built.
        let is_own = |platform: &str| platform.split('/').nth(1).is_none_or(|it| it == ARCHITECTURE);
        let platforms = Vec::from_iter(texts(&keys["platforms"]));
        ensure!(
            platforms.is_empty() || platforms.into_iter().any(is_own),
            "build.platforms lacks linux/{ARCHITECTURE}, the platform of this machine"
        );
        let switches =
            [("no_cache", "--no-cache"), ("pull", "--pull")].into_iter().filter(|(key, _)| keys[key] == true);
        build.arguments.extend(switches.map(|(_, flag)| flag.to_owned()).chain(text(&keys["context"])));
        let others = entries(&keys["additional_contexts"]).filter_map(|(_, context)| text(context));
        let sources = text(&keys["context"]).into_iter().chain(service.dockerfile()).chain(others);
        build.sources = sources.filter(|path| path.starts_with('/')).map(Into::into).collect();
        Ok(build)
    }
}

impl<'a> Built<'a> {
    /// The path of the Dockerfile, unless it is inline. In a remote context, the path stays relative.
    fn dockerfile(&self) -> Option<String> {
        let build = &self.keys["build"];
        let context = build["context"].as_str().filter(|context| context.starts_with('/'));
        Some(Path::new(context.unwrap_or_default()).join(build["dockerfile"].as_str()?).display().to_string())
    }

    /// The images of other services that this build names in its Dockerfile, its arguments or its contexts.
    fn bases(&self, all: &[Built<'a>]) -> BTreeSet<&'a str> {
        let build = &self.keys["build"];
        let file = self.dockerfile().and_then(|path| limits::read(path.as_ref()).ok());
        let values = ["args", "additional_contexts"].into_iter().flat_map(|key| pairs(&build[key]));
        let texts = Vec::from_iter(file.into_iter().chain(text(&build["dockerfile_inline"])).chain(values));
        let untagged =
            |image: &str| image.trim_start_matches("docker-image://").trim_end_matches(":latest").to_owned();
        let words = texts.iter().flat_map(|text| text.split(|c: char| c.is_whitespace() || "=,".contains(c)));
        let words = BTreeSet::from_iter(words.map(untagged));
        let is_named = |other: &&Built<'_>| {
            words.contains(&untagged(other.image)) || words.contains(&format!("service:{}", other.name))
        };
        all.iter().filter(is_named).map(|other| other.image).filter(|image| *image != self.image).collect()
    }
}

/// The entries of a mapping, each as `NAME=VALUE`, or as `NAME` if it has no value.
fn pairs(mapping: &Value) -> impl Iterator<Item = String> {
    entries(mapping).map(|(name, value)| text(value).map_or(name.clone(), |value| format!("{name}={value}")))
}
