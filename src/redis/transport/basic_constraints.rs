//! Reads whether a certificate may sign others. webpki does not look at that in a trusted one.

use yasna::{ASN1Result, BERReader, Tag};

/// The object identifier of the extension "basic constraints".
const BASIC_CONSTRAINTS: [u64; 4] = [2, 5, 29, 19];
/// The object identifier of the extension "key usage".
const KEY_USAGE: [u64; 4] = [2, 5, 29, 15];
/// The bit `keyCertSign` in the first byte of a key usage.
const KEY_CERT_SIGN: u8 = 0x04;
/// The tag of a certificate's version (RFC 5280, section 4.1).
const VERSION: u64 = 0;
/// The number that stands for version 3.
const VERSION_3: u8 = 2;
/// The tag of a certificate's list of extensions.
const EXTENSIONS: u64 = 3;

/// Whether the certificate is not that of a CA, so that its key must not vouch for other
/// certificates. This is the case if its basic constraints say `CA:FALSE`.
///
/// RFC 5280, section 4.2.1.9, says the same of a version 3 certificate without basic constraints.
/// But home-made CAs often lack them, so such a certificate still counts as a CA if it is
/// self-issued or has the key usage `keyCertSign`.
pub(super) fn is_end_entity(certificate: &[u8]) -> bool {
    read_is_end_entity(certificate) == Ok(true)
}

fn read_is_end_entity(certificate: &[u8]) -> ASN1Result<bool> {
    let Some(signed_part) = fields(certificate)?.into_iter().next() else { return Ok(false) };
    let signed_fields = fields(&signed_part)?;
    if let Some(constraints) = extension(&signed_fields, BASIC_CONSTRAINTS)? {
        // The flag "CA" comes first, and is left out if it is false.
        let is_true = |flag: &Vec<u8>| yasna::parse_ber(flag, |it| it.read_bool()) == Ok(true);
        return Ok(!fields(&constraints)?.first().is_some_and(is_true));
    }
    // A certificate of version 1 has no field for its version, and is therefore shorter.
    let [version, _serial, _algorithm, issuer, _validity, subject, _key, ..] = &signed_fields[..]
    else {
        return Ok(false);
    };
    let version = yasna::parse_ber(version, |field| {
        field.read_tagged(Tag::context(VERSION), |number| number.read_u8())
    })?;
    Ok(version == VERSION_3 && issuer != subject && !has_key_cert_sign(&signed_fields)?)
}

fn has_key_cert_sign(signed_fields: &[Vec<u8>]) -> ASN1Result<bool> {
    let Some(usage) = extension(signed_fields, KEY_USAGE)? else { return Ok(false) };
    let (bits, _) = yasna::parse_ber(&usage, |usage| usage.read_bitvec_bytes())?;
    Ok(bits.first().is_some_and(|byte| byte & KEY_CERT_SIGN != 0))
}

/// The encoded value of an extension. `None` if the certificate lacks the extension.
fn extension(signed_fields: &[Vec<u8>], wanted: [u64; 4]) -> ASN1Result<Option<Vec<u8>>> {
    let Some(last_field) = signed_fields.last() else { return Ok(None) };
    let extensions = yasna::parse_ber(last_field, |field| {
        field.read_tagged(Tag::context(EXTENSIONS), |list| list.read_der())
    });
    let Ok(extensions) = extensions else { return Ok(None) };
    for extension in fields(&extensions)? {
        // The flag "critical" may stand between the id and the value.
        let [id, .., value] = &fields(&extension)?[..] else { continue };
        if yasna::parse_ber(id, |id| id.read_oid())?.components()[..] == wanted {
            return yasna::parse_ber(value, |value| value.read_bytes()).map(Some);
        }
    }
    Ok(None)
}

/// Splits a sequence into its fields, which stay encoded.
fn fields(sequence: &[u8]) -> ASN1Result<Vec<Vec<u8>>> {
    yasna::parse_ber(sequence, |reader: BERReader| {
        reader.collect_sequence_of(|field| field.read_der())
    })
}
