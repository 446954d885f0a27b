//! The CA certificates of the system.
//!
//! macOS has them in the keychain, whose framework crashes in a forked child. Prebuilt packages are
//! linked without Apple's frameworks. In both cases the certificates come from a file.

use std::env;
use std::path::PathBuf;

use rustls::pki_types::CertificateDer;

use super::pem;
use crate::base::pem_source::PemSource;

/// Part of every macOS. It lacks what an administrator has added to the keychain.
const MACOS_BUNDLE: &str = "/etc/ssl/cert.pem";

/// Loads the CA certificates of the system, leaving out those that cannot be read.
pub(super) fn load() -> Vec<CertificateDer<'static>> {
    // This needs `cfg` and not only `if`: any mention of `rustls_native_certs` links Apple's
    // frameworks, even if it is never called.
    #[cfg(not(all(target_os = "macos", portalock_prebuilt)))]
    if is_native_store_safe() {
        let mut found = rustls_native_certs::load_native_certs().certs;
        found.extend(behind_byte_order_marks());
        return found;
    }
    // `SSL_CERT_DIR` and `SSL_CERT_FILE` mean the same here as in `rustls_native_certs`.
    let directories = env::var_os("SSL_CERT_DIR").unwrap_or_default();
    let directories: Vec<_> =
        env::split_paths(&directories).filter(|path| !path.as_os_str().is_empty()).collect();
    let bundle = directories.is_empty().then(|| MACOS_BUNDLE.into());
    let file = env::var_os("SSL_CERT_FILE").map(PathBuf::from).or(bundle);
    let in_file = file.map(|path| pem::certificates(&PemSource::File(path)));
    directories.iter().map(|path| pem::directory(path)).chain(in_file).flatten().flatten().collect()
}

/// The message for a system without usable CA certificates. It names the environment variables
/// that have replaced the system's own certificates, if there are any.
pub(super) fn why_none() -> String {
    if let Some(Err(error)) = cert_file().map(|path| pem::certificates(&PemSource::File(path))) {
        return format!("SSL_CERT_FILE is set, but {}", error.message());
    }
    let variables: Vec<_> = ["SSL_CERT_FILE", "SSL_CERT_DIR"]
        .into_iter()
        .filter(|name| env::var_os(name).is_some())
        .collect();
    if variables.is_empty() {
        return "the system has no CA certificates; set tls_ca_file to a file that has some".into();
    }
    format!(
        "no CA certificates were found in {}; correct the path, or set tls_ca_file",
        variables.join(" or ")
    )
}

/// The certificates in `SSL_CERT_FILE` whose line begins with a byte-order mark. OpenSSL reads
/// them, but `rustls_native_certs` does not. The lenient reader for `tls_ca_file` would trust more
/// than OpenSSL does, such as a certificate that someone has disabled by indenting it.
#[cfg(not(all(target_os = "macos", portalock_prebuilt)))]
fn behind_byte_order_marks() -> Vec<CertificateDer<'static>> {
    use rustls::pki_types::pem::PemObject;
    let bytes = cert_file().and_then(|path| std::fs::read(path).ok()).unwrap_or_default();
    let first = |part: &str| CertificateDer::from_pem_slice(part.as_bytes()).ok();
    let text = format!("\n{}", String::from_utf8_lossy(&bytes));
    text.split("\n\u{feff}").skip(1).filter_map(first).collect()
}

/// The path in `SSL_CERT_FILE`. `None` unless it names a regular file, because a pipe cannot be
/// read a second time.
fn cert_file() -> Option<PathBuf> {
    env::var_os("SSL_CERT_FILE").map(PathBuf::from).filter(|path| path.is_file())
}

/// Whether the keychain can be used without a crash: the process has called `exec` since its fork.
/// The kernel is asked, because the library does not see a fork that comes before its first use.
#[cfg(all(target_os = "macos", not(portalock_prebuilt)))]
fn is_native_store_safe() -> bool {
    const PROC_FLAG_EXEC: u32 = 0x4000; // From <sys/proc_info.h>.
    const SIZE: libc::c_int = size_of::<libc::proc_bsdinfo>() as libc::c_int;
    // SAFETY: the structure has only numbers, and the call writes at most its size. After a failure
    // no flag is set.
    unsafe {
        let mut info: libc::proc_bsdinfo = std::mem::zeroed();
        libc::proc_pidinfo(libc::getpid(), libc::PROC_PIDTBSDINFO, 0, (&raw mut info).cast(), SIZE);
        info.pbi_flags & PROC_FLAG_EXEC != 0
    }
}

#[cfg(not(target_os = "macos"))]
fn is_native_store_safe() -> bool {
    !cfg!(like_macos) || crate::base::fork::Generation::now().number() == 0
}
