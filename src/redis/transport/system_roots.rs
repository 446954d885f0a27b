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
        return rustls_native_certs::load_native_certs().certs;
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
