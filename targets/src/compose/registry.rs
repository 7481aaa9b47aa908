//! Downloads the parts of an image from a registry (OCI distribution specification).

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use hyper::client::conn::http1::handshake;
use hyper::header::{ACCEPT, AUTHORIZATION, HOST, LOCATION, WWW_AUTHENTICATE};
use hyper_util::rt::TokioIo;
use reqwest::{Body, Response, StatusCode, Url};
use serde_json::Value;
use squall_node::containers::Download;
use tokio::time::timeout;

use crate::clients::stream::{Stream, connect};
use crate::clients::tls::Tls;

const MANIFEST_TYPES: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json";

/// The timeout for a response, and for each chunk of its body.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The timeout for a connection, after which the machine is taken to be offline.
const CONNECT_MAX: Duration = Duration::from_secs(10);

/// The host that serves the images of Docker Hub.
const HUB: &str = "registry-1.docker.io";

/// The other names of Docker Hub, in the names of images and in stored logins.
const HUB_NAMES: [&str; 3] = ["docker.io", "index.docker.io", "registry.hub.docker.com"];

/// The variable that names a registry to use instead of Docker Hub.
const MIRROR: &str = "SQUALL_DOCKER_MIRROR";

const REDIRECTS_MAX: usize = 5;

/// An image in a registry.
#[derive(Debug, PartialEq)]
struct Reference {
    /// The registry's host, with its port if one is given.
    host: String,
    repository: String,
    /// A tag or a digest.
    version: String,
}

/// A download function for the image, unless no registry could have its name.
pub(super) fn download_of(name: &str) -> Option<Download> {
    let reference = Reference::parse(name, &std::env::var(MIRROR).unwrap_or_default())?;
    Some(Box::new(move |kind, digest, file| {
        let version = digest.unwrap_or(&reference.version);
        // Dropping the runtime ends its threads, so the caller is single-threaded again and can enter namespaces.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(reference.download(kind, version, file))?;
        Ok(version.contains(':').then(|| version.to_owned()))
    }))
}

impl Reference {
    /// A name without a host is that of an image on Docker Hub, for which `mirror` stands unless it is empty.
    fn parse(name: &str, mirror: &str) -> Option<Reference> {
        let is_host = |(host, _): &(&str, &str)| host.contains(['.', ':']) || *host == "localhost";
        let (host, rest) = name.split_once('/').filter(is_host).unwrap_or((HUB, name));
        let (rest, digest) = rest.split_once('@').map_or((rest, None), |(rest, digest)| (rest, Some(digest)));
        let (repository, tag) = rest.split_once(':').unwrap_or((rest, "latest"));
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-/".contains(c);
        let is_hub = registry_of(host) == HUB;
        let library = if is_hub && !repository.contains('/') { "library/" } else { "" };
        (!repository.is_empty() && repository.chars().all(is_allowed)).then(|| Reference {
            host: registry_of(if is_hub && !mirror.is_empty() { mirror } else { host }).into(),
            repository: format!("{library}{repository}"),
            version: digest.unwrap_or(tag).into(),
        })
    }

    async fn download(&self, kind: &str, version: &str, file: &mut File) -> Result<()> {
        let mut url: Url =
            format!("https://{}/v2/{}/{kind}/{version}", self.host, self.repository).parse()?;
        // As with Docker, a registry on this machine needs no TLS.
        if is_loopback(&url) {
            url = url.as_str().replacen("https", "http", 1).parse()?;
        }
        let mut response = get(url.clone(), None).await?;
        if response.status() == StatusCode::UNAUTHORIZED {
            let challenge = response.headers().get(WWW_AUTHENTICATE).and_then(|it| it.to_str().ok());
            response = get(url, self.authorization(challenge.unwrap_or_default()).await?).await?;
        }
        let status = response.status();
        let why = match status {
            StatusCode::UNAUTHORIZED => ": the image does not exist, or it needs `docker login`",
            StatusCode::TOO_MANY_REQUESTS => ": `docker login` may raise the limit on pulls",
            _ => "",
        };
        ensure!(status.is_success(), "{} answers {status} for the tag or digest {version}{why}", self.host);
        while let Some(bytes) =
            timeout(SILENCE_MAX, response.chunk()).await.context("the download stalled")??
        {
            file.write_all(&bytes)?;
        }
        Ok(())
    }

