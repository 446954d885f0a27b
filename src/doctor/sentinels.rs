//! Judges the answers of the sentinels in the URL.

use super::certificate;
use super::finding::{Finding, Severity};
use crate::routing::{SentinelReport, SentinelState};

/// With this many sentinels, a majority is left when one of them fails.
const MIN_SENTINELS: u64 = 3;

/// Judges the reports on all sentinels of the URL: whether enough of them answer, and how long
/// their certificates are valid.
pub(crate) fn judge(reports: &[SentinelReport]) -> Vec<Finding> {
    let certificates = reports.iter().filter_map(|one| certificate::judge(&one.name, one.validity));
    let problems = certificates.filter(|finding| finding.severity > Severity::Fine);
    std::iter::once(availability(reports)).chain(problems).collect()
}

fn availability(reports: &[SentinelReport]) -> Finding {
    let good = |one: &SentinelReport| matches!(one.state, SentinelState::Backed { .. });
    let present = reports.iter().filter(|one| good(one)).count();
    let found = format!("{present} of {} in the URL answer and see a majority", reports.len());
    let known = reports.iter().filter_map(|one| one.state.sentinels()).max();
    let bad: Vec<_> = reports.iter().filter(|one| !good(one)).collect();
    if present == 0 {
        let found = format!("{found}: {}", list(&bad));
        return Finding::danger(
            "sentinels",
            found,
            "clients cannot find the master: they cannot acquire locks, and locks that are held are lost",
            "start at least a majority of the sentinels, and check that this host can reach them",
        );
    }
    if !bad.is_empty() {
        let found = format!("{found}; {}", list(&bad));
        // Removing a sentinel that the others still count would leave the URL with too few for a
        // majority.
        let fix = if known.is_some_and(|known| known <= present as u64) {
            "start the missing sentinel, or remove it from the URL"
        } else {
            "start the missing sentinel; if it is retired, run SENTINEL RESET on the others, and list all that remain in \
             the URL"
        };
        return Finding::warning(
            "sentinels",
            found,
            "without a majority of the sentinels, clients trust no master; each missing one also delays new clients by \
             half a second",
            fix,
        );
    }
    if known.is_some_and(|known| known < MIN_SENTINELS) {
        return Finding::warning(
            "sentinels",
            format!("there are only {}", known.unwrap_or_default()),
            "if one of them fails, or the network to it, no majority is left and all locks are lost",
            "run at least three sentinels, on hosts that do not fail together",
        );
    }
    Finding::fine("sentinels", found)
}

fn list(bad: &[&SentinelReport]) -> String {
    let of = |SentinelReport { name, state, .. }: &&SentinelReport| match state {
        SentinelState::Away(error) => format!("{name}: {error}"),
        SentinelState::Unknown => format!("{name} does not know the master"),
        SentinelState::CutOff { .. } => format!("{name} sees no majority"),
        SentinelState::Backed { .. } => name.clone(),
    };
    bad.iter().map(of).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::base::error::{Error, Status};
    use crate::redis::transport::Validity;

    #[test]
    fn the_certificate_of_each_sentinel_is_judged() {
        let report = |(at, validity)| SentinelReport {
            name: format!("h{at}"),
            state: SentinelState::Backed { sentinels: Some(3) },
            validity,
        };
        let validities = [Some(Validity::Good), Some(Validity::Ends(Duration::from_secs(1))), None];
        let reports: Vec<_> = validities.into_iter().enumerate().map(report).collect();
        let [all, one] = judge(&reports).try_into().unwrap();
        assert_eq!(all.severity, Severity::Fine, "{all:?}");
        assert_eq!(one.subject, "certificate");
        assert!(one.found.contains("h1"), "{one:?}");
    }

    #[test]
    fn missing_sentinels_are_named() {
        let away = || SentinelState::Away(Error::new(Status::Refused, "refused"));
        let backed = |sentinels| SentinelState::Backed { sentinels };
        for (reports, severity, part) in [
            (vec![backed(Some(3)), backed(Some(3))], Severity::Fine, "2 of 2"),
            (vec![backed(None)], Severity::Fine, "1 of 1"),
            (vec![backed(Some(1))], Severity::Warning, "there are only 1"),
            (vec![backed(Some(3)), away()], Severity::Warning, "h1: refused"),
            (vec![backed(Some(3)), SentinelState::Unknown], Severity::Warning, "h1 does not know"),
            (
                vec![SentinelState::CutOff { sentinels: Some(3) }, away()],
                Severity::Danger,
                "h0 sees no",
            ),
        ] {
            let report = |(at, state)| SentinelReport {
                name: format!("h{at}"),
                state,
                validity: Some(Validity::Good),
            };
            let reports: Vec<_> = reports.into_iter().enumerate().map(report).collect();
            let [finding] = judge(&reports).try_into().unwrap();
            assert_eq!(finding.severity, severity, "{finding:?}");
            assert!(finding.found.contains(part), "{finding:?}");
        }
    }
}
