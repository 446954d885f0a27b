//! Locks over TLS, with certificates that the tests make.

mod files;
mod mangled;
mod passing_faults;
mod texts;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use portalock::{Client, ClientOptions, Status};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, ExtendedKeyUsagePurpose, IsCa,
    date_time_ymd,
};

use crate::api::timeouts::assert_acquires_free_locks;
use crate::support::fake::Fake;
use crate::support::process::succeed;
use crate::support::proxy::Proxy;
use crate::support::timing::at_most;
use crate::support::tls::{Authority, Secure};
use crate::support::wait_until;
use crate::{LONG, failure, lock, ms, soon, wait};

/// The clients that the tests use for a server with TLS.
trait Clients {
    fn client(&self, set: impl FnOnce(&mut ClientOptions)) -> Client;
    fn trusting(&self, authority: &Authority) -> Client;
}

impl Clients for Secure {
    fn client(&self, set: impl FnOnce(&mut ClientOptions)) -> Client {
        let mut options = ClientOptions::new();
        set(&mut options);
        Client::new(&self.url(), options).unwrap()
    }

    fn trusting(&self, authority: &Authority) -> Client {
        self.client(|options| {
            options.tls_ca_file(authority.ca());
        })
    }
}

/// Checks that the client refuses the server at once and for good. Returns the message.
fn refusal(client: &Client) -> String {
    let error = failure(client.ping(LONG));
    let begun = Instant::now();
    let acquire = failure(lock(client, "job").acquire(wait(15_000)));
    assert!(begun.elapsed() < ms(10_000), "the acquire was tried again");
    for error in [&error, &acquire] {
        assert_eq!(error.status(), Status::Tls, "{error}");
        assert!(!error.is_retryable());
    }
    acquire.to_string()
}

/// Runs a shell script in the authority's folder. Returns its output.
fn run_openssl(authority: &Authority, script: &str) -> String {
    let mut shell = Command::new("sh");
    succeed("openssl", shell.args(["-c", script]).current_dir(authority.file("")), LONG)
}

/// Makes a self-signed certificate of X.509 version 1, which rcgen cannot. Returns its file and
/// that of its key. They replace those of the previous call.
fn of_version_1(authority: &Authority, curve: &str) -> (PathBuf, PathBuf) {
    // Since OpenSSL 3.2, version 1 needs an option. Before that, it is the version without
    // extensions.
    let request = format!(
        "openssl req -x509 -config /dev/null -subj /CN=own -nodes -keyout own.key -out own.pem \
         -newkey ec -pkeyopt ec_paramgen_curve:{curve}"
    );
    let script = format!("{request} -x509v1 || {request}; openssl x509 -in own.pem -text");
    let text = run_openssl(authority, &script);
    assert!(text.contains("Version: 1 "), "{text}");
    (authority.file("own.pem"), authority.file("own.key"))
}

#[test]
fn locks_hand_overs_and_observers_work_over_tls() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "no");
    let [one, two] = [(); 2].map(|()| secure.trusting(&authority));
    one.ping(LONG).unwrap();
    let [held, waiting] = [lock(&one, "job"), lock(&two, "job")];
    held.acquire(wait(10_000)).unwrap();
    assert_eq!(failure(waiting.try_acquire()).status(), Status::Locked);
    let [holder] = two.holders("job", soon()).unwrap().try_into().unwrap();
    assert_eq!(Some(holder.id), held.holder_id());
    held.verify(LONG).unwrap();
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| waiting.acquire(wait(20_000)));
        assert!(wait_until(LONG, || secure.server.members("job") == 2));
        held.release().unwrap();
        waiter.join().unwrap().unwrap();
    });
    assert!(waiting.is_held() && !held.is_held());
    waiting.release_wait(LONG).unwrap();
    for _ in 0..200 {
        held.acquire(wait(10_000)).unwrap();
        held.release().unwrap();
    }
}

/// The TLS handshake adds round trips.
#[test]
fn a_timeout_below_the_round_trip_still_gets_a_free_lock() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "no");
    for span in [40, 150] {
        let path = Proxy::far(secure.port(), ms(span));
        let mut options = ClientOptions::new();
        options.tls_ca_file(authority.ca());
        let url = path.url().replace("redis://", "rediss://");
        assert_acquires_free_locks(&Client::new(&url, options).unwrap());
    }
}

