//! Judges how long certificates are still valid.

use std::time::Duration;

use super::finding::Finding;
use crate::redis::transport::{HORIZON, Validity};

const SUBJECT: &str = "certificate";
const DAY: Duration = Duration::from_secs(24 * 3600);
/// A certificate that expires sooner than this is a danger: the person who renews it may be away
/// for that long.
const URGENT: Duration = Duration::from_secs(3 * 24 * 3600);

/// Judges the certificate of the server `whose`. Returns `None` without TLS.
pub(super) fn judge(whose: &str, validity: Option<Validity>) -> Option<Finding> {
    Some(match validity? {
        Validity::Good => {
            let days = HORIZON.as_secs() / DAY.as_secs();
            Finding::fine(
                SUBJECT,
                format!("the certificate of {whose} is valid for at least {days} days"),
            )
        }
        Validity::Ends(left) => ends(whose, left),
        Validity::Unverified => Finding::warning(
            SUBJECT,
            format!("the certificate of {whose} is not verified"),
            "an attacker on the network can read and change everything, including the password",
            "remove tls_insecure_no_verification, and set tls_ca_file to the CA certificate",
        ),
    })
}

/// Judges the certificate of this client, which a server may ask for.
pub(crate) fn judge_own(validity: Validity) -> Finding {
    const SUBJECT: &str = "client certificate";
    let Validity::Ends(left) = validity else {
        let days = HORIZON.as_secs() / DAY.as_secs();
        return Finding::fine(SUBJECT, format!("it is valid for at least {days} days"));
    };
    let found = if left.is_zero() {
        "it has expired".to_owned()
    } else {
        format!("it expires in {}", span(left))
    };
    let why = "after that, a server that asks for a certificate refuses this client";
    let fix = "renew it. Running programs read the changed files, and use them for new connections";
    by_urgency(left, SUBJECT, found, why, fix)
}

fn ends(whose: &str, left: Duration) -> Finding {
    let found = format!("the certificate of {whose}, or of its CA, expires in {}", span(left));
    let why = "after that, no client can connect, so no client can acquire a lock";
    let fix = "renew it, and let the server read it: CONFIG SET tls-cert-file, or a restart";
    by_urgency(left, SUBJECT, found, why, fix)
}

fn by_urgency(left: Duration, subject: &str, found: String, why: &str, fix: &str) -> Finding {
    if left < URGENT {
        Finding::danger(subject, found, why, fix)
    } else {
        Finding::warning(subject, found, why, fix)
    }
}

fn span(left: Duration) -> String {
    match left.as_secs() / 3600 {
        0 => "less than an hour".to_owned(),
        hours @ 1..48 => format!("{hours} hours"),
        hours => format!("{} days", hours / 24),
    }
}

#[cfg(test)]
mod tests {
    use super::super::finding::Severity;
    use super::*;

    #[test]
    fn a_certificate_that_expires_sooner_is_worse() {
        use Severity::*;
        let hours = |hours: u64| Validity::Ends(Duration::from_secs(hours * 3600 + 1));
        for (validity, severity, part) in [
            (Validity::Good, Fine, "valid for at least 30 days"),
            (hours(29 * 24), Warning, "in 29 days"),
            (hours(72), Warning, "in 3 days"),
            (hours(71), Danger, "in 2 days"),
            (hours(30), Danger, "in 30 hours"),
            (hours(0), Danger, "less than an hour"),
            (Validity::Unverified, Warning, "not verified"),
        ] {
            let finding = judge("h:1", Some(validity)).unwrap();
            assert_eq!(finding.severity, severity, "{finding:?}");
            assert!(finding.found.contains(part) && finding.found.contains("h:1"), "{finding:?}");
        }
        assert_eq!(judge("h:1", None), None);
        let own = |validity| judge_own(validity).severity;
        assert_eq!([Validity::Good, hours(80), hours(1)].map(own), [Fine, Warning, Danger]);
        assert!(judge_own(Validity::Ends(Duration::ZERO)).found.contains("has expired"));
    }
}
