/*
 * Pretends that the machine was suspended: one clock of the system counts that time, and the others stand still. An old
 * answer of the server must not look young after that. argv[1] is the server's URL, argv[2] its process id.
 */
#include "check.h"
#include <signal.h>
#include <stdatomic.h>
#include <sys/syscall.h>
#include <unistd.h>

static atomic_long suspended_s;

/* The library calls this function instead of that of the C library. */
int clock_gettime(clockid_t clock, struct timespec *time)
{
    int result = (int)syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_BOOTTIME)
        time->tv_sec += suspended_s;
    return result;
}

int main(int argc, char **argv)
{
    CHECK(argc == 3);
    pid_t server = atoi(argv[2]);
    pl_client *client = check_client(argv[1]);
    pl_lock *lock = check_lock(client, "suspended");

    ANSWERS(PL_OK, pl_lock_acquire(lock, 5000, &error));
    /* With valgrind, the first acquire takes so long that its answer is already old. */
    ANSWERS(PL_OK, pl_lock_verify(lock, 5000, &error));
    /* Now only an answer from before can show that the lock is held. */
    CHECK(kill(server, SIGSTOP) == 0);
    ANSWERS(PL_OK, pl_lock_check(lock, &error));
    suspended_s = 3600;
    CHECK(!pl_lock_is_held(lock));
    ANSWERS(PL_TIMEOUT, pl_lock_verify(lock, 50, &error));
    CHECK(kill(server, SIGCONT) == 0);
    ANSWERS(PL_OK, pl_lock_check(lock, &error));

    CHECK(kill(server, SIGSTOP) == 0);
    suspended_s = 7200;
    ANSWERS(PL_LOST, pl_lock_release(lock, &error));
    CHECK(kill(server, SIGCONT) == 0);
    ANSWERS(PL_OK, pl_lock_acquire(lock, 5000, &error));
    ANSWERS(PL_OK, pl_lock_release(lock, &error));

    ANSWERS(PL_OK, pl_lock_acquire(lock, 5000, &error));
    CHECK(kill(server, SIGSTOP) == 0);
    suspended_s = 10800;
    /* The check and the hold wait for the answer equally long. */
    pl_status checked = pl_lock_check(lock, NULL);
    CHECK(checked == PL_TIMEOUT || checked == PL_LOST);
    CHECK(kill(server, SIGCONT) == 0);
    pl_lock_free(lock);

    lock = check_lock(client, "without a wait");
    ANSWERS(PL_OK, pl_lock_acquire(lock, 5000, &error));
    CHECK(kill(server, SIGSTOP) == 0);
    suspended_s = 14400;
    checked = pl_lock_release_nowait(lock, NULL);
    CHECK(checked == PL_TIMEOUT || checked == PL_LOST);
    CHECK(kill(server, SIGCONT) == 0);
    ANSWERS(PL_OK, pl_lock_acquire(lock, 5000, &error));
    pl_lock_free(lock);
    pl_client_free(client);
    return 0;
}