#[test]
fn a_lock_over_tls_is_lost_with_its_server() {
    needs!(Tls);
    let authority = Authority::new();
    let mut secure = Secure::start(&authority, "no");
    let client = secure.trusting(&authority);
    let lock = lock(&client, "job");
    lock.acquire(wait(10_000)).unwrap();
    secure.server.kill();
    assert!(wait_until(LONG, || !lock.is_held()));
    assert_eq!(failure(lock.release()).status(), Status::Lost);
    secure.server.restart();
    lock.acquire(wait(10_000)).unwrap();
}

/// The server sends much more than one TLS record at a time.
#[test]
fn three_hundred_locks_share_one_tls_connection() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "no");
    let client = secure.client(|options| {
        options.tls_ca_file(authority.ca()).shared_connection(true);
    });
    let locks: Vec<_> = (0..300).map(|n| lock(&client, &format!("job-{n}"))).collect();
    std::thread::scope(|scope| {
        for some in locks.chunks(30) {
            scope.spawn(move || {
                for lock in some {
                    lock.acquire(wait(15_000)).unwrap();
                }
            });
        }
    });
    let other = secure.trusting(&authority);
    for (n, lock) in locks.iter().enumerate().step_by(60) {
        let [holder] = other.holders(&format!("job-{n}"), soon()).unwrap().try_into().unwrap();
        assert_eq!(Some(holder.id), lock.holder_id());
    }
    for lock in &locks {
        lock.release_wait(LONG).unwrap();
    }
}

#[test]
fn wrong_and_expired_certificates_are_refused() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "no");
    let unknown = Authority::new();
    let text = refusal(&secure.trusting(&unknown));
    assert!(text.contains("not signed by a trusted CA") && text.contains("tls_ca_file"), "{text}");

    let wrong = secure.client(|options| {
        options.tls_ca_file(authority.ca()).tls_server_name("other.example");
    });
    let text = refusal(&wrong);
    assert!(text.contains("is not valid for \"other.example\""), "{text}");

    let insecure = secure.client(|options| {
        options.tls_ca_file(unknown.ca()).tls_insecure_no_verification(true);
    });
    insecure.ping(LONG).unwrap();

    let expired = authority.certify("localhost", |params| {
        params.not_before = date_time_ymd(2000, 1, 1);
        params.not_after = date_time_ymd(2001, 1, 1);
    });
    let secure = Secure::showing(&authority, &expired, "no");
    let client = secure.client(|options| {
        options.tls_ca_file(authority.ca()).tls_server_name("localhost");
    });
    let text = refusal(&client);
    assert!(text.contains("has expired"), "{text}");
}

/// Redis's `utils/gen-test-certs.sh` makes a certificate of version 1.
#[test]
fn version_1_and_unknown_critical_extensions_are_accepted_only_without_verification() {
    needs!(Tls);
    let authority = Authority::new();
    let old = of_version_1(&authority, "P-256");
    let extended = authority.certify("127.0.0.1", |params| {
        let mut extension = CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5, 0]);
        extension.set_criticality(true);
        params.custom_extensions.push(extension);
    });
    for (files, ca, said) in
        [(&old, &old.0, "X.509 version 1"), (&extended, &authority.ca(), "cannot be accepted")]
    {
        let secure = Secure::showing(&authority, files, "no");
        for protocol in ["TLSv1.2", "TLSv1.3"] {
            secure.server.run::<()>(&["CONFIG", "SET", "tls-protocols", protocol]);
            let insecure = secure.client(|options| {
                options.tls_insecure_no_verification(true);
            });
            insecure.ping(LONG).unwrap();
            let text = refusal(&secure.client(|options| {
                options.tls_ca_file(ca);
            }));
            assert!(text.contains(said), "{text}");
        }
    }
}

#[test]
fn a_server_may_have_each_type_of_key() {
    needs!(Tls);
    let authority = Authority::new();
    let curves = ["P-256", "P-384"].map(|curve| format!("ec -pkeyopt ec_paramgen_curve:{curve}"));
    for key in [&curves[0], &curves[1], "ed25519", "rsa:2048"] {
        // The key also signs a certificate, which is checked with another list of algorithms.
        let request = format!("openssl req -x509 -config /dev/null -nodes -newkey {key}");
        let script = format!(
            "{request} -subj /CN=root -keyout root.key -out root.pem \
               -addext basicConstraints=critical,CA:true && \
             {request} -subj /CN=own -keyout own.key -out own.pem -CA root.pem -CAkey root.key \
               -addext subjectAltName=IP:127.0.0.1"
        );
        run_openssl(&authority, &script);
        let files = (authority.file("own.pem"), authority.file("own.key"));
        let secure = Secure::showing(&authority, &files, "no");
        for protocol in ["TLSv1.2", "TLSv1.3"] {
            secure.server.run::<()>(&["CONFIG", "SET", "tls-protocols", protocol]);
            let client = secure.client(|options| {
                options.tls_ca_file(authority.file("root.pem"));
            });
            client.ping(LONG).unwrap_or_else(|error| panic!("{key}, {protocol}: {error}"));
        }
    }
}

