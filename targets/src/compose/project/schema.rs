//! The keys that the Compose specification has.

use anyhow::Result;
use serde_json::Value;
use squall_history::Unknown;

use super::values::visit;

const HOOK: &str = "command environment privileged user working_dir";
const MOUNTED_FILE: &str = "gid mode source target uid";

/// The keys of the mappings at each path in a service. Mappings that cannot affect a test are not listed.
pub(super) const SERVICE: &[(&str, &str)] = &[
    (
        "",
        "annotations attach blkio_config build cap_add cap_drop cgroup cgroup_parent command configs container_name \
         cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpus cpuset \
         credential_spec depends_on deploy develop device_cgroup_rules devices dns dns_opt dns_search domainname \
         entrypoint env_file environment expose extends external_links extra_hosts gpus group_add healthcheck \
         hostname image init ipc isolation label_file labels links logging mac_address mem_limit mem_reservation \
         mem_swappiness memswap_limit models network_mode networks oom_kill_disable oom_score_adj pid pids_limit \
         platform ports post_start pre_start pre_stop privileged profiles provider pull_policy pull_refresh_after \
         read_only restart runtime scale secrets security_opt shm_size stdin_open stop_grace_period stop_signal \
         storage_opt sysctls tmpfs tty ulimits use_api_socket user userns_mode uts volumes volumes_from working_dir",
    ),
    (
        "build",
        "additional_contexts args cache_from cache_to context dockerfile dockerfile_inline entitlements extra_hosts \
         isolation labels network no_cache no_cache_filter platforms privileged provenance pull sbom secrets \
         shm_size ssh tags target ulimits",
    ),
    ("build.secrets.*", MOUNTED_FILE),
    ("configs.*", MOUNTED_FILE),
    ("depends_on.*", "condition required restart"),
    (
        "deploy",
        "endpoint_mode labels mode placement replicas resources restart_policy rollback_config update_config",
    ),
    ("deploy.resources", "limits reservations"),
    ("deploy.resources.limits", "cpus memory pids"),
    ("deploy.resources.reservations", "cpus devices generic_resources memory"),
    ("deploy.restart_policy", "condition delay max_attempts window"),
    ("devices.*", "permissions source target"),
    ("env_file.*", "format path required"),
    ("healthcheck", "disable interval retries start_interval start_period test timeout"),
    (
        "networks.*",
        "aliases driver_opts gw_priority interface_name ipv4_address ipv6_address link_local_ips mac_address priority",
    ),
    ("ports.*", "app_protocol host_ip mode name protocol published target"),
    ("post_start.*", HOOK),
    ("pre_start.*", "command environment image per_replica privileged user working_dir"),
    ("pre_stop.*", HOOK),
    ("secrets.*", MOUNTED_FILE),
    ("ulimits.*", "hard soft"),
    ("volumes.*", "bind consistency image read_only source target tmpfs type volume"),
    ("volumes.*.bind", "create_host_path propagation recursive selinux"),
    ("volumes.*.tmpfs", "mode size"),
    ("volumes.*.volume", "labels nocopy subpath"),
];

/// The same for the rest of a file.
pub(super) const TOP: &[(&str, &str)] = &[
    ("", "configs include models name networks secrets services version volumes"),
    ("configs.*", "content environment external file labels name template_driver"),
    (
        "networks.*",
        "attachable driver driver_opts enable_ipv4 enable_ipv6 external internal ipam labels name",
    ),
    ("networks.*.ipam", "config driver options"),
    ("networks.*.ipam.config.*", "aux_addresses gateway ip_range subnet"),
    // A secret has `content` once its `environment` is resolved.
    ("secrets.*", "content driver driver_opts environment external file labels name template_driver"),
    ("volumes.*", "driver driver_opts external labels name"),
];

/// Refuses unknown keys, but removes those that `ignored` lists by name or by a path such as `deploy.size`.
pub(super) fn check(value: &mut Value, schema: &[(&str, &str)], ignored: &[String]) -> Result<()> {
    for (path, known) in schema {
        let is_known = |key: &str| key.starts_with("x-") || known.split_whitespace().any(|it| it == key);
        let is_ignored = |key: &String| {
            ignored.contains(key) || ignored.contains(&format!("{}.{key}", path.replace(".*", "")))
        };
        visit(value, path, &mut |value| {
            let Value::Object(map) = value else { return Ok(()) };
            map.retain(|key, _| is_known(key) || !is_ignored(key));
            match map.keys().find(|key| !is_known(key)) {
                Some(key) => Err(Unknown::new("key", key, known.split_whitespace()).into()),
                None => Ok(()),
            }
        })?;
    }
    Ok(())
}
