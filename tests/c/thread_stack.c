/* Prints the name of the callback thread, and the size of its stack in KB. */
#include "check.h"

#include <pthread.h>
#include <stdatomic.h>

#ifdef THREAD_LOCAL_KB
/* glibc takes the room for this from the stack of each thread. */
_Thread_local char ballast[THREAD_LOCAL_KB * 1024];
#endif

static atomic_bool has_printed;

static void describe_thread(void *unused, pl_status status, const char *message)
{
    char name[16];
    pthread_attr_t attributes;
    size_t size = 0;
    (void)unused, (void)message;
    CHECK(status == PL_OK);
    CHECK(pthread_getname_np(pthread_self(), name, sizeof name) == 0);
    CHECK(pthread_getattr_np(pthread_self(), &attributes) == 0 && pthread_attr_getstacksize(&attributes, &size) == 0);
    printf("%s %zu", name, size / 1024);
    has_printed = true;
}

int main(void)
{
    const pl_acquired_callback callback = {NULL, describe_thread, NULL};
    pl_lock *lock = check_lock(check_client("memory://stack"), "stack");
    ANSWERS(PL_OK, pl_lock_acquire_start(lock, PL_MODE_NONE, 60000, callback, &error));
    EVENTUALLY(has_printed);
    return 0;
}
