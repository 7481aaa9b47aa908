//! Adds a certificate to a trust store of Java, without knowing its password.
//!
//! The result is in the format PKCS #12 (RFC 7292) and has no MAC, so Java opens it with any password. It does so even
//! where a program asks for JKS. The encrypted parts of a store stay as they are.

use x509_cert::der::asn1::{Any, BmpString, ObjectIdentifier};
use x509_cert::der::{Decode as _, Encode as _, Result, Tag, TagNumber};

use crate::tls::has_locked_key;

const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
const CERTIFICATE_BAG: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.12.10.1.3");
const X509: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.22.1");
const ALIAS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.20");
/// Java trusts only the certificates with this attribute, whose value is a purpose.
const TRUSTED_FOR: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113894.746875.1.1");
const ANY_PURPOSE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");

const EXPLICIT: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(0) };
const VERSION: u8 = 3;

/// The magic number and the version of JKS, and its tag of a trusted certificate.
const JKS: &[u8] = b"\xfe\xed\xfe\xed\0\0\0\x02";
const JKS_TRUSTED: usize = 2;

/// The store with one more trusted certificate. `None` if it is no store, or has a key: other programs than Java read
/// those too.
pub(super) fn with_certificate(store: &[u8], certificate: &[u8]) -> Option<Vec<u8>> {
    if has_locked_key(store) {
        return None;
    }
    let (mut contents, mut bags) = match store.strip_prefix(JKS) {
        Some(entries) => (Vec::new(), bags_of_jks(entries)?),
        None => (contents_of_pkcs12(store)?, Vec::new()),
    };
    bags.extend(bag("squall", certificate).ok()?);
    contents.extend(data(&bags).ok()?);
    wrap(Tag::Sequence, &[&VERSION.to_der().ok()?, &data(&contents).ok()?]).ok()
}

/// The encoded elements of a store's `AuthenticatedSafe`.
fn contents_of_pkcs12(store: &[u8]) -> Option<Vec<u8>> {
    let fields = Vec::<Any>::from_der(store).ok()?;
    let info: Vec<Any> = fields.get(1)?.decode_as().ok()?;
    let [kind, content] = &info[..] else { return None };
    (kind.decode_as() == Ok(DATA)).then_some(())?;
    let octets = Any::from_der(content.value()).ok()?;
    Some(Any::from_der(octets.value()).ok()?.value().to_vec())
}

/// The entries of a JKS file as encoded bags.
fn bags_of_jks(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut bags = Vec::new();
    for _ in 0..take_number(&mut rest, 4)? {
        (take_number(&mut rest, 4)? == JKS_TRUSTED).then_some(())?;
        let alias = String::from_utf8_lossy(take_field(&mut rest, 2)?);
        let _date = rest.split_off(..8)?;
        let _kind = take_field(&mut rest, 2)?;
        bags.extend(bag(&alias, take_field(&mut rest, 4)?).ok()?);
    }
    Some(bags)
}

fn take_number(rest: &mut &[u8], bytes: usize) -> Option<usize> {
    Some(rest.split_off(..bytes)?.iter().fold(0, |number, &byte| number << 8 | usize::from(byte)))
}

/// Takes a field whose length precedes it in this many bytes.
fn take_field<'a>(rest: &mut &'a [u8], bytes: usize) -> Option<&'a [u8]> {
    let length = take_number(rest, bytes)?;
    rest.split_off(..length)
}

fn wrap(tag: Tag, parts: &[&[u8]]) -> Result<Vec<u8>> {
    Any::new(tag, parts.concat())?.to_der()
}

/// A sequence of an identifier, and of a value inside this tag.
fn typed(kind: ObjectIdentifier, tag: Tag, value: &[u8]) -> Result<Vec<u8>> {
    wrap(Tag::Sequence, &[&kind.to_der()?, &wrap(tag, &[value])?])
}

/// An unencrypted `ContentInfo` with a sequence of these encoded elements.
fn data(elements: &[u8]) -> Result<Vec<u8>> {
    typed(DATA, EXPLICIT, &wrap(Tag::OctetString, &[&wrap(Tag::Sequence, &[elements])?])?)
}

fn bag(alias: &str, certificate: &[u8]) -> Result<Vec<u8>> {
    let value = typed(X509, EXPLICIT, &wrap(Tag::OctetString, &[certificate])?)?;
    let alias = typed(ALIAS, Tag::Set, &BmpString::from_utf8(alias)?.to_der()?)?;
    let trust = typed(TRUSTED_FOR, Tag::Set, &ANY_PURPOSE.to_der()?)?;
    let attributes = wrap(Tag::Set, &[&alias, &trust])?;
    wrap(Tag::Sequence, &[&CERTIFICATE_BAG.to_der()?, &wrap(EXPLICIT, &[&value])?, &attributes])
}