    /// The `Authorization` header for a challenge: the stored login, or a bearer token obtained with it or anonymously.
    async fn authorization(&self, challenge: &str) -> Result<Option<String>> {
        let login = self.stored_login();
        let Some(parameters) = challenge.strip_prefix("Bearer ") else { return Ok(login) };
        // Quoted values may hold commas.
        let parts = Vec::from_iter(parameters.split('"'));
        let parameters = parts.chunks_exact(2).map(|pair| (pair[0].trim_matches([',', ' ', '=']), pair[1]));
        let mut parameters = BTreeMap::from_iter(parameters);
        let realm = parameters.remove("realm").context("the registry names no token server")?;
        let url = Url::parse_with_params(realm, parameters)?;
        ensure!(url.scheme() == "https" || is_loopback(&url), "the token server {realm} does not use TLS");
        let response = get(url, login).await?;
        ensure!(response.status().is_success(), "{realm} answers {}", response.status());
        let answer: Value = timeout(SILENCE_MAX, response.json()).await??;
        Ok(answer["token"]
            .as_str()
            .or(answer["access_token"].as_str())
            .map(|token| format!("Bearer {token}")))
    }

    /// The login that `docker login` has stored without a credential helper.
    fn stored_login(&self) -> Option<String> {
        let folder = std::env::var_os("DOCKER_CONFIG").map(PathBuf::from);
        let folder = folder.or_else(|| Some(std::env::home_dir()?.join(".docker")))?;
        let config: Value = serde_json::from_slice(&fs::read(folder.join("config.json")).ok()?).ok()?;
        self.login_in(&config)
    }

    fn login_in(&self, config: &Value) -> Option<String> {
        let own = config["auths"].as_object()?.iter().filter(|(key, _)| registry_of(key) == self.host);
        own.filter_map(|(_, login)| login["auth"].as_str()).map(|login| format!("Basic {login}")).next()
    }
}

/// The host of a registry that is given as a host or as a URL, such as `https://index.docker.io/v1/`.
fn registry_of(address: &str) -> &str {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let host = rest.split('/').next().unwrap_or(rest);
    if HUB_NAMES.contains(&host) { HUB } else { host }
}

fn host_of(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}

fn is_loopback(url: &Url) -> bool {
    host_of(url) == "localhost" || host_of(url).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Follows redirects. The authorization goes to the first server only.
async fn get(mut url: Url, mut authorization: Option<String>) -> Result<Response> {
    for _ in 0..=REDIRECTS_MAX {
        let sent = timeout(SILENCE_MAX, send(&url, authorization.as_deref())).await.context("no answer");
        let response = sent.and_then(|sent| sent).with_context(|| url.authority().to_owned())?;
        let location = response.headers().get(LOCATION).filter(|_| response.status().is_redirection());
        let Some(location) = location else { return Ok(response) };
        let next = url.join(location.to_str()?)?;
        authorization = authorization.filter(|_| next.origin() == url.origin());
        url = next;
    }
    bail!("{} redirects too often", url.authority())
}

async fn send(url: &Url, authorization: Option<&str>) -> Result<Response> {
    let address = (host_of(url), url.port_or_known_default().context("it has no port")?);
    let stream = timeout(CONNECT_MAX, connect(address)).await.unwrap_or(Err(ErrorKind::TimedOut.into()));
    let stream = stream.context("it cannot be reached")?;
    let stream = match url.scheme() {
        "https" => Tls::new(None, None)?.encrypt(stream, host_of(url)).await?,
        _ => Stream::Plain(stream),
    };
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let path = url.query().map_or_else(|| url.path().to_owned(), |query| format!("{}?{query}", url.path()));
    let mut request = hyper::Request::get(path).header(HOST, url.authority()).header(ACCEPT, MANIFEST_TYPES);
    if let Some(authorization) = authorization {
        request = request.header(AUTHORIZATION, authorization);
    }
    Ok(sender.send_request(request.body(Body::default())?).await?.map(Body::wrap).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_without_a_host_is_on_docker_hub_or_its_mirror() {
        for (name, mirror, parts) in [
            ("localhost:5/a/b", "", "localhost:5 a/b latest"),
            ("r.example/a:1.2", "m.example", "r.example a 1.2"),
            ("r.example/a:1@sha256:ab", "", "r.example a sha256:ab"),
            ("postgres:17", "", "registry-1.docker.io library/postgres 17"),
            ("team/db", "", "registry-1.docker.io team/db latest"),
            ("docker.io/nats:2.10", "", "registry-1.docker.io library/nats 2.10"),
            ("index.docker.io/x/y", "https://m.example:5/", "m.example:5 x/y latest"),
        ] {
            let found = Reference::parse(name, mirror).unwrap();
            assert_eq!([found.host, found.repository, found.version].join(" "), parts);
        }
        assert_eq!(["Upper", "a b", ":1"].map(|name| Reference::parse(name, "")), [None, None, None]);
    }

    #[test]
    fn a_login_goes_only_to_its_own_registry() {
        let config = serde_json::json!({"auths": {"https://index.docker.io/v1/": {"auth": "hub"}}});
        let login = |name, mirror| Reference::parse(name, mirror).unwrap().login_in(&config);
        assert_eq!(login("postgres", "").unwrap(), "Basic hub");
        assert_eq!([login("postgres", "m.example"), login("r.example/a", "")], [None, None]);
    }
}
