//! RSA encryption with OAEP and SHA-1 (RFC 8017, section 7.1.1), which MySQL uses for passwords and ring lacks.
//!
//! The arithmetic is simple, and does not run in constant time.

use anyhow::{Context as _, Result, anyhow, ensure};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA1_OUTPUT_LEN as HASH, digest};
use rustls::pki_types::SubjectPublicKeyInfoDer;
use rustls::pki_types::pem::PemObject as _;

use super::certificate::{children, content};

/// The maximum sizes of the modulus and the exponent in bytes, which bound the time that an encryption takes.
const MODULUS_MAX: usize = 1024;
const EXPONENT_MAX: usize = 4;

/// Encrypts a message for the public key in this PEM text.
pub(in crate::systems) fn encrypt(pem: &[u8], message: &[u8]) -> Result<Vec<u8>> {
    let der =
        SubjectPublicKeyInfoDer::from_pem_slice(pem).map_err(|error| anyhow!("no public key: {error}"))?;
    let [modulus, exponent] = numbers(&der).context("the public key is not an RSA key")?;
    ensure!(modulus.len() <= MODULUS_MAX && exponent.len() <= EXPONENT_MAX, "the RSA key is too large");
    let seed = ring::rand::generate::<[u8; HASH]>(&ring::rand::SystemRandom::new());
    let seed = seed.ok().context("cannot get random bytes from the kernel")?.expose();
    Ok(power(&padded(message, seed, modulus.len())?, exponent, modulus))
}

/// The modulus and the exponent in a `SubjectPublicKeyInfo`, big-endian and without leading zeros.
fn numbers(der: &[u8]) -> Option<[&[u8]; 2]> {
    let [_algorithm, key] = children(der).try_into().ok()?;
    let integers: [&[u8]; 2] = children(content(key).strip_prefix(&[0])?).try_into().ok()?;
    Some(integers.map(content).map(|bytes| &bytes[bytes.iter().take_while(|&&byte| byte == 0).count()..]))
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

/// `base` to the power of `exponent`, modulo `modulus`, which must be greater than `base`. All are big-endian.
fn power(base: &[u8], exponent: &[u8], modulus: &[u8]) -> Vec<u8> {
    // A spare byte holds the carry of a sum.
    let size = modulus.len() / 16 + 1;
    let limbs = |bytes: &[u8]| {
        let limb = |chunk: &[u8]| chunk.iter().fold(0, |limb, &byte| limb << 8 | u128::from(byte));
        Vec::from_iter(bytes.rchunks(16).map(limb).chain(std::iter::repeat(0)).take(size))
    };
    let (base, length, modulus) = (limbs(base), modulus.len(), limbs(modulus));
    let mut result = limbs(&[1]);
    for bit in exponent.iter().flat_map(|byte| (0..8).rev().map(move |at| byte >> at & 1)) {
        result = multiply(&result, &result, &modulus);
        if bit == 1 {
            result = multiply(&base, &result, &modulus);
        }
    }
    let bytes = Vec::from_iter(result.iter().rev().flat_map(|limb| limb.to_be_bytes()));
    bytes[bytes.len() - length..].to_vec()
}

/// A modular product, by doubling and adding. Numbers have their least significant limb first.
fn multiply(one: &[u128], other: &[u128], modulus: &[u128]) -> Vec<u128> {
    let bits = other.iter().rev().flat_map(|limb| (0..128).rev().map(move |at| limb >> at & 1 == 1));
    bits.skip_while(|bit| !bit).fold(vec![0; modulus.len()], |product, bit| {
        let doubled = add(&product, &product, modulus);
        if bit { add(&doubled, one, modulus) } else { doubled }
    })
}

/// A modular sum of two numbers below the modulus.
fn add(one: &[u128], other: &[u128], modulus: &[u128]) -> Vec<u128> {
    let (mut sum, mut reduced) = (one.to_vec(), one.to_vec());
    let (mut carry, mut borrow) = (false, false);
    for at in 0..modulus.len() {
        let (limb, first) = one[at].overflowing_add(other[at]);
        let (limb, second) = limb.overflowing_add(carry.into());
        (sum[at], carry) = (limb, first || second);
        let (limb, first) = limb.overflowing_sub(modulus[at]);
        let (limb, second) = limb.overflowing_sub(borrow.into());
        (reduced[at], borrow) = (limb, first || second);
    }
    if borrow { sum } else { reduced }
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
