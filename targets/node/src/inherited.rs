//! The few environment variables that a node inherits. Any other may hold a secret, which a log or a core dump would
//! store. It could also change a deterministic run: the size of the environment decides when a garbage collector runs.

use std::env;
use std::ffi::OsString;

/// The variable that lists further names, separated by commas.
const FURTHER: &str = "SQUALL_PASS_ENV";

/// The user, the locale, and the places of programs and libraries.
const NAMES: [&str; 22] = [
    "HOME",
    "USER",
    "LOGNAME",
    "LANG",
    "LC_ALL",
    "LC_CTYPE",
    "TZ",
    "PATH",
    "LD_LIBRARY_PATH",
    "PYTHONPATH",
    "PYTHONHOME",
    "PYENV_ROOT",
    "PYENV_VERSION",
    "VIRTUAL_ENV",
    "CONDA_PREFIX",
    "JAVA_HOME",
    "CLASSPATH",
    "NODE_PATH",
    "GEM_HOME",
    "GEM_PATH",
    "RUST_BACKTRACE",
    FURTHER,
];

/// The variables of this process that a node inherits.
pub(crate) fn variables() -> Vec<(OsString, OsString)> {
    let further = env::var(FURTHER).unwrap_or_default();
    let names = Vec::from_iter(further.split(',').map(str::trim).chain(NAMES));
    env::vars_os().filter(|(name, _)| names.iter().any(|inherited| name == inherited)).collect()
}
