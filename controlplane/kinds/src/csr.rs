//! Parses certificate requests (PKCS #10) and checks whether they are valid for a kubelet.
//!
//! # Invariants
//! - The errors are upstream's, word for word.
//! - A [`CertificateRequest`] is all that admission, approvers and signer know of a request. It keeps no bytes to parse again.
//!
//! Source: k8s.io/kubernetes `pkg/apis/certificates/helpers.go`; Go's `crypto/x509` (`parseASN1String`).

use std::net::IpAddr;

use x509_parser::asn1_rs::Tag;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::pem::parse_x509_pem;
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::x509::AttributeTypeAndValue;

use crate::validate::is_signed;

/// A parsed certificate request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateRequest {
    /// The subject's common name: the user. Of several it is the last, as in Go.
    pub common_name: String,
    /// The subject's organizations: the groups.
    pub organizations: Vec<String>,
    /// The rest of the subject.
    pub details: SubjectDetails,
    /// The subject alternative names.
    pub names: SubjectAltNames,
    /// The SubjectPublicKeyInfo, DER.
    pub key_info: Vec<u8>,
    /// The key in it; for a curve, the point.
    pub public_key: Vec<u8>,
    /// Whether that key has signed the request.
    pub is_signed: bool,
}

/// The attributes of Go's `pkix.Name` that are no part of an identity. Others are dropped, since some grant privileges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubjectDetails {
    pub countries: Vec<String>,
    pub units: Vec<String>,
    pub localities: Vec<String>,
    pub provinces: Vec<String>,
    pub streets: Vec<String>,
    pub postal_codes: Vec<String>,
    pub serial_number: Option<String>,
}

/// Subject alternative names, by their types.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubjectAltNames {
    pub hosts: Vec<String>,
    pub addresses: Vec<IpAddr>,
    pub emails: Vec<String>,
    pub uris: Vec<String>,
}

impl SubjectAltNames {
    /// Sorts names by their types, and drops those of other types.
    ///
    /// # Errors
    /// An address has neither 4 nor 16 bytes.
    pub fn of<'a, 'b: 'a>(all: impl Iterator<Item = &'a GeneralName<'b>>) -> Result<SubjectAltNames, String> {
        let mut names = SubjectAltNames::default();
        for name in all {
            match *name {
                GeneralName::DNSName(host) => names.hosts.push(host.to_owned()),
                GeneralName::RFC822Name(email) => names.emails.push(email.to_owned()),
                GeneralName::URI(uri) => names.uris.push(uri.to_owned()),
                GeneralName::IPAddress(&[a, b, c, d]) => names.addresses.push([a, b, c, d].into()),
                GeneralName::IPAddress(bytes) => {
                    let malformed = |_| format!("x509: cannot parse IP address of length {}", bytes.len());
                    names.addresses.push(<[u8; 16]>::try_from(bytes).map_err(malformed)?.into());
                }
                _ => {}
            }
        }
        Ok(names)
    }
}

impl CertificateRequest {
    /// Reads a request, PEM.
    ///
    /// # Errors
    /// The input is not a valid request.
    pub fn read(pem: &[u8]) -> Result<CertificateRequest, String> {
        let block = parse_x509_pem(pem).ok().map(|(_, block)| block);
        let block = block.filter(|block| block.label == "CERTIFICATE REQUEST");
        let block = block.ok_or("PEM block type must be CERTIFICATE REQUEST")?;
        let (_, request) =
            X509CertificationRequest::from_der(&block.contents).map_err(|error| error.to_string())?;
        let info = &request.certification_request_info;
        let subject = &info.subject;
        // The attributes of X.520 are 2.5.4.NUMBER.
        let detail = |number: u8| -> Vec<String> {
            let found =
                subject.iter_attributes().filter(|part| part.attr_type().as_bytes() == [0x55, 4, number]);
            found.filter_map(|part| text(part).ok()).collect()
        };
        let extensions = request.requested_extensions().into_iter().flatten();
        let names = extensions.filter_map(|extension| match extension {
            ParsedExtension::SubjectAlternativeName(names) => Some(&names.general_names),
            _ => None,
        });
        Ok(CertificateRequest {
            organizations: subject.iter_organization().map(text).collect::<Result<_, _>>()?,
            common_name: subject.iter_common_name().last().map(text).transpose()?.unwrap_or_default(),
            details: SubjectDetails {
                countries: detail(6),
                units: detail(11),
                localities: detail(7),
                provinces: detail(8),
                streets: detail(9),
                postal_codes: detail(17),
                serial_number: detail(5).pop(),
            },
            names: SubjectAltNames::of(names.flatten())?,
            key_info: info.subject_pki.raw.to_vec(),
            public_key: info.subject_pki.subject_public_key.data.to_vec(),
            is_signed: is_signed(&request),
        })
    }

