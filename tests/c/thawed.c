/* Pretends that the process was frozen for longer than `idle_timeout`: time has passed, and no timer has run. */
#include "stress.h"
#include <sys/syscall.h>

static atomic_long frozen_s;

/* The library calls this function instead of that of the C library. */
int clock_gettime(clockid_t clock, struct timespec *time)
{
    int result = (int)syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_BOOTTIME)
        time->tv_sec += frozen_s;
    return result;
}

/* Returns how many connections the client has made so far. */
static uint64_t connections_of(const pl_client *client)
{
    pl_stats *stats = NULL;
    ANSWERS(PL_OK, pl_client_stats(client, &stats, &error));
    uint64_t connections = pl_stats_value(stats, PL_STAT_CONNECTIONS);
    pl_stats_free(stats);
    return connections;
}

int main(int argc, char **argv)
{
    CHECK(argc == 4);
    alarm(90);
    pl_client *client = strcmp(argv[1], "own") == 0 ? check_client(argv[2]) : shared_client(argv[2]);
    pl_lock *lock = check_lock(client, "job");
    /* An unused connection serves a lock (L) or a question (Q), so each follows each. */
    for (const char *step = "LLQQL"; *step != '\0'; step++) {
        uint64_t before = connections_of(client);
        if (*step == 'L') {
            ANSWERS(PL_OK, pl_lock_acquire(lock, LONG_MS, &error));
            ANSWERS(PL_OK, pl_lock_release_wait(lock, LONG_MS, &error));
        } else {
            pl_holders *holders = NULL;
            ANSWERS(PL_OK, pl_probe_holders(client, "other", LONG_MS, &holders, &error));
            pl_holders_free(holders);
        }
        CHECK(connections_of(client) > before);
        frozen_s += 60;
    }
    pl_lock_free(lock);
    pl_client_free(client);
    return 0;
}
