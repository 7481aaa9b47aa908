//! The fields of an X.509 certificate (RFC 5280, section 4.1) that webpki does not expose.

/// The DER of the object identifier of a common name, without tag and length.
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];

/// The object identifiers of the extensions that restrict a certificate's use, and of the purpose `serverAuth`.
const KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x0f];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x25];
const SERVER_AUTH: &[u8] = &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x01];

/// Key usage masks. `CERT_SIGN` is certificate signing; `HANDSHAKE` is digital signature, key
/// encipherment or key agreement.
const CERT_SIGN: u8 = 0x04;
const HANDSHAKE: u8 = 0xa8;

/// A certificate of any version. Names and algorithms are DER without the outer tag and length, as in webpki.
pub(super) struct Certificate<'a> {
    /// The bytes that the signature covers.
    pub(super) signed: &'a [u8],
    pub(super) algorithm: &'a [u8],
    pub(super) signature: &'a [u8],
    pub(super) issuer: &'a [u8],
    pub(super) subject: &'a [u8],
    /// The first and the last second of validity, each as `YYYYMMDDhhmmssZ`.
    pub(super) validity: [Vec<u8>; 2],
    /// The whole `SubjectPublicKeyInfo`.
    pub(super) public_key: &'a [u8],
    /// The list of extensions; empty in version 1.
    extensions: &'a [u8],
}

impl<'a> Certificate<'a> {
    /// Returns `None` if `der` is not a certificate.
    pub(super) fn parse(der: &'a [u8]) -> Option<Certificate<'a>> {
        let [signed, algorithm, signature] = children(der).try_into().ok()?;
        let fields = children(signed);
        // Version 1 omits the version field, which has the tag `[0]`.
        let has_version = fields.first()?[0] == 0xa0;
        let &[_, _, issuer, validity, subject, public_key, ..] = &fields[has_version.into()..] else {
            return None;
        };
        let [first, last] = children(validity).try_into().ok()?;
        let validity = [first, last].map(|time| match content(time) {
            // UTCTime omits the century.
            short if short.len() == 13 => [if short[0] < b'5' { b"20" } else { b"19" }, short].concat(),
            long => long.to_vec(),
        });
        let [algorithm, issuer, subject] = [algorithm, issuer, subject].map(content);
        let signature = content(signature).strip_prefix(&[0])?;
        let extensions = fields.iter().find(|field| field[0] == 0xa3).map_or(&[][..], |field| content(field));
        Some(Certificate { signed, algorithm, signature, issuer, subject, validity, public_key, extensions })
    }

    /// Whether the certificate may sign others. A version 1 certificate has no extensions to say
    /// so, and counts as a CA.
    pub(super) fn is_authority(&self) -> bool {
        let is_marked = match self.extension(BASIC_CONSTRAINTS) {
            Some(constraints) => matches!(content(constraints), [0x01, 0x01, 1..=0xff, ..]),
            None => self.extensions.is_empty() || self.extension(KEY_USAGE).is_some(),
        };
        is_marked && self.allows(CERT_SIGN)
    }

    /// Whether the certificate may authenticate a server.
    pub(super) fn is_for_servers(&self) -> bool {
        let has_purpose = |list| children(list).into_iter().any(|purpose| content(purpose) == SERVER_AUTH);
        self.allows(HANDSHAKE) && self.extension(EXTENDED_KEY_USAGE).is_none_or(has_purpose)
    }

    /// Whether the key usage has one of these bits, or is absent.
    fn allows(&self, bits: u8) -> bool {
        self.extension(KEY_USAGE).is_none_or(|usage| content(usage).get(1).is_some_and(|set| set & bits != 0))
    }

    /// The DER of the value of an extension.
    fn extension(&self, id: &[u8]) -> Option<&'a [u8]> {
        let mut all = children(self.extensions).into_iter().map(children);
        all.find(|parts| parts.first().is_some_and(|first| content(first) == id))?.pop().map(content)
    }

    /// Whether a common name of the subject is `host`, or a wildcard for its first label.
    pub(super) fn has_common_name(&self, host: &str) -> bool {
        let wildcard = host.split_once('.').map(|(_, domain)| format!("*.{domain}"));
        let matches = |name: &[u8]| {
            wildcard
                .as_deref()
                .into_iter()
                .chain([host])
                .any(|form| name.eq_ignore_ascii_case(form.as_bytes()))
        };
        let mut attributes = elements(self.subject).into_iter().flat_map(children).map(children);
        attributes.any(
            |pair| matches!(pair[..], [kind, name] if content(kind) == COMMON_NAME && matches(content(name))),
        )
    }
}

/// Wraps DER in a `SEQUENCE`.
pub(super) fn sequence(content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let length = &length[length.iter().take_while(|&&byte| byte == 0).count()..];
    let long_form = [0x80 | length.len() as u8];
    [&[0x30], &long_form[..usize::from(content.len() > 0x7f)], length, content].concat()
}

/// The sizes of the header and of the whole of the first DER element in `der`, if that element is complete.
fn sizes(der: &[u8]) -> Option<(usize, usize)> {
    let (header, length) = match usize::from(*der.get(1)?) {
        short @ ..=0x7f => (2, short),
        long @ 0x81..=0x83 => {
            (long - 0x7e, der.get(2..long - 0x7e)?.iter().fold(0, |n, &b| n << 8 | usize::from(b)))
        }
        _ => return None,
    };
    (header + length <= der.len()).then_some((header, header + length))
}

/// Splits `der` into its elements, each with its header. Stops at a malformed one.
fn elements(mut der: &[u8]) -> Vec<&[u8]> {
    std::iter::from_fn(|| der.split_off(..sizes(der)?.1)).collect()
}

pub(super) fn content(element: &[u8]) -> &[u8] {
    sizes(element).map_or(&[], |(header, end)| &element[header..end])
}

pub(super) fn children(element: &[u8]) -> Vec<&[u8]> {
    elements(content(element))
}
