//! Reads and changes single files in the data directory of a node.

use anyhow::Result;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::NodeHandle;
use crate::agent::Request;
use crate::agent::protocol::{FileRequest, PART_BYTES};

impl NodeHandle {
    /// Returns the content of a file, and deletes the file.
    pub async fn take_file(&self, name: &str) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        loop {
            let part: String = self.file(name, FileRequest::Take { offset: bytes.len() as u64 }).await?;
            if part.is_empty() {
                return Ok(bytes);
            }
            STANDARD.decode_vec(part, &mut bytes)?;
        }
    }

    /// Writes a file on the node, in parts that fit a request.
    pub async fn put_file(&self, name: &str, bytes: &[u8]) -> Result<()> {
        for offset in (0..bytes.len().max(1)).step_by(PART_BYTES) {
            let part = STANDARD.encode(&bytes[offset..bytes.len().min(offset + PART_BYTES)]);
            self.file::<()>(name, FileRequest::Put { offset: offset as u64, part }).await?;
        }
        Ok(())
    }

    /// Changes the lines in which `new` differs from `old`, if the file exists. Changes that the system has made to
    /// other lines are kept.
    pub async fn edit_file(&self, name: &str, old: String, new: String) -> Result<()> {
        self.file(name, FileRequest::Edit { old, new }).await
    }

    async fn file<T: serde::de::DeserializeOwned>(&self, name: &str, request: FileRequest) -> Result<T> {
        self.observed("file", Request::File { name: name.to_owned(), request }).await
    }
}
