//! Reads when the certificates of an identity expire (RFC 5280, section 4.1).

use crate::der::{INTEGER, SEQUENCE, take, take_time};
use rustls::pki_types::{CertificateDer, UnixTime};
use std::collections::BTreeMap;
use std::time::Duration;

/// The DER tag of a certificate's version, which version 1 omits.
const VERSION: u8 = 0xa0;

/// The times at which the certificates that an identity's connections depend on expire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expiry {
    /// The first expiry in the certificate file. New connections fail from then on.
    pub chain: UnixTime,
    /// Whether that is the expiry of an intermediate CA, and not of the node's own certificate.
    pub is_intermediate: bool,
    /// The first expiry of a trusted CA. Nodes go on trusting an expired CA, but most other TLS libraries do not.
    pub authority: Option<UnixTime>,
}

impl Expiry {
    /// Returns `None` if the first certificate of `chain` cannot be read.
    pub(crate) fn of(
        chain: &[CertificateDer<'_>],
        authorities: &[CertificateDer<'_>],
    ) -> Option<Self> {
        let (own, intermediates) = chain.split_first()?;
        let (_, own_end) = subject_and_end(own)?;
        // A peer uses its own certificate of a trusted CA, and not a copy in the chain.
        let trusted = ends_by_subject(authorities);
        let mut ends = ends_by_subject(intermediates);
        ends.retain(|subject, _| !trusted.contains_key(subject));
        let earlier_end = ends.into_values().min().filter(|end| *end < own_end);
        Some(Self {
            chain: UnixTime::since_unix_epoch(earlier_end.unwrap_or(own_end)),
            is_intermediate: earlier_end.is_some(),
            authority: trusted.into_values().min().map(UnixTime::since_unix_epoch),
        })
    }
}

/// Returns the time at which each CA has no valid certificate left. A renewed CA may stand beside its old one.
fn ends_by_subject<'a>(certificates: &'a [CertificateDer<'_>]) -> BTreeMap<&'a [u8], Duration> {
    let mut ends = BTreeMap::<&[u8], Duration>::new();
    for certificate in certificates {
        if let Some((subject, end)) = subject_and_end(certificate) {
            let latest = ends.entry(subject).or_default();
            *latest = end.max(*latest);
        }
    }
    ends
}

/// Returns a certificate's subject, and the end of its validity as the time since 1970.
fn subject_and_end(mut der: &[u8]) -> Option<(&[u8], Duration)> {
    let mut certificate = take(&mut der, SEQUENCE)?;
    let mut fields = take(&mut certificate, SEQUENCE)?;
    take(&mut fields, VERSION);
    // The serial number, the signature algorithm and the issuer precede the validity.
    take(&mut fields, INTEGER)?;
    take(&mut fields, SEQUENCE)?;
    take(&mut fields, SEQUENCE)?;
    let mut validity = take(&mut fields, SEQUENCE)?;
    take_time(&mut validity)?;
    let end = take_time(&mut validity)?;
    Some((take(&mut fields, SEQUENCE)?, end))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DnType, KeyPair, date_time_ymd};

    fn certificate(name: &str, year: i32) -> CertificateDer<'static> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_after = date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().unwrap();
        params.self_signed(&key).unwrap().der().clone()
    }

    fn start_of(year: i32) -> UnixTime {
        let secs = date_time_ymd(year, 1, 1).unix_timestamp() as u64;
        UnixTime::since_unix_epoch(Duration::from_secs(secs))
    }

    #[test]
    fn earliest_certificate_of_each_file_counts() {
        let chain = [certificate("node", 2040), certificate("middle", 2030)];
        let authorities = [certificate("root", 2060), certificate("other", 2055)];
        let expected = Expiry {
            chain: start_of(2030),
            is_intermediate: true,
            authority: Some(start_of(2055)),
        };
        assert_eq!(Expiry::of(&chain, &authorities), Some(expected));
    }

    #[test]
    fn renewed_ca_replaces_its_old_certificate() {
        let chain = [
            certificate("node", 2040),
            certificate("middle", 2030),
            certificate("middle", 2045),
        ];
        let expiry = Expiry::of(&chain, &[]).unwrap();
        assert_eq!(expiry.chain, start_of(2040));
        assert_eq!((expiry.is_intermediate, expiry.authority), (false, None));
    }

    #[test]
    fn old_copy_of_a_trusted_ca_in_the_chain_is_ignored() {
        let chain = [certificate("node", 2040), certificate("root", 2020)];
        let expiry = Expiry::of(&chain, &[certificate("root", 2060)]).unwrap();
        assert_eq!(expiry.chain, start_of(2040));
    }

    #[test]
    fn truncated_certificate_has_no_expiry() {
        let der = certificate("node", 2040);
        for length in 0..der.len() {
            assert_eq!(subject_and_end(&der[..length]), None);
        }
    }
}