#[test]
fn tls_server_name_replaces_the_host_name() {
    needs!(Tls);
    let authority = Authority::new();
    let files = authority.certify("redis.example", |_| {});
    let secure = Secure::showing(&authority, &files, "no");
    let text = refusal(&secure.trusting(&authority));
    assert!(text.contains("is not valid for \"127.0.0.1\""), "{text}");
    let named = secure.client(|options| {
        options.tls_ca_file(authority.ca()).tls_server_name("redis.example");
    });
    lock(&named, "job").acquire(wait(10_000)).unwrap();
}

#[test]
fn a_server_can_demand_a_client_certificate() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "yes");
    let text = refusal(&secure.trusting(&authority));
    assert!(text.contains("it requires a client certificate"), "{text}");
    let (certificate, key) = authority.certify("me", |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    });
    let known = secure.client(|options| {
        options.tls_ca_file(authority.ca()).tls_client_certificate(&certificate, &key);
    });
    lock(&known, "job").acquire(wait(10_000)).unwrap();
    let unknown_authority = Authority::new();
    let of_unknown_authority = unknown_authority.certify("me", |_| {});
    let for_servers = authority.certify("me", |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    });
    for ((certificate, key), said) in [
        (of_unknown_authority, "the CA that signed this client's certificate"),
        (for_servers, "not valid for clients"),
    ] {
        let text = refusal(&secure.client(|options| {
            options.tls_ca_file(authority.ca()).tls_client_certificate(&certificate, &key);
        }));
        assert!(text.contains(said), "{text}");
    }
}

#[test]
fn a_mismatch_of_tls_and_plain_text_is_named() {
    needs!(Tls);
    let authority = Authority::new();
    let secure = Secure::start(&authority, "no");
    let url = format!("rediss://127.0.0.1:{}", secure.server.port());
    let mut options = ClientOptions::new();
    options.tls_ca_file(authority.ca()).connect_timeout(ms(500)).unwrap();
    let client = Client::new(&url, options).unwrap();
    let acquire = lock(&client, "job").acquire(wait(1_000));
    for error in [failure(client.ping(ms(500))), failure(acquire)] {
        assert_eq!(error.status(), Status::Unresponsive, "{error}");
        assert!(error.to_string().contains("does not speak TLS"), "{error}");
    }
    let chatty = Fake::talking(|mut stream| _ = stream.write_all(b"220 mail.example ESMTP\r\n"));
    let url = format!("rediss://{}", chatty.address);
    let mut options = ClientOptions::new();
    options.tls_ca_file(authority.ca());
    let text = refusal(&Client::new(&url, options).unwrap());
    assert!(text.contains("does not speak TLS"), "{text}");

    let plain = crate::client(&format!("redis://127.0.0.1:{}", secure.port()));
    let error = failure(plain.ping(LONG));
    // The server ends the connection by a TLS alert, by closing it, or by a reset.
    assert!([Status::NotRedis, Status::Disconnected].contains(&error.status()), "{error}");
    assert!(error.to_string().contains("expects TLS"), "{error}");
}

#[test]
fn a_handshake_with_a_silent_server_ends_in_time() {
    let url = format!("rediss://{}", Fake::silent().address);
    let mut options = ClientOptions::new();
    options.connect_timeout(ms(300_000)).unwrap().tls_insecure_no_verification(true);
    let client = Client::new(&url, options).unwrap();
    let begun = Instant::now();
    assert_eq!(failure(client.ping(ms(300))).status(), Status::Unresponsive);
    assert_eq!(failure(lock(&client, "job").acquire(wait(600))).status(), Status::Unresponsive);
    assert!((ms(600)..at_most(ms(8_000))).contains(&begun.elapsed()));
}

