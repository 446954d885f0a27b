//! Reads whether a certificate may sign others. webpki does not look at that in a trusted one.

use yasna::{ASN1Result, BERReader, Tag};

/// The object identifier of the extension "basic constraints".
const BASIC_CONSTRAINTS: [u64; 4] = [2, 5, 29, 19];
/// The tag of a certificate's list of extensions (RFC 5280, section 4.1).
const EXTENSIONS: u64 = 3;

/// Whether the certificate has the extension, and that says `CA:FALSE`.
pub(super) fn denies_being_ca(certificate: &[u8]) -> bool {
    is_ca(certificate) == Ok(Some(false))
}

/// `None` if the certificate lacks the extension.
fn is_ca(certificate: &[u8]) -> ASN1Result<Option<bool>> {
    let Some(signed_part) = fields(certificate)?.into_iter().next() else { return Ok(None) };
    let Some(last_field) = fields(&signed_part)?.pop() else { return Ok(None) };
    let extensions = yasna::parse_ber(&last_field, |field| {
        field.read_tagged(Tag::context(EXTENSIONS), |list| list.read_der())
    });
    let Ok(extensions) = extensions else { return Ok(None) };
    for extension in fields(&extensions)? {
        // The flag "critical" may stand between the id and the value.
        let [id, .., value] = &fields(&extension)?[..] else { continue };
        if yasna::parse_ber(id, |id| id.read_oid())?.components()[..] == BASIC_CONSTRAINTS {
            let constraints = fields(&yasna::parse_ber(value, |value| value.read_bytes())?)?;
            // The flag comes first, and is left out if it is false.
            let is_true = |flag: &Vec<u8>| yasna::parse_ber(flag, |it| it.read_bool()) == Ok(true);
            return Ok(Some(constraints.first().is_some_and(is_true)));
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
