/* Two threads fork. One older fork handler locks a mutex, and another one calls the library meanwhile. */
#include "check.h"

#include <pthread.h>
#include <sys/wait.h>
#include <unistd.h>

static pthread_mutex_t of_host = PTHREAD_MUTEX_INITIALIZER;
static pl_lock *lock;

static void lock_host(void)
{
    pthread_mutex_lock(&of_host);
}

static void unlock_host(void)
{
    pthread_mutex_unlock(&of_host);
}

static void verify(void)
{
    ANSWERS(PL_OK, pl_lock_verify(lock, 60000, &error));
}

static void *fork_often(void *unused)
{
    for (int i = 0; i < 30; i++) {
        const pid_t child = fork();
        if (child == 0)
            _exit(0);
        CHECK(waitpid(child, NULL, 0) == child);
    }
    return unused;
}

int main(int argc, char **argv)
{
    CHECK(argc == 2);
    alarm(120);
    CHECK(pthread_atfork(verify, verify, NULL) == 0 && pthread_atfork(lock_host, unlock_host, unlock_host) == 0);
    pl_client *client = check_client(argv[1]);
    lock = check_lock(client, "forks");
    ANSWERS(PL_OK, pl_lock_acquire(lock, 60000, &error));
    pthread_t other;
    CHECK(pthread_create(&other, NULL, fork_often, NULL) == 0);
    fork_often(NULL);
    CHECK(pthread_join(other, NULL) == 0);
    pl_lock_free(lock);
    pl_client_free(client);
    return 0;
}