#[test]
fn certificate_files_are_read_once_and_named_in_errors() {
    needs!(Tls);
    let authority = Authority::new();
    let (certificate, key) = authority.certify("me", |_| {});
    let (other, _) = authority.certify("other", |_| {});
    let (missing, empty) = (authority.file("missing.pem"), authority.file("empty.pem"));
    std::fs::write(&empty, "nothing").unwrap();
    let refused = |named: &Path, set: &dyn Fn(&mut ClientOptions)| {
        let mut options = ClientOptions::new();
        set(&mut options);
        let error = failure(Client::new("rediss://127.0.0.1", options));
        assert_eq!(error.status(), Status::Invalid, "{error}");
        assert!(error.to_string().contains(named.to_str().unwrap()), "{error}");
    };
    for file in [&missing, &empty, &key] {
        refused(file, &|options| {
            options.tls_ca_file(file);
        });
    }
    for (certificate, key, named) in [
        (&missing, &key, &missing),
        (&certificate, &missing, &missing),
        (&certificate, &empty, &empty),
        (&other, &key, &key),
    ] {
        refused(named, &|options| {
            options.tls_insecure_no_verification(true).tls_client_certificate(certificate, key);
        });
    }
    let secure = Secure::start(&authority, "no");
    let client = secure.trusting(&authority);
    std::fs::remove_file(authority.ca()).unwrap();
    client.ping(LONG).unwrap();
}

/// The URL also takes the names that other Redis libraries use.
#[test]
fn a_url_can_have_the_tls_options() {
    needs!(Tls);
    let [authority, unknown] = [(); 2].map(|()| Authority::new());
    let secure = Secure::start(&authority, "yes");
    let (certificate, key) = authority.certify("me", |_| {});
    let both = authority.file("both.pem");
    let texts = [&certificate, &key].map(|file| std::fs::read_to_string(file).unwrap());
    std::fs::write(&both, texts.concat()).unwrap();
    let shown = |file: &Path| file.display().to_string();
    let [ca, other, certificate, key, both] =
        [&authority.ca(), &unknown.ca(), &certificate, &key, &both].map(|file| shown(file));
    let directory = authority.file("trusted");
    std::fs::create_dir(&directory).unwrap();
    std::fs::copy(&ca, directory.join("ca.pem")).unwrap();
    let client = |query: String| crate::client(&format!("{}?{query}", secure.url()));
    for query in [
        format!("tls_ca_file={ca}&tls_cert_file={certificate}&tls_key_file={key}"),
        format!(
            "ssl_cert_reqs=required&ssl_ca_certs={ca}&ssl_certfile={certificate}&ssl_keyfile={key}"
        ),
        format!("protocol=resp2&ssl_ca_certs={}&ssl_certfile={both}", ca.replace('/', "%2F")),
        format!("ssl_certfile={both}&ssl_cert_reqs=none&ssl_check_hostname=False"),
        format!("skip_verify=true&ssl_certfile={both}&ssl_ca_certs={other}"),
        format!("ssl_ca_path={}&ssl_certfile={both}", directory.display()),
    ] {
        let client = client(query);
        let [one, two] = [(); 2].map(|()| lock(&client, "job"));
        one.acquire(wait(10_000)).unwrap();
        assert_eq!(failure(two.try_acquire()).status(), Status::Locked);
        one.release_wait(LONG).unwrap();
    }
    let me = format!("ssl_certfile={both}");
    for (query, part) in [
        (format!("{me}&ssl_ca_certs={other}"), "not signed by a trusted CA"),
        (
            format!("{me}&ssl_ca_certs={ca}&tls_server_name=other.example"),
            "is not valid for \"other.example\"",
        ),
        (format!("ssl_ca_certs={ca}"), "refused the TLS connection"),
    ] {
        let text = refusal(&client(query));
        assert!(text.contains(part), "{text}");
    }
    for (query, part) in [
        ("tls_ca_file=/nonexistent/ca.pem".to_owned(), "/nonexistent/ca.pem"),
        ("ssl_ca_path=/proc/self/fdinfo".to_owned(), "/proc/self/fdinfo"),
        (format!("{me}&ssl_keyfile={ca}"), "private key"),
    ] {
        let url = format!("{}?{query}", secure.url());
        let error = failure(Client::new(&url, ClientOptions::new()));
        assert_eq!(error.status(), Status::Invalid, "{error}");
        assert!(error.to_string().contains(part), "{error}");
    }
}

