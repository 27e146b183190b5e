//! The first certificate of a chain, in a form that webpki takes.
//!
//! openssl's defaults make two kinds that Go accepts and webpki refuses: `req -x509` sets `CA:TRUE`, and `x509 -req` without
//! extensions writes version 1. webpki gets a copy without that trait.
//!
//! # Invariants
//! - The copy differs in the version or the CA flag, and in nothing else.
//! - The issuer's signature is verified over the original bytes.

use rustls::Error;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
};
use rustls::sign::CertifiedKey;
use x509_parser::prelude::{FromDer, ParsedExtension, X509Certificate, X509Version};

/// The version field of a version 3 certificate.
const VERSION_3: [u8; 5] = [0xa0, 0x03, 0x02, 0x01, 0x02];
/// Serial number, algorithm, issuer, validity, subject and public key.
const VERSION_1_FIELDS: usize = 6;

/// A chain with its key, to present to peers.
///
/// # Errors
/// The chain is empty or malformed, or the key is unsupported or not that of the first certificate.
pub fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, Error> {
    let leaf = chain.first().map(|first| Leaf::new(first).der.into_owned());
    let matching = CertifiedKey::from_der(leaf.into_iter().collect(), key, provider)?;
    Ok(CertifiedKey::new(chain, matching.key))
}

#[derive(Debug)]
pub(crate) struct Leaf<'a> {
    /// The certificate, or its copy.
    pub(crate) der: CertificateDer<'a>,
    rewritten: Option<Rewritten<'a>>,
}

/// The signed part (`TBSCertificate`) of a certificate and of its copy.
#[derive(Debug)]
struct Rewritten<'a> {
    original: &'a [u8],
    copy: Vec<u8>,
}

impl<'a> Leaf<'a> {
    /// A malformed certificate is left as it is, for webpki to refuse.
    pub(crate) fn new(der: &'a [u8]) -> Leaf<'a> {
        Leaf::copied(der).unwrap_or_else(|| Leaf { der: der.into(), rewritten: None })
    }

    fn copied(der: &'a [u8]) -> Option<Leaf<'a>> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let signed = parsed.tbs_certificate.as_ref();
        let original = der.get(offset(der, signed)?..)?.get(..signed.len())?;
        let copy = match parsed.version() {
            X509Version::V1 => as_version_3(original)?,
            _ => without_ca_flag(original, &parsed)?,
        };
        let mut whole = fields(der)?;
        whole.first_mut()?.clone_from(&copy);
        Some(Leaf { der: sequence(&whole).into(), rewritten: Some(Rewritten { original, copy }) })
    }

    /// `algorithm`, for the signatures of this certificate's path.
    pub(crate) fn algorithm(&self, algorithm: &'static dyn SignatureVerificationAlgorithm) -> Algorithm<'_> {
        Algorithm { algorithm, rewritten: self.rewritten.as_ref() }
    }
}

/// A signature algorithm that verifies the original where it is given the copy.
#[derive(Debug)]
pub(crate) struct Algorithm<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    rewritten: Option<&'a Rewritten<'a>>,
}

impl SignatureVerificationAlgorithm for Algorithm<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let rewritten = self.rewritten.filter(|rewritten| rewritten.copy == message);
        self.algorithm.verify_signature(key, rewritten.map_or(message, |signed| signed.original), signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

fn as_version_3(signed: &[u8]) -> Option<Vec<u8>> {
    let mut fields = fields(signed).filter(|fields| fields.len() == VERSION_1_FIELDS)?;
    fields.insert(0, VERSION_3.to_vec());
    Some(sequence(&fields))
}

fn without_ca_flag(signed: &[u8], parsed: &X509Certificate<'_>) -> Option<Vec<u8>> {
    let mut extensions = parsed.extensions().iter();
    let constraints =
        extensions.find(|found| matches!(found.parsed_extension(), ParsedExtension::BasicConstraints(_)))?;
    let mut copy = signed.to_vec();
    // SEQUENCE { BOOLEAN TRUE, ... }
    let [0x30, _, 0x01, 0x01, flag @ 0xff, ..] = copy.get_mut(offset(signed, constraints.value)?..)? else {
        return None;
    };
    *flag = 0;
    Some(copy)
}

/// The position of a part that the parser has borrowed from `whole`.
fn offset(whole: &[u8], part: &[u8]) -> Option<usize> {
    part.as_ptr().addr().checked_sub(whole.as_ptr().addr())
}

/// The encoded elements of a SEQUENCE.
fn fields(der: &[u8]) -> Option<Vec<Vec<u8>>> {
    yasna::parse_der(der, |sequence| sequence.collect_sequence_of(|field| field.read_der())).ok()
}

fn sequence(fields: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|sequence| fields.iter().for_each(|field| sequence.next().write_der(field)));
    })
}
