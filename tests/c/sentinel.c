/* A lock whose master is replaced by a failover. argv[1] is the URL of the sentinels. */
#include "loss.h"
#include <sys/wait.h>
#include <unistd.h>

int main(int argc, char **argv)
{
    CHECK(argc == 2);
    loss_urls_refused((const char *const[]){"redis-sentinel://", "redis-sentinel://h", "redis-sentinel://h/",
                                            "redis-sentinel://h/m?what=1", NULL});
    pl_client *client = check_client(argv[1]);
    pl_lock *lock = loss_lock(client);
    ANSWERS(PL_OK, pl_lock_acquire(lock, 40000, &error));
    CHECK(pl_lock_is_held(lock));

    int why = loss_by("hand over", lock);
    /* The sentinels close the connections at the old master, and announce the new one. Either can come first. */
    CHECK(why == PL_LOSS_DISCONNECTED || why == PL_LOSS_DEMOTED);
    ANSWERS(PL_LOST, pl_lock_release(lock, &error));
    ANSWERS(PL_OK, pl_lock_acquire(lock, 40000, &error));
    check_ask("look");
    ANSWERS(PL_OK, pl_lock_release_wait(lock, 5000, &error));

    /* The child does not inherit the subscription at the sentinels, and does not wait for its thread. */
    pid_t child = fork();
    if (child == 0) {
        ANSWERS(PL_FORKED, pl_lock_acquire(lock, 1000, &error));
        pl_lock_free(lock);
        pl_client_free(client);
        client = check_client(argv[1]);
        lock = check_lock(client, "child's");
        ANSWERS(PL_OK, pl_lock_acquire(lock, 40000, &error));
        _exit(0);
    }
    int status = 1;
    CHECK(waitpid(child, &status, 0) == child && status == 0);

    /* The subscription delays neither these calls nor the end of the process. */
    long long begun = check_ms();
    pl_lock_free(lock);
    pl_client_free(client);
    CHECK(check_ms() - begun < check_at_most(500));
    return 0;
}