#[test]
fn tls_options_without_tls_are_refused() {
    let mut options = ClientOptions::new();
    options.tls_server_name("localhost");
    let error = failure(Client::new("redis://127.0.0.1", options));
    assert_eq!(error.status(), Status::Invalid, "{error}");
    let mut options = ClientOptions::new();
    options.tls_insecure_no_verification(true).tls_server_name("not a name");
    let error = failure(Client::new("rediss://127.0.0.1", options));
    assert_eq!(error.status(), Status::Invalid, "{error}");
}

/// `openssl req -x509` makes the certificate of an authority, which is not valid for a server.
#[test]
fn the_certificate_of_an_authority_is_refused_with_advice() {
    needs!(Tls);
    let authority = Authority::new();
    let own = authority.certify("127.0.0.1", |params| {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    });
    let text = refusal(&Secure::showing(&authority, &own, "no").trusting(&authority));
    assert!(text.contains("CA:TRUE") && text.contains("signed by that CA"), "{text}");
}

#[test]
fn a_certificate_in_the_ca_file_is_accepted_if_its_name_and_dates_are_right() {
    needs!(Tls);
    let authority = Authority::new();
    for is_ca in [IsCa::Ca(BasicConstraints::Unconstrained), IsCa::ExplicitNoCa] {
        for (name, from, until, fault) in [
            ("127.0.0.1", 2020, 4000, None),
            ("127.0.0.9", 2020, 4000, Some("is not valid for")),
            ("127.0.0.1", 2020, 2021, Some("has expired")),
            ("127.0.0.1", 3999, 4000, Some("yet")),
        ] {
            let own = authority.certify(name, |params| {
                params.is_ca = is_ca;
                params.not_before = date_time_ymd(from, 1, 1);
                params.not_after = date_time_ymd(until, 1, 1);
            });
            let secure = Secure::showing(&authority, &own, "no");
            let client = secure.client(|options| _ = options.tls_ca_file(&own.0));
            match fault {
                None => lock(&client, "job").try_acquire().unwrap(),
                Some(words) => assert!(refusal(&client).contains(words), "{words}"),
            }
        }
    }
}

#[test]
fn a_listed_certificate_vouches_for_others_unless_it_says_that_it_is_no_ca() {
    needs!(Tls);
    for (is_ca, vouches) in [(IsCa::ExplicitNoCa, false), (IsCa::NoCa, true)] {
        let listed = Authority::with_constraint(is_ca);
        let secure = Secure::start(&listed, "no");
        let client = secure.trusting(&listed);
        if vouches {
            lock(&client, "job").try_acquire().unwrap();
        } else {
            assert!(refusal(&client).contains("not a CA certificate"));
        }
    }
}

/// Home-made CAs often lack basic constraints too, and have to go on working.
#[test]
fn a_listed_certificate_without_basic_constraints_vouches_for_others_only_if_it_may_be_a_ca() {
    needs!(Tls);
    let authority = Authority::new();
    let request = "openssl req -x509 -config /dev/null -nodes -newkey ec \
                   -pkeyopt ec_paramgen_curve:P-256";
    let by_root = "-CA root.pem -CAkey root.key";
    let name = "-addext subjectAltName=DNS:a.example";
    for (options, version, vouches) in [
        (format!("{by_root} {name}"), 3, false),
        (format!("{by_root} -addext keyUsage=critical,digitalSignature,cRLSign"), 3, false),
        (format!("{by_root} -addext keyUsage=critical,digitalSignature,keyCertSign"), 3, true),
        (format!("{by_root} -addext basicConstraints=CA:TRUE"), 3, true),
        (format!("{by_root} $version_1"), 1, true),
        (name.to_owned(), 3, true),
    ] {
        let script = format!(
            "set -e
             version_1=$(openssl req -help 2>&1 | grep -o -e -x509v1 || true)
             {request} -subj /CN=root -keyout root.key -out root.pem
             {request} -subj /CN=listed -keyout listed.key -out listed.pem {options}
             {request} -subj /CN=shown -keyout shown.key -out shown.pem \
                 -CA listed.pem -CAkey listed.key -addext subjectAltName=IP:127.0.0.1
             openssl x509 -in listed.pem -text"
        );
        let text = run_openssl(&authority, &script);
        assert!(text.contains(&format!("Version: {version} ")), "{text}");
        let shown = (authority.file("shown.pem"), authority.file("shown.key"));
        let secure = Secure::showing(&authority, &shown, "no");
        let client = secure.client(|options| _ = options.tls_ca_file(authority.file("listed.pem")));
        let outcome = client.ping(LONG).map(drop).map_err(|error| error.status());
        assert_eq!(outcome, if vouches { Ok(()) } else { Err(Status::Tls) }, "{options}");
        if !vouches {
            let text = refusal(&client);
            assert!(text.contains("the server's own certificate if the signer is not"), "{text}");
            let pinning = secure.client(|options| _ = options.tls_ca_file(&shown.0));
            pinning.ping(LONG).unwrap();
        }
    }
}

