//! Parses the one-line forms of volumes, ports, devices, hosts and sizes.

use std::ops::RangeInclusive;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};

const PROPAGATIONS: [&str; 6] = ["private", "rprivate", "rshared", "rslave", "shared", "slave"];

/// Parses `[SOURCE:]TARGET[:FLAGS]`.
pub(super) fn volume(text: &str) -> Result<Value> {
    let parts = Vec::from_iter(text.split(':'));
    ensure!(parts.len() <= 3 && !parts.contains(&""), "write `{text}` as [SOURCE:]TARGET[:ro]");
    let [source, target, flags @ ..] = parts.as_slice() else {
        return Ok(json!({"type": "volume", "target": text, "volume": {}}));
    };
    let kind = if source.starts_with(['.', '/', '~']) { "bind" } else { "volume" };
    let mut volume = json!({"type": kind, "source": source, "target": target, kind: {}});
    for flag in flags.iter().flat_map(|flags| flags.split(',')) {
        match flag {
            "ro" => volume["read_only"] = true.into(),
            "nocopy" => volume["volume"]["nocopy"] = true.into(),
            "z" | "Z" => volume["bind"]["selinux"] = flag.into(),
            _ if PROPAGATIONS.contains(&flag) => volume["bind"]["propagation"] = flag.into(),
            _ => {}
        }
    }
    Ok(volume)
}

/// Parses `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`, and returns one entry for each port of a range.
pub(super) fn ports(text: &str) -> Result<Vec<Value>> {
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let mut parts = ports.rsplitn(3, ':');
    let [targets, published, address] = [(); 3].map(|()| parts.next().filter(|part| !part.is_empty()));
    let wrong = || format!("write `{text}` as [[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]");
    let targets = targets.and_then(range).with_context(wrong)?;
    let first_published =
        published.map(|it| range(it).with_context(wrong)).transpose()?.map(|it| *it.start());
    let port = |(offset, target): (usize, u16)| {
        let mut port = json!({"target": target, "protocol": protocol.to_lowercase()});
        if let Some((text, first)) = published.zip(first_published) {
            let own =
                if targets.len() == 1 { text.to_owned() } else { (usize::from(first) + offset).to_string() };
            port["published"] = own.into();
        }
        if let Some(address) = address {
            port["host_ip"] = address.trim_matches(['[', ']']).into();
        }
        port
    };
    Ok(targets.clone().enumerate().map(port).collect())
}

fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|range| !range.is_empty())
}

/// Parses `SOURCE[:TARGET[:PERMISSIONS]]`.
pub(super) fn device(text: &str) -> Result<Value> {
    let (source, target, permissions) = match *Vec::from_iter(text.split(':')).as_slice() {
        [source] => (source, source, "rwm"),
        [source, target] => (source, target, "rwm"),
        [source, target, permissions] => (source, target, permissions),
        _ => bail!("write `{text}` as SOURCE[:TARGET[:PERMISSIONS]]"),
    };
    Ok(json!({"source": source, "target": target, "permissions": permissions}))
}

/// Converts `HOST:ADDRESS` or `HOST=ADDRESS[,ADDRESS]` to entries of the form `HOST=ADDRESS`.
pub(super) fn hosts(text: &str) -> Result<Vec<Value>> {
    let parts = text.split_once('=').or_else(|| text.split_once(':'));
    let (host, addresses) = parts.with_context(|| format!("write `{text}` as HOST=ADDRESS"))?;
    Ok(addresses.split(',').map(|it| format!("{host}={}", it.trim_matches(['[', ']'])).into()).collect())
}

/// Parses a size such as `64m` or `1.5GB`. All units are powers of 1024.
pub(super) fn bytes(text: &str) -> Result<i64> {
    let lower = text.to_lowercase();
    let (number, unit) = lower.split_at(lower.find(|c: char| c.is_ascii_alphabetic()).unwrap_or(lower.len()));
    let unit = unit.strip_suffix("ib").or(unit.strip_suffix('b')).unwrap_or(unit);
    let power = ["", "k", "m", "g", "t", "p"].into_iter().zip(0..).find(|(name, _)| *name == unit);
    let parts = number.trim_end().parse::<f64>().ok().zip(power);
    let (number, (_, power)) = parts.with_context(|| format!("`{text}` is not a size such as 64m"))?;
    Ok((number * 1024_f64.powi(power)) as i64)
}
