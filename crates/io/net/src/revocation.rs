//! Reads a file of certificate revocation lists (RFC 5280, section 5).
//!
//! rustls checks certificates against the lists, but reports neither their issuers nor their dates. This module reads
//! those two fields, and detects a file with which rustls would reject every certificate.

use crate::der::{BIT_STRING, INTEGER, SEQUENCE, take, take_time};
use crate::{TlsError, crypto_provider};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateRevocationListDer, TrustAnchor, UnixTime};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// The lists of one file. The default has none, and revokes nothing.
#[derive(Default)]
pub(crate) struct RevocationLists {
    pub(crate) lists: Vec<CertificateRevocationListDer<'static>>,
    /// The earliest time at which a CA has promised a newer list.
    pub(crate) next_update: Option<UnixTime>,
}

impl RevocationLists {
    /// Parses the contents of the file at `path`. Fails if it has no list, so that a truncated file cannot turn the
    /// checks off, or if there are trusted CAs in `roots` and none of them has signed a list.
    pub(crate) fn parse(
        path: &Path,
        pem: &[u8],
        roots: &[TrustAnchor<'_>],
    ) -> Result<Self, TlsError> {
        let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(pem).collect();
        let lists = lists
            .ok()
            .filter(|lists| !lists.is_empty())
            .ok_or_else(|| TlsError::NotPem {
                path: path.to_owned(),
                expected: "certificate revocation list",
            })?;
        let refused = |reason: &str| TlsError::RevocationList {
            path: path.to_owned(),
            reason: reason.to_owned(),
        };
        let mut issuers = BTreeSet::new();
        let mut next_updates = Vec::new();
        let mut has_list_of_root = false;
        for list in &lists {
            let header = Header::read(list).ok_or_else(|| {
                refused("expected lists of X.509 version 2, each with the time of its next update")
            })?;
            // rustls uses the first list of a CA, so a list that is appended to an older one would revoke nothing.
            if !issuers.insert(header.issuer.to_vec()) {
                return Err(refused(
                    "two lists have the same issuer; keep only the newest list of each CA",
                ));
            }
            next_updates.push(header.next_update);
            has_list_of_root |= roots
                .iter()
                .any(|root| root.subject.as_ref() == header.issuer && is_signed_by(list, root));
        }
        // Every chain ends at a trusted CA, and needs its list. Other lists may be those of intermediate CAs.
        if !has_list_of_root && !roots.is_empty() {
            return Err(refused(
                "no list is signed by a trusted CA, so every certificate would be rejected; add the list of each CA in the CA file",
            ));
        }
        let next_update = next_updates.into_iter().min();
        Ok(Self {
            lists,
            next_update: next_update.map(UnixTime::since_unix_epoch),
        })
    }
}

/// The fields near the start of a list.
struct Header<'a> {
    issuer: &'a [u8],
    /// The time since 1970.
    next_update: Duration,
}

impl<'a> Header<'a> {
    fn read(mut der: &'a [u8]) -> Option<Self> {
        let mut signed_list = take(&mut der, SEQUENCE)?;
        let mut fields = take(&mut signed_list, SEQUENCE)?;
        // The version and the signature algorithm precede the issuer, and the time of issue follows it.
        take(&mut fields, INTEGER)?;
        take(&mut fields, SEQUENCE)?;
        let issuer = take(&mut fields, SEQUENCE)?;
        take_time(&mut fields)?;
        let next_update = take_time(&mut fields)?;
        Some(Self {
            issuer,
            next_update,
        })
    }
}

/// Returns whether the key of `root` has signed a list. The issuer's name does not show that, because CAs can share one.
fn is_signed_by(list: &[u8], root: &TrustAnchor<'_>) -> bool {
    let mut key_info: &[u8] = root.subject_public_key_info.as_ref();
    let (Some(key), Some((message, signature))) = (
        take_algorithm_and_bits(&mut key_info),
        split_signature(list),
    ) else {
        return false;
    };
    let algorithms = crypto_provider().signature_verification_algorithms.all;
    algorithms
        .iter()
        .any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}

/// Returns the signed part of a list, and its signature.
fn split_signature(mut list: &[u8]) -> Option<(&[u8], &[u8])> {
    let contents = take(&mut list, SEQUENCE)?;
    let mut rest = contents;
    take(&mut rest, SEQUENCE)?;
    let message = contents.get(..contents.len() - rest.len())?;
    Some((message, take_algorithm_and_bits(&mut rest)?))
}

/// Removes the identifier of an algorithm and the key or signature that follows it, and returns the latter.
fn take_algorithm_and_bits<'a>(der: &mut &'a [u8]) -> Option<&'a [u8]> {
    take(der, SEQUENCE)?;
    // The first byte is the number of unused bits.
    take(der, BIT_STRING)?.strip_prefix(b"\0")
}
