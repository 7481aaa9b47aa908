//! The debug log for maintainers: the decisions of runs and hunts, and the requests to agents. It is off by default.

use std::fs::File;
use std::io::{self, Write};
use std::sync::Mutex;

use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;

use crate::exit::BadArgument;
use crate::secrets;

/// The variable that names the file. The runs of a hunt or a suite inherit it, and append to the same file.
const VARIABLE: &str = "SQUALL_DEBUG_LOG";

/// Starts the log if the user has asked for it.
pub(crate) fn start() -> Result<(), BadArgument> {
    let Some(path) = std::env::var_os(VARIABLE).filter(|path| !path.is_empty()) else { return Ok(()) };
    let file = File::options().create(true).append(true).open(&path);
    let file = file.map_err(|error| BadArgument(format!("{VARIABLE}={}: {error}", path.display())))?;
    let lines = tracing_subscriber::fmt().with_max_level(Level::DEBUG).with_writer(Mutex::new(Lines(file)));
    // The events of dependencies may quote whole requests.
    let own = Targets::new().with_target("squall", Level::DEBUG);
    // A program that embeds squall may have a subscriber of its own, which then gets the events.
    let _ = tracing::subscriber::set_global_default(lines.finish().with(own));
    Ok(())
}

/// Writes each event as one line, with its secrets hidden.
struct Lines(File);

impl Write for Lines {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let line = secrets::hidden(String::from_utf8_lossy(event).into_owned());
        self.0.write_all(line.as_bytes()).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
