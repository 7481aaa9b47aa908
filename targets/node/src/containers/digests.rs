//! Computes the digests by which images name their parts, such as `sha256:…`.

use std::io::{self, Read};

use anyhow::{Result, bail};
use ring::digest::{Context, SHA256, SHA512};
use squall_history::text::hex;

/// A reader that hashes and counts the bytes that pass through it.
pub(super) struct Hashing<R> {
    reader: R,
    algorithm: &'static str,
    hash: Context,
    size: u64,
}

impl<R: Read> Hashing<R> {
    /// Hashes with the algorithm of `digest`.
    pub(super) fn like(digest: &str, reader: R) -> Result<Hashing<R>> {
        let (algorithm, hash) = match digest.split(':').next() {
            Some("sha256") => ("sha256", &SHA256),
            Some("sha512") => ("sha512", &SHA512),
            _ => bail!("the digest {digest:?} is neither sha256 nor sha512"),
        };
        Ok(Hashing { reader, algorithm, hash: Context::new(hash), size: 0 })
    }

    /// Reads to the end, and returns the digest and the size of everything that was read.
    pub(super) fn finish(mut self) -> io::Result<(String, u64)> {
        io::copy(&mut self, &mut io::sink())?;
        Ok((format!("{}:{}", self.algorithm, hex(self.hash.finish())), self.size))
    }
}

impl<R: Read> Read for Hashing<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.reader.read(buffer)?;
        self.hash.update(&buffer[..length]);
        self.size += length as u64;
        Ok(length)
    }
}
