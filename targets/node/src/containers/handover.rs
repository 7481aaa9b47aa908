//! Hands the loaded images to the controller of a deterministic run.
//!
//! That controller is a new process in virtual time. If it asked a container engine, or waited for the lock of the
//! cache, the real duration of that would decide when the run begins.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::Result;
use squall_history::parallel::Locked;

use super::owners::Owners;
use super::{Download, Image};
use crate::isolation::ids;
use crate::supervision;

const VARIABLE: &str = "SQUALL_LOADED_IMAGES";

/// The folder of each image that this process has loaded, by its reference.
static LOADED: Mutex<BTreeMap<String, PathBuf>> = Mutex::new(BTreeMap::new());

impl Image {
    /// Like [`load`](Image::load). In a deterministic run, it takes the image that was loaded before the run.
    pub fn load_for_run(reference: &str, folder: &Path, registry: Option<Download>) -> Result<Image> {
        let handed = std::env::var(VARIABLE).ok().filter(|_| supervision::is_active());
        let handed: Option<BTreeMap<String, PathBuf>> = handed.and_then(|it| serde_json::from_str(&it).ok());
        if let Some(place) = handed.unwrap_or_default().get(reference) {
            return Image::open(place);
        }
        let image = Image::load(reference, folder, registry)?;
        LOADED.locked().insert(reference.to_owned(), image.root.with_file_name(""));
        ids::want_subordinate();
        Ok(image)
    }

    /// In the cell, before the run begins: gives the files of the loaded images their owners.
    pub fn apply_owners() -> Result<()> {
        LOADED.locked().values().try_for_each(|place| Owners::applied(&place.join("root")).map(drop))
    }

    /// The variable that tells the controller of a deterministic run about the images, unless there are none.
    pub fn handover() -> Option<(&'static str, String)> {
        let loaded = LOADED.locked();
        serde_json::to_string(&*loaded).ok().filter(|_| !loaded.is_empty()).map(|text| (VARIABLE, text))
    }
}
