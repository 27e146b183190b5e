//! Approver, signer and authenticator together, on seeded requests with repeated, grouped and oddly encoded attributes.

use keelson_edge::tls::PeerIdentity;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rcgen::PublicKeyData as _;

use super::*;
use crate::certificates;

const NOW: i64 = 1_800_000_000;
const USERS: [&str; 6] =
    ["system:node:a", "system:node:b", "system:kube-controller-manager", "z", "", "system:node:a\0z"];
const GROUPS: [&str; 4] = ["system:nodes", "system:nodes", "system:masters", ""];
const BMP_STRING: u8 = 30;
/// UTF8String, PrintableString, T61String, IA5String, OCTET STRING and BMPString.
const ENCODINGS: [u8; 8] = [12, 12, 12, 19, 20, 22, 4, BMP_STRING];

/// A value with a tag. Unlike a DER writer, it leaves a set unsorted.
fn tagged(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut value = construct_der(|writer| writer.write_bytes(content));
    value[0] = tag;
    value
}

fn attribute(random: &mut StdRng) -> Vec<u8> {
    let number = *[3, 3, 3, 10, 10, 11, 5, 41].choose(random).unwrap();
    let text = *if number == 10 { &GROUPS[..] } else { &USERS }.choose(random).unwrap();
    let value = match *ENCODINGS.choose(random).unwrap() {
        BMP_STRING => tagged(BMP_STRING, &text.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<_>>()),
        tag => tagged(tag, text.as_bytes()),
    };
    tagged(0x30, &[tagged(6, &[0x55, 4, number]), value].concat())
}

fn request(random: &mut StdRng, key: &KeyPair) -> String {
    let mut subject = Vec::new();
    for _ in 0..random.random_range(1..5) {
        let set: Vec<u8> = (0..random.random_range(1..3)).flat_map(|_| attribute(random)).collect();
        subject.extend(tagged(0x31, &set));
    }
    let info = [tagged(2, &[0]), tagged(0x30, &subject), key.subject_public_key_info(), tagged(0xa0, &[])];
    let info = tagged(0x30, &info.concat());
    let signature = tagged(3, &[vec![0], key.sign(&info).unwrap()].concat());
    let whole = tagged(0x30, &[info, construct_der(algorithm), signature].concat());
    keelson_x509::pem::block("CERTIFICATE REQUEST", &whole)
}

#[test]
fn the_identity_of_a_certificate_is_the_one_that_was_approved() {
    let folder = tempfile::tempdir().unwrap();
    let made = certificates::ensure(folder.path(), &[], Duration::from_secs(NOW.unsigned_abs())).unwrap();
    let authority = CertificateDer::from_pem_file(&made.ca).unwrap();
    let ca_key = KeyPair::from_pem(&fs::read_to_string(made.ca.with_extension("key")).unwrap()).unwrap();
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
    let usages = ["client auth", "digital signature"].map(str::to_owned);
    let mut nodes = 0;
    for seed in 0..2000 {
        let text = request(&mut StdRng::seed_from_u64(seed), &key);
        let Ok(mut approved) = CertificateRequest::read(text.as_bytes()) else { continue };
        let wanted = SigningRequest { request: &approved, usages: &usages, lifetime: SHORT };
        let issued = signed(&wanted, &authority, &ca_key, &[1; 16], NOW).unwrap();
        let mut holder = PeerIdentity::parse(&issued.into()).unwrap();
        if approved.kubelet_client_error(&usages).is_none() {
            nodes += 1;
            assert!(holder.common_name.starts_with("system:node:"), "seed {seed}: {holder:?}");
            assert_eq!(holder.organizations, ["system:nodes"], "seed {seed}");
        }
        approved.organizations.sort();
        holder.organizations.sort();
        assert_eq!(holder.common_name, approved.common_name, "seed {seed}");
        assert_eq!(holder.organizations, approved.organizations, "seed {seed}");
    }
    assert!(nodes > 50, "only {nodes} requests were a node's");
}
