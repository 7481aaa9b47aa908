//! The properties of an X.509 certificate (RFC 5280) that webpki does not check or expose.

use std::ops::RangeInclusive;

use x509_cert::certificate::{CertificateInner, Raw, TbsCertificateInner};
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::oid::db::{rfc4519, rfc5280};
use x509_cert::der::{Decode as _, Encode as _, Tag, Tagged as _};
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints};

/// A certificate of any version.
#[derive(Debug)]
pub(super) struct Certificate {
    fields: TbsCertificateInner<Raw>,
    /// The bytes that the signature covers.
    pub(super) signed: Vec<u8>,
    /// The signature's algorithm, as DER without the outer tag and length, as in webpki.
    pub(super) algorithm: Vec<u8>,
    pub(super) signature: Vec<u8>,
    /// The whole `SubjectPublicKeyInfo`.
    pub(super) public_key: Vec<u8>,
}

impl Certificate {
    /// Returns `None` if `der` is not a certificate.
    pub(super) fn parse(der: &[u8]) -> Option<Certificate> {
        // Encoding the decoded fields again need not give the bytes that were signed.
        let [signed, algorithm, _] = Vec::<AnyRef<'_>>::from_der(der).ok()?.try_into().ok()?;
        let whole = CertificateInner::<Raw>::from_der(&valid_since_1970(der, signed)?).ok()?;
        Some(Certificate {
            fields: whole.tbs_certificate().clone(),
            signed: signed.to_der().ok()?,
            algorithm: algorithm.value().to_vec(),
            signature: whole.signature().as_bytes()?.to_vec(),
            public_key: whole.tbs_certificate().subject_public_key_info().to_der().ok()?,
        })
    }

    /// The seconds of validity, since 1970.
    pub(super) fn validity(&self) -> RangeInclusive<u64> {
        let validity = self.fields.validity();
        validity.not_before.to_unix_duration().as_secs()..=validity.not_after.to_unix_duration().as_secs()
    }

    /// Whether this certificate names the subject of `other` as its issuer.
    pub(super) fn names_as_issuer(&self, other: &Certificate) -> bool {
        self.fields.issuer() == other.fields.subject()
    }

    /// Whether the certificate restricts the names in those that it signs.
    pub(super) fn constrains_names(&self) -> bool {
        self.fields.filter_extensions::<NameConstraints>().next().is_some()
    }

    /// Whether the certificate may sign others. A version 1 certificate has no extensions to say so, and counts as a
    /// CA.
    pub(super) fn is_authority(&self) -> bool {
        let is_marked = match self.fields.get_extension::<BasicConstraints>() {
            Ok(Some((_, constraints))) => constraints.ca,
            Ok(None) => {
                self.fields.extensions().is_none()
                    || self.fields.filter_extensions::<KeyUsage>().next().is_some()
            }
            Err(_) => false,
        };
        is_marked && self.allows(KeyUsage::key_cert_sign)
    }

    /// Whether the certificate may authenticate a server.
    pub(super) fn is_for_servers(&self) -> bool {
        let mut purposes = self.fields.filter_extensions::<ExtendedKeyUsage>();
        self.allows(|usage| usage.digital_signature() || usage.key_encipherment() || usage.key_agreement())
            && purposes.all(|list| list.is_ok_and(|(_, list)| list.0.contains(&rfc5280::ID_KP_SERVER_AUTH)))
    }

    /// Whether the key usage is absent or satisfies `wanted`.
    fn allows(&self, wanted: fn(&KeyUsage) -> bool) -> bool {
        self.fields.filter_extensions().all(|usage| usage.is_ok_and(|(_, usage)| wanted(&usage)))
    }

    /// Whether a common name of the subject is `host`, or a wildcard for its first label.
    pub(super) fn has_common_name(&self, host: &str) -> bool {
        let wildcard = host.split_once('.').map(|(_, domain)| format!("*.{domain}"));
        let forms = || wildcard.as_deref().into_iter().chain([host]);
        let mut names = self.fields.subject().iter().filter(|it| it.oid == rfc4519::COMMON_NAME);
        names.any(|name| forms().any(|form| name.value.value().eq_ignore_ascii_case(form.as_bytes())))
    }
}

/// A copy of a certificate whose validity begins in 1970 at the earliest, because `x509-cert` rejects earlier dates. Go
/// writes the year 1 if it is given no date. `signed` is the first field of `der`.
fn valid_since_1970(der: &[u8], signed: AnyRef<'_>) -> Option<Vec<u8>> {
    let fields: Vec<AnyRef<'_>> = signed.decode_as().ok()?;
    let mut firsts =
        fields.into_iter().filter_map(|it| it.decode_as::<Vec<AnyRef<'_>>>().ok()?.first().copied());
    let start = firsts.find(|it| matches!(it.tag(), Tag::UtcTime | Tag::GeneralizedTime))?;
    let date: &[u8] = match (start.tag(), start.value()) {
        (Tag::UtcTime, [b'5' | b'6', ..]) => b"700101",
        (Tag::GeneralizedTime, time) if time < b"1970".as_slice() => b"19700101",
        _ => b"",
    };
    let (mut copy, at) = (der.to_vec(), start.value().as_ptr().addr() - der.as_ptr().addr());
    copy.get_mut(at..at + date.len())?.copy_from_slice(date);
    Some(copy)
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject as _;

    use super::*;

    /// Regression: such an authority was not trusted.
    #[test]
    fn an_authority_may_be_valid_since_the_year_1_or_1969() {
        let all = CertificateDer::pem_slice_iter(include_bytes!("before-1970.pem"));
        let all = Vec::from_iter(all.map(|der| Certificate::parse(&der.unwrap()).unwrap()));
        assert_eq!(all.len(), 2);
        assert!(all.iter().all(|it| it.is_authority() && *it.validity().start() < 86_400));
    }
}
