//! TLS that is not decrypted. Only the handshake and the end of the connection can be told from the requests.

use super::Parser;
use crate::call::Call;
use crate::input::{Input, Parsed, valid};
use crate::ledger::Ledger;

const CHANGE_CIPHER_SPEC: usize = 20;
const ALERT: usize = 21;
const HANDSHAKE: usize = 22;
const DATA: usize = 23;

/// The lengths of an encrypted Finished message in TLS 1.3, with SHA-256 and with SHA-384.
const FINISHED_LENGTHS: [usize; 2] = [53, 69];

/// The length of an encrypted alert in TLS 1.3.
const ALERT_LENGTH: usize = 19;

#[derive(Default)]
pub(super) struct Tls {
    /// The type of the previous record.
    previous: Option<usize>,
    is_established: bool,
}

impl Parser for Tls {
    fn protocol(&self) -> &'static str {
        super::TLS
    }

    fn client(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        let kind = input.big(0, 1)?;
        valid(kind == HANDSHAKE || self.previous.is_some() && (CHANGE_CIPHER_SPEC..=DATA).contains(&kind))?;
        valid((0x0300..=0x0304).contains(&input.big(1, 2)?))?;
        let length = input.big(3, 2)?;
        valid(length <= (16 << 10) + 2048)?;
        match kind {
            ALERT => {}
            DATA if length == ALERT_LENGTH => {}
            DATA if self.is_established => _ = found.add(Call::positional()),
            _ => {
                found.add_setup("handshake");
                self.is_established |= match kind {
                    // TLS 1.3 disguises the end of the handshake as data. Certificates may precede Finished.
                    DATA => FINISHED_LENGTHS.contains(&length) || input.bytes.len() <= 5 + length,
                    // Finished in TLS 1.2. A second ClientHello of TLS 1.3 is longer.
                    _ => self.previous == Some(CHANGE_CIPHER_SPEC) && kind == HANDSHAKE && length <= 96,
                };
            }
        }
        self.previous = Some(kind);
        Ok(5 + length)
    }
}
