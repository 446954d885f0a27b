/* A thread with a stack of so many KB makes a client, and uses a lock and a semaphore. */
#include "check.h"
#include <limits.h>
#include <pthread.h>

static void *use(void *url)
{
    pl_client *client = check_client(url);
    pl_lock *locks[2] = {check_lock(client, "small"), NULL};
    ANSWERS(PL_OK, pl_semaphore_new(client, "permits", 2, NULL, &locks[1], &error));
    for (int i = 0; i < 2; i++) {
        ANSWERS(PL_OK, pl_lock_acquire(locks[i], 20000, &error));
        ANSWERS(PL_OK, pl_lock_verify(locks[i], 20000, &error));
        ANSWERS(PL_OK, pl_lock_release_wait(locks[i], 20000, &error));
        pl_lock_free(locks[i]);
    }
    pl_client_free(client);
    return NULL;
}

int main(int argc, char **argv)
{
    CHECK(argc == 3);
    pthread_attr_t attributes;
    pthread_t thread;
    pthread_attr_init(&attributes);
    const long wanted = strtol(argv[2], NULL, 10) * 1024, least = PTHREAD_STACK_MIN;
    CHECK(pthread_attr_setstacksize(&attributes, wanted < least ? least : wanted) == 0);
    CHECK(pthread_create(&thread, &attributes, use, argv[1]) == 0);
    return pthread_join(thread, NULL);
}
