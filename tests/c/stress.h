/* The helpers of the programs that tests/programs/c_stress.rs runs. Their arguments are a case, the server's URL with a host
 * name, and the server's process id. */
#ifndef STRESS_H
#define STRESS_H

#include "check.h"
#include <stdatomic.h>
#include <unistd.h>

/* Longer than any step takes on a busy machine. */
enum { LONG_MS = 20000 };

#define AWAIT(what)                                                                                \
    for (long long await_end = check_ms() + LONG_MS; !(what); check_sleep(2))                      \
    CHECK(check_ms() < await_end)

static inline void count_grant(void *count, pl_status status, const char *message)
{
    if (status != PL_OK)
        fprintf(stderr, "%s\n", message);
    CHECK(status == PL_OK);
    ++*(atomic_int *)count;
}

/* Starts an acquire that has to succeed, and then raises `grants`. */
static inline void start_acquire(pl_lock *lock, atomic_int *grants)
{
    pl_acquired_callback callback = {grants, count_grant, NULL};
    ANSWERS(PL_OK, pl_lock_acquire_start(lock, 0, PL_WAIT_FOREVER, callback, &error));
}

static inline pl_client *shared_client(const char *url)
{
    pl_client *client = NULL;
    pl_client_options *options = NULL;
    ANSWERS(PL_OK, pl_client_options_new(&options, &error));
    ANSWERS(PL_OK, pl_client_options_set_shared_connection(options, true, &error));
    ANSWERS(PL_OK, pl_client_new(url, options, &client, &error));
    pl_client_options_free(options);
    return client;
}

#endif