    /// Why this is not a valid kubelet client request.
    pub fn kubelet_client_error(&self, usages: &[String]) -> Option<&'static str> {
        let SubjectAltNames { hosts, addresses, emails, uris } = &self.names;
        let checks = [
            (self.organizations != ["system:nodes"], "subject organization is not system:nodes"),
            (!hosts.is_empty(), "DNS subjectAltNames are not allowed"),
            (!emails.is_empty(), "Email subjectAltNames are not allowed"),
            (!addresses.is_empty(), "IP subjectAltNames are not allowed"),
            (!uris.is_empty(), "URI subjectAltNames are not allowed"),
            (!self.is_of_node(), "subject common name does not begin with system:node:"),
            (
                !has_kubelet_usages(usages, "client auth"),
                "usages did not match [client auth digital signature key encipherment]",
            ),
        ];
        checks.into_iter().find_map(|(is_wrong, message)| is_wrong.then_some(message))
    }

    /// Why this is not a valid kubelet serving request.
    pub fn kubelet_serving_error(&self, usages: &[String]) -> Option<&'static str> {
        let SubjectAltNames { hosts, addresses, emails, uris } = &self.names;
        let checks = [
            (self.organizations != ["system:nodes"], "subject organization is not system:nodes"),
            (hosts.is_empty() && addresses.is_empty(), "DNS or IP subjectAltName is required"),
            (!emails.is_empty(), "Email subjectAltNames are not allowed"),
            (!uris.is_empty(), "URI subjectAltNames are not allowed"),
            (
                !has_kubelet_usages(usages, "server auth"),
                "usages did not match [digital signature key encipherment server auth]",
            ),
            (!self.is_of_node(), "subject common name does not begin with system:node:"),
        ];
        checks.into_iter().find_map(|(is_wrong, message)| is_wrong.then_some(message))
    }

    fn is_of_node(&self) -> bool {
        self.common_name.starts_with("system:node:")
    }
}

/// Decodes a subject attribute. Legacy string encodings count too: other parsers read them, and would find a group in the
/// certificate that was overlooked here.
fn text(part: &AttributeTypeAndValue<'_>) -> Result<String, String> {
    let bytes = part.as_slice();
    match part.attr_value().tag() {
        Tag::T61String => Ok(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString if bytes.len().is_multiple_of(2) => {
            let units = bytes.chunks_exact(2).map(|unit| u16::from_be_bytes([unit[0], unit[1]]));
            let text: Result<String, _> = char::decode_utf16(units).collect();
            let text = text.map_err(|_| "invalid BMPString")?;
            Ok(text.strip_suffix('\0').unwrap_or(&text).to_owned())
        }
        _ => part.as_str().map(str::to_owned).map_err(|error| error.to_string()),
    }
}

/// Exactly digital signature and `authentication`, plus optional key encipherment.
fn has_kubelet_usages(usages: &[String], authentication: &str) -> bool {
    let needed = ["digital signature", authentication];
    needed.iter().all(|needed| usages.iter().any(|usage| usage == needed))
        && usages.iter().all(|usage| needed.contains(&usage.as_str()) || usage == "key encipherment")
}

/// The expiry of the first certificate in a PEM text, in Unix seconds; none if it does not parse.
pub fn certificate_not_after(pem: &[u8]) -> Option<i64> {
    let (_, block) = parse_x509_pem(pem).ok()?;
    let (_, certificate) = X509Certificate::from_der(&block.contents).ok()?;
    Some(certificate.validity().not_after.timestamp())
}