/// The certificate is like the one from the manual's recipe: it has no basic constraints.
#[test]
fn a_listed_certificate_without_basic_constraints_vouches_for_itself_and_its_renewal() {
    needs!(Tls);
    let authority = Authority::new();
    let key = rcgen::KeyPair::generate().unwrap();
    let [listed, renewed] = [4000, 4001].map(|year| {
        authority.certify_key(&key, "127.0.0.1", |params| {
            params.not_after = date_time_ymd(year, 1, 1);
        })
    });
    for shown in [&listed, &renewed] {
        let secure = Secure::showing(&authority, shown, "no");
        secure.client(|options| _ = options.tls_ca_file(&listed.0)).ping(LONG).unwrap();
    }
}

#[test]
fn a_renewal_with_the_listed_key_is_accepted_if_both_are_valid_for_the_server() {
    needs!(Tls);
    let authority = Authority::new();
    let [key, other_key] = [(); 2].map(|()| rcgen::KeyPair::generate().unwrap());
    let issue = |file: &str, (key, name, until): (&rcgen::KeyPair, &str, i32)| {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.is_ca = IsCa::ExplicitNoCa;
        params.not_after = date_time_ymd(until, 1, 1);
        let files = (authority.file(file), authority.file(&format!("{file}.key")));
        std::fs::write(&files.0, params.self_signed(key).unwrap().pem()).unwrap();
        std::fs::write(&files.1, key.serialize_pem()).unwrap();
        files
    };
    let ping = |listed, shown| {
        let secure = Secure::showing(&authority, &issue("shown", shown), "no");
        let client = secure.client(|options| _ = options.tls_ca_file(issue("listed", listed).0));
        client.ping(LONG).map(drop).map_err(|error| error.status())
    };
    let good = (&key, "127.0.0.1", 4000);
    assert_eq!(ping(good, (&key, "127.0.0.1", 4001)), Ok(()));
    for bad in
        [(&other_key, "127.0.0.1", 4000), (&key, "127.0.0.9", 4000), (&key, "127.0.0.1", 2021)]
    {
        assert_eq!([ping(good, bad), ping(bad, good)], [Err(Status::Tls); 2], "{bad:?}");
    }
}

#[test]
fn missing_certificate_extensions_are_named() {
    needs!(Tls);
    let authority = Authority::new();
    let refused = |change: &dyn Fn(&mut CertificateParams)| {
        let files = authority.certify("127.0.0.1", change);
        refusal(&Secure::showing(&authority, &files, "no").trusting(&authority))
    };
    let text = refused(&|params| params.subject_alt_names.clear());
    assert!(text.contains("subjectAltName"), "{text}");
    let text = refused(&|params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    });
    assert!(text.contains("lacks serverAuth"), "{text}");
}

#[test]
fn keys_with_a_passphrase_have_their_own_error() {
    needs!(Tls);
    let authority = Authority::new();
    let key = authority.file("protected.pem");
    for (content, shown) in [
        (
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n",
            "passphrase",
        ),
        (
            "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nhunter2\n-----END RSA PRIVATE KEY-----\n",
            "passphrase",
        ),
        ("nothing\n", "has none in PEM format"),
        ("-----BEGIN hunter2\n", "not valid PEM"),
    ] {
        std::fs::write(&key, content).unwrap();
        let mut options = ClientOptions::new();
        options.tls_ca_file(authority.ca());
        options.tls_client_certificate(authority.ca(), &key);
        let error = failure(Client::new("rediss://127.0.0.1:1", options));
        assert_eq!(error.status(), Status::Invalid, "{error}");
        assert!(error.message().contains(shown), "{error}");
        assert!(!error.message().contains("hunter2"), "{error}");
    }
}
