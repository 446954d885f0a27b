/*
 * A server that speaks TLS and wants a certificate. Arguments: its URL, the file of the authority, our certificate, its
 * key, and the file of an authority that has signed nothing here.
 */
#include "check.h"

#include <time.h>

struct trust {
    const char *authority, *certificate, *key, *name;
    bool anybody;
};

/* Creates a client. NULL if `wanted` is an error. */
static pl_client *make(const char *url, struct trust trust, pl_status wanted)
{
    pl_client *client = NULL;
    pl_client_options *options = NULL;

    ANSWERS(PL_OK, pl_client_options_new(&options, &error));
    if (trust.authority)
        ANSWERS(PL_OK, pl_client_options_set_tls_ca_file(options, trust.authority, &error));
    if (trust.certificate)
        ANSWERS(PL_OK, pl_client_options_set_tls_client_certificate(options, trust.certificate, trust.key,
                                                                    &error));
    if (trust.name)
        ANSWERS(PL_OK, pl_client_options_set_tls_server_name(options, trust.name, &error));
    ANSWERS(PL_OK, pl_client_options_set_tls_insecure_no_verification(options, trust.anybody, &error));
    ANSWERS(PL_OK, pl_client_options_set_connect_timeout(options, 3600 * 1000, &error));
    ANSWERS(wanted, pl_client_new(url, options, &client, &error));
    CHECK((client != NULL) == (wanted == PL_OK));
    pl_client_options_free(options);
    return client;
}

static void tries(const char *url, struct trust trust, pl_status wanted)
{
    pl_client *client = make(url, trust, PL_OK);
    pl_lock *lock = check_lock(client, "tried");
    /* A waiter would retry for the whole connect timeout. A wait for a turn inside a binding does not make one. */
    pl_lock_count_caller(lock);
    pl_lock_count_turn(lock, 1000);
    const time_t begun = time(NULL);
    ANSWERS(wanted, pl_lock_acquire(lock, 30000, &error));
    CHECK(time(NULL) - begun < 29);
    CHECK(pl_lock_is_held(lock) == (wanted == PL_OK));
    pl_lock_free(lock);
    pl_client_free(client);
}

int main(int argc, char **argv)
{
    CHECK(argc == 6);
    const char *url = argv[1], *other_authority = argv[5];
    const struct trust good = {argv[2], argv[3], argv[4], NULL, false};

    struct trust other = good;
    other.authority = other_authority;
    tries(url, other, PL_TLS);
    other.anybody = true;
    tries(url, other, PL_OK);
    other = good;
    other.name = "other.example";
    tries(url, other, PL_TLS);
    other = good;
    other.certificate = NULL;
    tries(url, other, PL_TLS);

    other = good;
    other.authority = "/nonexistent/ca.pem";
    make(url, other, PL_INVALID);
    other = good;
    other.key = argv[2];
    make(url, other, PL_INVALID);
    other = good;
    other.name = "not a name";
    make(url, other, PL_INVALID);
    make("redis://127.0.0.1", good, PL_INVALID);
    make("memory://tls", good, PL_INVALID);

    pl_client *client = make(url, good, PL_OK);
    pl_lock *held = check_lock(client, "held"), *rival = check_lock(client, "held");
    ANSWERS(PL_OK, pl_lock_acquire(held, 10000, &error));
    ANSWERS(PL_OK, pl_lock_verify(held, 10000, &error));
    ANSWERS(PL_LOCKED, pl_lock_try_acquire(rival, &error));
    ANSWERS(PL_OK, pl_lock_release(held, &error));
    ANSWERS(PL_OK, pl_lock_acquire(rival, 10000, &error));
    CHECK(pl_lock_is_held(rival) && !pl_lock_is_held(held));
    ANSWERS(PL_OK, pl_lock_release_wait(rival, 10000, &error));
    pl_lock_free(held);
    pl_lock_free(rival);
    pl_client_free(client);
    return 0;
}
