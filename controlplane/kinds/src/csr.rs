//! Parses certificate requests (PKCS #10) and checks whether they are valid for a kubelet.
//!
//! # Invariants
//! - The errors are upstream's, word for word.
//!
//! Source: k8s.io/kubernetes `pkg/apis/certificates/helpers.go`; Go's `crypto/x509` (`parseASN1String`).

use x509_parser::asn1_rs::Tag;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::pem::parse_x509_pem;
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::x509::AttributeTypeAndValue;

/// A parsed certificate request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateRequest {
    /// The request itself, DER.
    pub der: Vec<u8>,
    /// The subject's common name: the user.
    pub common_name: String,
    /// The subject's organizations: the groups.
    pub organizations: Vec<String>,
    names: SubjectAltNames,
}

/// The types of subject alternative names that are requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct SubjectAltNames {
    dns_names: bool,
    addresses: bool,
    emails: bool,
    uris: bool,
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
        let subject = &request.certification_request_info.subject;
        let groups = subject.iter_organization().map(text).collect::<Result<_, _>>()?;
        let name = subject.iter_common_name().last().map_or_else(|| Ok(String::new()), text)?;
        let mut names = SubjectAltNames::default();
        for extension in request.requested_extensions().into_iter().flatten() {
            let ParsedExtension::SubjectAlternativeName(others) = extension else { continue };
            for other in &others.general_names {
                match other {
                    GeneralName::DNSName(_) => names.dns_names = true,
                    GeneralName::IPAddress(_) => names.addresses = true,
                    GeneralName::RFC822Name(_) => names.emails = true,
                    GeneralName::URI(_) => names.uris = true,
                    _ => {}
                }
            }
        }
        Ok(CertificateRequest { common_name: name, organizations: groups, names, der: block.contents })
    }

    /// Why this is not a valid kubelet client request.
    pub fn kubelet_client_error(&self, usages: &[String]) -> Option<&'static str> {
        let SubjectAltNames { dns_names: hosts, addresses, emails: mails, uris: links } = self.names;
        let checks = [
            (self.organizations != ["system:nodes"], "subject organization is not system:nodes"),
            (hosts, "DNS subjectAltNames are not allowed"),
            (mails, "Email subjectAltNames are not allowed"),
            (addresses, "IP subjectAltNames are not allowed"),
            (links, "URI subjectAltNames are not allowed"),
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
        let SubjectAltNames { dns_names: hosts, addresses, emails: mails, uris: links } = self.names;
        let checks = [
            (self.organizations != ["system:nodes"], "subject organization is not system:nodes"),
            (!hosts && !addresses, "DNS or IP subjectAltName is required"),
            (mails, "Email subjectAltNames are not allowed"),
            (links, "URI subjectAltNames are not allowed"),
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
