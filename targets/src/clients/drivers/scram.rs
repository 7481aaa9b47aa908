//! Password authentication: SCRAM-SHA-256 (RFC 7677) for PostgreSQL and MongoDB, MD5 for PostgreSQL, and both methods
//! of MySQL.

use std::num::NonZeroU32;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use md5::{Digest as _, Md5};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA256, digest};
use ring::{hmac, pbkdf2};
use squall_history::text::hex;

/// The most iterations that a server may ask for. The whole controller waits while they are computed.
const ROUNDS_MAX: u32 = 10_000_000;

/// A SCRAM exchange in progress.
pub(super) struct Scram {
    user: String,
    password: String,
    nonce: String,
    /// The server signature that is expected in the final message.
    signature: Option<hmac::Tag>,
}

impl Scram {
    /// Starts an exchange with this client nonce.
    pub(super) fn new(password: &str, nonce: String) -> Scram {
        // As in PostgreSQL, a password that SASLprep (RFC 4013) prohibits is used as it is.
        let password = stringprep::saslprep(password).unwrap_or(password.into()).into_owned();
        // The user name stays empty, because PostgreSQL takes it from the startup message.
        Scram { user: String::new(), password, nonce, signature: None }
    }

    /// Sets the user name that is sent in the first message.
    pub(super) fn of_user(self, user: &str) -> Scram {
        Scram { user: user.replace('=', "=3D").replace(',', "=2C"), ..self }
    }

    /// The client-first message without the GS2 header, which declares that no channel binding is used.
    fn first_bare(&self) -> String {
        format!("n={},r={}", self.user, self.nonce)
    }

    /// The client-first message.
    pub(super) fn first(&self) -> String {
        format!("n,,{}", self.first_bare())
    }

    /// Computes the client-final message from the server's challenge: `r=…,s=…,i=…`.
    pub(super) fn client_final(&mut self, challenge: &str) -> Result<String> {
        let field = |name: &str| {
            let found = challenge.split(',').find_map(|field| field.strip_prefix(name));
            found.with_context(|| format!("the server's challenge has no {name}"))
        };
        let (nonce, salt, rounds) =
            (field("r=")?, BASE64.decode(field("s=")?)?, field("i=")?.parse::<NonZeroU32>()?);
        ensure!(nonce.starts_with(&self.nonce), "the server's challenge has the wrong nonce");
        ensure!(
            u32::from(rounds) <= ROUNDS_MAX,
            "the server asks for {rounds} SCRAM iterations, more than {ROUNDS_MAX}"
        );
        let mut salted = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, rounds, &salt, self.password.as_bytes(), &mut salted);
        let last = format!("c=biws,r={nonce}");
        let all = format!("{},{challenge},{last}", self.first_bare());
        let client = sign(salted, "Client Key");
        let proof = xor(client, sign(digest(&SHA256, client.as_ref()), &all));
        self.signature = Some(sign(sign(salted, "Server Key"), &all));
        Ok(format!("{last},p={}", BASE64.encode(proof)))
    }

    /// Verifies the server's signature (`v=…`), which proves that the server knows the password too.
    pub(super) fn check(&self, answer: &str) -> Result<()> {
        let signature = self.signature.map(|signature| format!("v={}", BASE64.encode(signature)));
        ensure!(signature.as_deref() == Some(answer), "the server's SCRAM signature is invalid");
        Ok(())
    }
}

/// A random nonce.
pub(super) fn nonce() -> Result<String> {
    let random = ring::rand::generate::<[u8; 18]>(&ring::rand::SystemRandom::new());
    Ok(BASE64.encode(random.ok().context("cannot get random bytes from the kernel")?.expose()))
}

fn sign(key: impl AsRef<[u8]>, message: &str) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.as_ref()), message.as_bytes())
}

fn xor(one: impl AsRef<[u8]>, other: impl AsRef<[u8]>) -> Vec<u8> {
    one.as_ref().iter().zip(other.as_ref()).map(|(one, other)| one ^ other).collect()
}

/// The response for PostgreSQL's `md5` authentication.
pub(super) fn by_md5(user: &str, password: &str, salt: &[u8]) -> String {
    let secret = hex(Md5::new().chain_update(password).chain_update(user).finalize());
    format!("md5{}", hex(Md5::new().chain_update(secret).chain_update(salt).finalize()))
}

/// The response for MySQL's `mysql_native_password` authentication.
pub(super) fn by_sha1(password: &str, salt: &[u8]) -> Vec<u8> {
    let once = digest(&SHA1, password.as_bytes());
    xor(once, digest(&SHA1, &[salt, digest(&SHA1, once.as_ref()).as_ref()].concat()))
}

/// The response for MySQL's `caching_sha2_password` authentication.
pub(super) fn by_sha256(password: &str, salt: &[u8]) -> Vec<u8> {
    let once = digest(&SHA256, password.as_bytes());
    xor(once, digest(&SHA256, &[digest(&SHA256, once.as_ref()).as_ref(), salt].concat()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The exchange of RFC 7677, section 3.
    #[test]
    fn the_client_proof_matches_the_standard() {
        let nonce = "rOprNGfwEbeRWgbNEkqO".to_owned();
        let mut scram = Scram::new("pencil", nonce).of_user("user");
        assert_eq!(scram.first(), "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let challenge =
            "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let proof = scram.client_final(challenge).unwrap();
        assert!(proof.ends_with(",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="), "{proof}");
        scram.check("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=").unwrap();
        assert!(scram.check("v=AAAA").is_err());
        assert!(scram.client_final("r=other,s=,i=1").is_err());
        assert!(scram.client_final(&challenge.replace("i=4096", "i=4000000000")).is_err());
    }

    /// The expected values are the documented formulas, computed with Python's hashlib.
    #[test]
    fn the_older_methods_hash_password_and_salt_in_the_documented_order() {
        assert_eq!(by_md5("u", "p", b"salt"), "md5c827f95590aef08f2d04ac5e8d94d9c3");
        assert_eq!(BASE64.encode(by_sha1("p", b"salt")), "Lz9pAm4B6W2tVd+cOmqhTE7AVe4=");
        assert_eq!(BASE64.encode(by_sha256("p", b"salt")), "ImLapIHsE+kkOlTkYY539bpc/dN3rSY5+LyGxQIkyAc=");
    }
}
