/* Locks are freed under a mutex that their drops take. Neither a deadlock nor a wait for each lock follows. */
#include "check.h"

#include <pthread.h>
#include <stdatomic.h>
#include <unistd.h>

enum { LOCKS = 300 };

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static atomic_int calls;
static atomic_int drops;

static void pass_the_mutex(atomic_int *count)
{
    ++*count;
    pthread_mutex_lock(&mutex);
    pthread_mutex_unlock(&mutex);
}

static void acquired(void *context, pl_status status, const char *message)
{
    (void)context, (void)status, (void)message;
    pass_the_mutex(&calls);
}

static void drop(void *context)
{
    (void)context;
    pass_the_mutex(&drops);
}

int main(int argc, char **argv)
{
    CHECK(argc == 2);
    alarm(300);
    const pl_acquired_callback callback = {NULL, acquired, drop};
    pl_client *client = check_client(argv[1]);
    pl_lock *holder = check_lock(client, "busy");
    pthread_mutex_lock(&mutex);
    ANSWERS(PL_OK, pl_lock_acquire_start(holder, PL_MODE_NONE, PL_WAIT_FOREVER, callback, &error));
    EVENTUALLY(calls == 1);

    int slow_frees = 0;
    for (int i = 0; i < LOCKS; i++) {
        pl_lock *lock = check_lock(client, "busy");
        ANSWERS(PL_OK, pl_lock_acquire_start(lock, PL_MODE_NONE, PL_WAIT_FOREVER, callback, &error));
        const long long begun = check_ms();
        pl_lock_free(lock);
        slow_frees += check_ms() - begun >= 100;
    }
    CHECK(slow_frees >= 1 && slow_frees < LOCKS / 2 && drops == 0);
    pthread_mutex_unlock(&mutex);
    EVENTUALLY(drops == LOCKS + 1);
    CHECK(calls == 1);
    pl_lock_free(holder);
    pl_client_free(client);
    return 0;
}
