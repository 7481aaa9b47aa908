//! Writes frames in the pcapng format, which Wireshark reads (draft-ietf-opsawg-pcapng).

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

/// The size at which a capture ends.
const BYTES_MAX: usize = 256 << 20;

const SECTION_HEADER: u32 = 0x0a0d_0d0a;
const INTERFACE_DESCRIPTION: u32 = 1;
const ENHANCED_PACKET: u32 = 6;
const BYTE_ORDER_MAGIC: u32 = 0x1a2b_3c4d;
const LINK_TYPE_ETHERNET: u32 = 1;
const OPTION_COMMENT: u16 = 1;

/// A capture file with one Ethernet interface.
pub(super) struct Pcap {
    out: BufWriter<File>,
    bytes: usize,
    /// Frames that were not written, because the file was full or could not be written.
    pub(super) omitted: u64,
}

impl Pcap {
    pub(super) fn create(path: &Path) -> io::Result<Pcap> {
        let mut pcap = Pcap { out: BufWriter::new(File::create(path)?), bytes: 0, omitted: 0 };
        // Version 1.0, and a section of unknown length.
        pcap.block(SECTION_HEADER, &words([BYTE_ORDER_MAGIC, 1, u32::MAX, u32::MAX]))?;
        pcap.block(INTERFACE_DESCRIPTION, &words([LINK_TYPE_ETHERNET, 0]))?;
        Ok(pcap)
    }

    /// Adds a frame at the present time.
    pub(super) fn push(&mut self, frame: &[u8], comment: Option<&str>) {
        let micros = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64;
        let length = frame.len() as u32;
        let mut body = words([0, (micros >> 32) as u32, micros as u32, length, length]);
        extend_padded(&mut body, frame);
        if let Some(comment) = comment {
            body.extend([OPTION_COMMENT, comment.len() as u16].iter().flat_map(|half| half.to_le_bytes()));
            extend_padded(&mut body, comment.as_bytes());
            body.extend(words([0]));
        }
        if self.bytes >= BYTES_MAX || self.block(ENHANCED_PACKET, &body).is_err() {
            // A partly written block may end the file, so treat the file as full.
            self.bytes = BYTES_MAX;
            self.omitted += 1;
        }
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }

    fn block(&mut self, kind: u32, body: &[u8]) -> io::Result<()> {
        let length = body.len() as u32 + 12;
        self.bytes += length as usize;
        self.out.write_all(&[&words([kind, length]), body, &words([length])].concat())
    }
}

fn words<const N: usize>(words: [u32; N]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_le_bytes()).collect()
}

fn extend_padded(body: &mut Vec<u8>, bytes: &[u8]) {
    body.extend(bytes);
    body.resize(body.len().next_multiple_of(4), 0);
}
