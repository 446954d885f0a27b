/* Pretends that the process stalls after the library has started a timer, and before it has sent what the timer is for.
 * The server is healthy but distant, so its reply cannot arrive before the library looks at that timer. */
#include "stress.h"
#include <sys/syscall.h>

/* glibc's own declaration of `connect` has a union that ISO C does not allow, so its header is not included. */
struct sockaddr;

static atomic_long stalled_s;
/* The stall comes at the next call of `connect`, or when this many calls of `send` have counted down to zero. */
static atomic_bool stalls_at_connect;
static atomic_int sends_until_stall;

/* The library calls these three functions instead of those of the C library. */
int clock_gettime(clockid_t clock, struct timespec *time)
{
    int result = (int)syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && (clock == CLOCK_MONOTONIC || clock == CLOCK_BOOTTIME))
        time->tv_sec += stalled_s;
    return result;
}

ssize_t send(int socket, const void *bytes, size_t size, int flags)
{
    if (sends_until_stall > 0 && --sends_until_stall == 0)
        stalled_s += 12;
    return syscall(SYS_sendto, socket, bytes, size, flags, NULL, 0);
}

int connect(int socket, const struct sockaddr *address, unsigned size)
{
    /* A longer stall would use up the limit of the try. */
    if (atomic_exchange(&stalls_at_connect, false))
        stalled_s += 2;
    return (int)syscall(SYS_connect, socket, address, size);
}

static pl_lock *lock_without_session(const pl_client *client, const char *name, int64_t heartbeat_ms)
{
    pl_lock *lock = NULL;
    pl_lock_options *options = NULL;
    ANSWERS(PL_OK, pl_lock_options_new(&options, &error));
    ANSWERS(PL_OK, pl_lock_options_set_health_check_interval(options, heartbeat_ms, &error));
    ANSWERS(PL_OK, pl_lock_options_set_unavailable_timeout(options, 5000, &error));
    ANSWERS(PL_OK, pl_lock_new(client, name, options, &lock, &error));
    pl_lock_options_free(options);
    return lock;
}

/* Holds a lock while the process stalls at a later write, which is for a heartbeat or for another lock. */
static void hold(const pl_client *client, int64_t heartbeat_ms, int write)
{
    pl_lock *lock = lock_without_session(client, "held", heartbeat_ms);
    pl_lock *other = lock_without_session(client, "other", heartbeat_ms);
    ANSWERS(PL_OK, pl_lock_acquire(lock, LONG_MS, &error));
    ANSWERS(PL_OK, pl_lock_verify(lock, LONG_MS, &error));
    ANSWERS(PL_OK, pl_client_flush(client, LONG_MS, &error));
    sends_until_stall = write;
    if (heartbeat_ms == 0)
        ANSWERS(PL_OK, pl_lock_acquire(other, PL_WAIT_FOREVER, &error));
    EVENTUALLY(stalled_s > 0);
    ANSWERS(PL_OK, pl_lock_verify(lock, LONG_MS, &error));
    pl_lock_free(other);
    pl_lock_free(lock);
}

int main(int argc, char **argv)
{
    CHECK(argc == 3);
    alarm(90);
    pl_client *client = strcmp(argv[1], "join") == 0 ? shared_client(argv[2]) : check_client(argv[2]);
    pl_lock *lock = check_lock(client, "job");
    if (strcmp(argv[1], "try") == 0) {
        stalls_at_connect = true;
        ANSWERS(PL_OK, pl_lock_try_acquire(lock, &error));
    } else if (strcmp(argv[1], "release") == 0) {
        ANSWERS(PL_OK, pl_lock_acquire(lock, LONG_MS, &error));
        ANSWERS(PL_OK, pl_client_flush(client, LONG_MS, &error));
        sends_until_stall = 1;
        ANSWERS(PL_OK, pl_lock_release_wait(lock, LONG_MS, &error));
    } else if (strcmp(argv[1], "join") == 0) {
        hold(client, 0, 1);
    } else {
        /* With RESP2 a heartbeat takes two writes, and the stall comes before the second. */
        hold(client, 5000, strstr(argv[2], "resp2") != NULL ? 2 : 1);
    }
    CHECK(stalled_s > 0);
    pl_lock_free(lock);
    pl_client_free(client);
    return 0;
}
