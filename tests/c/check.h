/* The helpers of the C tests. A program ends at the first failed check. */
#ifndef CHECK_H
#define CHECK_H

#include <portalock.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define CHECK(what)                                                                                \
    do {                                                                                           \
        if (!(what)) {                                                                             \
            fprintf(stderr, "%s:%d: failed: %s\n", __FILE__, __LINE__, #what);                     \
            exit(1);                                                                               \
        }                                                                                          \
    } while (0)

/* A call that must return `wanted`. Its last argument has to be `&error`. */
#define ANSWERS(wanted, call)                                                                      \
    do {                                                                                           \
        pl_error *error = (pl_error *)&check_poison;                                               \
        pl_status answer = (call);                                                                 \
        if (answer != (wanted)) {                                                                  \
            fprintf(stderr, "%s:%d: %s answers %s, not %s: %s\n", __FILE__, __LINE__, #call,       \
                    pl_status_name(answer), #wanted, answer ? pl_error_message(error) : "");       \
            exit(1);                                                                               \
        }                                                                                          \
        if (answer == PL_OK) {                                                                     \
            CHECK(error == NULL);                                                                  \
        } else {                                                                                   \
            CHECK(pl_error_status(error) == answer);                                               \
            CHECK(pl_error_message(error)[0] != '\0');                                             \
        }                                                                                          \
        pl_error_free(error);                                                                      \
    } while (0)

/* Waits until a condition is true. */
#define EVENTUALLY(what)                                                                           \
    for (const long long check_end = check_ms() + 60000; !(what); check_sleep(1))                  \
    CHECK(check_ms() < check_end || (what))

/* The initial value of the error argument. The library must overwrite it without reading it. */
static int check_poison;

static inline long long check_ms(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000LL + time.tv_nsec / 1000000;
}

/* The upper bound for a step that takes less than this on a quiet machine. See tests/support/timing.rs. */
static inline long long check_at_most(long long ms)
{
    return getenv("PORTALOCK_EXACT_TIMES") != NULL ? ms : ms + 10000;
}

static inline void check_sleep(long ms)
{
    struct timespec span = {ms / 1000, ms % 1000 * 1000000};
    nanosleep(&span, NULL);
}

/* Makes a client. It trusts the authority in the file that CHECK_CA_FILE names, if that is set. */
static inline pl_client *check_client(const char *url)
{
    pl_client *client = NULL;
    pl_client_options *options = NULL;
    const char *authority = getenv("CHECK_CA_FILE");

    ANSWERS(PL_OK, pl_client_options_new(&options, &error));
    if (authority != NULL)
        ANSWERS(PL_OK, pl_client_options_set_tls_ca_file(options, authority, &error));
    ANSWERS(PL_OK, pl_client_new(url, options, &client, &error));
    pl_client_options_free(options);
    return client;
}

static inline pl_lock *check_lock(const pl_client *client, const char *name)
{
    pl_lock *lock = NULL;
    ANSWERS(PL_OK, pl_lock_new(client, name, NULL, &lock, &error));
    return lock;
}

/* Asks the test that has started this program to do something. They talk through pipes. */
static inline void check_ask(const char *what)
{
    char done[16];
    printf("%s\n", what);
    fflush(stdout);
    CHECK(fgets(done, sizeof done, stdin) != NULL);
}

#endif
