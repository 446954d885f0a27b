/* memory:// URLs need no server. A forked child cannot use a URL on which its parent has acquired or queried. */
#include "check.h"
#include <sys/wait.h>
#include <unistd.h>

static const char url[] = "memory://unit-test";
static const char queried_url[] = "memory://queried";
static const char unused_url[] = "memory://unused";

static void take_lock_at(const char *own_url)
{
    pl_client *client = check_client(own_url);
    pl_lock *lock = check_lock(client, "job");
    ANSWERS(PL_OK, pl_lock_acquire(lock, 5000, &error));
    ANSWERS(PL_OK, pl_lock_release_wait(lock, 5000, &error));
    pl_lock_free(lock);
    pl_client_free(client);
}

static void in_child(pl_lock *inherited)
{
    alarm(20);
    ANSWERS(PL_FORKED, pl_lock_try_acquire(inherited, &error));
    pl_lock_free(inherited);
    pl_client *client = NULL;
    ANSWERS(PL_FORKED, pl_client_new(url, NULL, &client, &error));
    ANSWERS(PL_FORKED, pl_client_new(queried_url, NULL, &client, &error));
    take_lock_at("memory://child");
    take_lock_at(unused_url);
}

int main(void)
{
    pl_client *client = check_client(url), *other = check_client(url);
    pl_lock *lock = check_lock(client, "job"), *second = check_lock(other, "job");
    ANSWERS(PL_OK, pl_lock_acquire(lock, 5000, &error));
    ANSWERS(PL_LOCKED, pl_lock_try_acquire(second, &error));
    pl_client *queried = check_client(queried_url);
    ANSWERS(PL_OK, pl_client_ping(queried, 5000, NULL, &error));
    pl_client_free(queried);
    pl_client *unused = check_client(unused_url);
    pl_lock *never_acquired = check_lock(unused, "job");

    pid_t child = fork();
    CHECK(child >= 0);
    if (child == 0) {
        in_child(lock);
        /* At an exit, valgrind would report the memory of the parent's threads as lost. */
        execlp("true", "true", (char *)NULL);
        _exit(1);
    }
    int status = 0;
    CHECK(waitpid(child, &status, 0) == child && WIFEXITED(status) && WEXITSTATUS(status) == 0);

    CHECK(pl_lock_is_held(lock));
    ANSWERS(PL_LOCKED, pl_lock_try_acquire(second, &error));
    ANSWERS(PL_OK, pl_lock_release(lock, &error));
    ANSWERS(PL_OK, pl_lock_acquire(second, 5000, &error));
    pl_lock_free(lock);
    pl_lock_free(second);
    pl_client_free(client);
    pl_client_free(other);
    pl_lock_free(never_acquired);
    pl_client_free(unused);
    return 0;
}
