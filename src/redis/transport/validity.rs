//! How long a server's certificate stays valid.

use std::time::Duration;

/// Certificates that stay valid for longer count as good.
pub(crate) const HORIZON: Duration = Duration::from_secs(30 * 24 * 3600);

/// How long a certificate chain stays valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "tls"), allow(dead_code))]
pub(crate) enum Validity {
    /// All certificates of the chain stay valid for at least [`HORIZON`].
    Good,
    /// The time left until the first certificate of the chain expires.
    Ends(Duration),
    /// The client does not check certificates.
    Unverified,
}
