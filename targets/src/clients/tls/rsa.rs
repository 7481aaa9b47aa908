//! RSA encryption with OAEP and SHA-1 (RFC 8017, section 7.1.1), which MySQL uses for passwords and ring lacks.
//!
//! Only a public key is used, and the arithmetic does not run in constant time.

use anyhow::{Context as _, Result, anyhow, ensure};
use num_bigint::BigUint;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA1_OUTPUT_LEN as HASH, digest};
use rustls::pki_types::SubjectPublicKeyInfoDer;
use rustls::pki_types::pem::PemObject as _;
use x509_cert::der::Decode as _;
use x509_cert::der::asn1::UintRef;
use x509_cert::spki::SubjectPublicKeyInfoRef;

/// The maximum sizes of the modulus and the exponent in bytes, which bound the time that an encryption takes.
const MODULUS_MAX: usize = 1024;
const EXPONENT_MAX: usize = 4;

/// Encrypts a message for the public key in this PEM text.
pub(crate) fn encrypt(pem: &[u8], message: &[u8]) -> Result<Vec<u8>> {
    let der =
        SubjectPublicKeyInfoDer::from_pem_slice(pem).map_err(|error| anyhow!("no public key: {error}"))?;
    let [modulus, exponent] = numbers(&der).context("the public key is not an RSA key")?;
    ensure!(modulus.len() <= MODULUS_MAX && exponent.len() <= EXPONENT_MAX, "the RSA key is too large");
    let seed = ring::rand::generate::<[u8; HASH]>(&ring::rand::SystemRandom::new());
    let seed = seed.ok().context("cannot get random bytes from the kernel")?.expose();
    let block = BigUint::from_bytes_be(&padded(message, seed, modulus.len())?);
    let secret =
        block.modpow(&BigUint::from_bytes_be(exponent), &BigUint::from_bytes_be(modulus)).to_bytes_be();
    Ok([vec![0; modulus.len() - secret.len()], secret].concat())
}

/// The modulus and the exponent in a `SubjectPublicKeyInfo`, big-endian and without leading zeros.
fn numbers(der: &[u8]) -> Option<[&[u8]; 2]> {
    let key = SubjectPublicKeyInfoRef::from_der(der).ok()?.subject_public_key;
    let numbers: [UintRef<'_>; 2] = Vec::from_der(key.as_bytes()?).ok()?.try_into().ok()?;
    Some(numbers.map(|number| number.as_bytes()))
}

/// The OAEP encoding of a message in `length` bytes, with an empty label.
fn padded(message: &[u8], mut seed: [u8; HASH], length: usize) -> Result<Vec<u8>> {
    let zeros = length
        .checked_sub(message.len() + 2 * HASH + 2)
        .context("the message is too long for the RSA key")?;
    let mut block = [digest(&SHA1, &[]).as_ref(), &vec![0; zeros], &[1], message].concat();
    mask(&mut block, &seed);
    mask(&mut seed, &block);
    Ok([&[0][..], &seed, &block].concat())
}

/// Combines `bytes` with the output of the mask generation function MGF1.
fn mask(bytes: &mut [u8], seed: &[u8]) {
    for (chunk, counter) in bytes.chunks_mut(HASH).zip(0_u32..) {
        let hash = digest(&SHA1, &[seed, &counter.to_be_bytes()].concat());
        chunk.iter_mut().zip(hash.as_ref()).for_each(|(byte, mask)| *byte ^= mask);
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn openssl_decrypts_the_message() {
        if !squall_testkit::has(&["openssl"]) {
            return;
        }
        let folder = tempfile::tempdir().unwrap();
        let openssl = |arguments: &str| {
            let output =
                Command::new("openssl").args(arguments.split(' ')).current_dir(&folder).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            output.stdout
        };
        for bits in [1032, 2048] {
            openssl(&format!("genrsa -out key {bits}"));
            let (pem, longest) = (openssl("rsa -in key -pubout"), bits / 8 - 2 * HASH - 2);
            for message in [b"open-sesame\0".to_vec(), vec![0xff; longest]] {
                std::fs::write(folder.path().join("secret"), encrypt(&pem, &message).unwrap()).unwrap();
                assert_eq!(
                    openssl("pkeyutl -decrypt -inkey key -in secret -pkeyopt rsa_padding_mode:oaep"),
                    message
                );
            }
            assert!(encrypt(&pem, &vec![1; longest + 1]).is_err());
        }
        openssl("genpkey -algorithm ed25519 -out key");
        assert!(
            encrypt(&openssl("pkey -in key -pubout"), b"a").is_err() && encrypt(b"no key", b"a").is_err()
        );
    }
}
