//! Downloads the parts of an image from a registry (OCI distribution specification).

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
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

use crate::systems::stream::{Stream, connect};
use crate::systems::tls::Tls;

const MANIFEST_TYPES: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json";

/// The timeout for a response, and for each chunk of its body.
const SILENCE_MAX: Duration = Duration::from_secs(60);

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

/// A download function for the image, if its name begins with the host of a registry.
pub(super) fn download_of(name: &str) -> Option<Download> {
    let reference = Reference::parse(name)?;
    Some(Box::new(move |kind, digest, file| {
        let version = digest.unwrap_or(&reference.version);
        // Dropping the runtime ends its threads, so the caller is single-threaded again and can enter namespaces.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(reference.download(kind, version, file))?;
        Ok(version.contains(':').then(|| version.to_owned()))
    }))
}

impl Reference {
    fn parse(name: &str) -> Option<Reference> {
        let (host, rest) =
            name.split_once('/').filter(|(host, _)| host.contains(['.', ':']) || *host == "localhost")?;
        let (rest, digest) = rest.split_once('@').map_or((rest, None), |(rest, digest)| (rest, Some(digest)));
        let (repository, tag) = rest.split_once(':').unwrap_or((rest, "latest"));
        Some(Reference {
            host: host.into(),
            repository: repository.into(),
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
        ensure!(
            response.status().is_success(),
            "{} answers {} for the tag or digest {version}",
            self.host,
            response.status()
        );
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
        Some(format!("Basic {}", config["auths"][&self.host]["auth"].as_str()?))
    }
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
    let stream = connect((host_of(url), url.port_or_known_default().context("it has no port")?)).await?;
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
    fn only_a_name_with_a_host_is_pulled() {
        let parts = |name| Reference::parse(name).map(|it| [it.host, it.repository, it.version].join(" "));
        assert_eq!(parts("localhost:5/a/b").unwrap(), "localhost:5 a/b latest");
        assert_eq!(parts("r.example/a:1.2").unwrap(), "r.example a 1.2");
        assert_eq!(parts("r.example/a:1@sha256:ab").unwrap(), "r.example a sha256:ab");
        assert_eq!(["postgres:17", "team/db:1.2"].map(parts), [None, None]);
    }
}
