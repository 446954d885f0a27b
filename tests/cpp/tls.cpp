// A server that speaks TLS and wants a certificate. Arguments: its URL, the file of the authority, our certificate, its
// key, and the file of an authority that has signed nothing here.
#include "check.hpp"

#include <fstream>

namespace pl = portalock;

static std::string text_of(const char *file)
{
    std::ifstream stream(file);
    return {std::istreambuf_iterator<char>(stream), {}};
}

static void use(const char *url, const pl::client_options &options)
{
    const pl::client client(url, options);
    pl::lock one(client, "tls"), other(client, "tls");
    CHECK(one.try_lock_for(10s));
    CHECK(one.is_held() && !other.try_lock());
    one.unlock();
}

int main(int, char **argv)
{
    const char *url = argv[1], *authority = argv[2], *certificate = argv[3], *key = argv[4], *other_authority = argv[5];
    const auto known = [&] {
        pl::client_options options;
        options.tls_client_certificate(certificate, key).keepalive(10s);
        return options;
    };

    use(url, known().tls_ca_file(authority));
    use(url, known().tls_insecure_no_verification());
    THROWS(tls, use(url, known().tls_ca_file(other_authority)));
    THROWS(tls, use(url, known().tls_ca_file(authority).tls_server_name("other.example")));
    THROWS(tls, use(url, pl::client_options().tls_ca_file(authority)));
    THROWS(invalid, use(url, known().tls_ca_file("/nonexistent/ca.pem")));
    THROWS(invalid, use(url, known().tls_ca_file(authority).keepalive(1s)));
    THROWS(invalid, use("redis://127.0.0.1", known()));
    THROWS(invalid, use(url, known().tls_ca_file(authority).password_file("/nonexistent/password")));

    const auto from_memory = [&](const char *trusted, const char *secret) {
        pl::client_options options;
        options.tls_ca_pem(text_of(trusted)).tls_client_certificate_pem(text_of(certificate), text_of(secret));
        return options;
    };
    use(url, from_memory(authority, key));
    THROWS(tls, use(url, from_memory(other_authority, key)));
    THROWS(invalid, use(url, from_memory(authority, certificate)));

    // This user may use only names with the prefix.
    const pl::client client(url, known().tls_ca_file(authority).prefix("staging:").idle_timeout(1s));
    client.set_credentials("ann", "wrong");
    THROWS(auth, client.ping(10s));
    THROWS(invalid, client.set_credentials(std::string("a\0b", 3), "first"));
    client.set_credentials("", "first");
    CHECK(pl::lock(client, "tls").try_lock_for(10s));
    return 0;
}
