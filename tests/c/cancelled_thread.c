/* A thread with a pending pthread_cancel ends after its calls, whatever they return: a status, a value or nothing. */
#include "check.h"

#include <pthread.h>

static bool has_finished;

static void *work(void *reader)
{
    pthread_cancel(pthread_self());
    const bool answered = pl_lock_writer_waits(reader, 10000) && pl_lock_verify(reader, 10000, NULL) == PL_OK;
    pl_lock_free(reader);
    has_finished = answered;
    pthread_testcancel();
    return NULL;
}

int main(int argc, char **argv)
{
    CHECK(argc == 2);
    const pl_acquired_callback to_queue = {NULL, NULL, NULL};
    pl_client *client = check_client(argv[1]);
    pl_lock *reader = check_lock(client, "report");
    pl_lock *writer = check_lock(client, "report");
    int queue = -1;
    ANSWERS(PL_OK, pl_client_event_fd(client, &queue, &error));
    ANSWERS(PL_OK, pl_lock_acquire_shared(reader, 60000, &error));
    ANSWERS(PL_OK, pl_lock_acquire_start(writer, PL_MODE_EXCLUSIVE, PL_WAIT_FOREVER, to_queue, &error));
    EVENTUALLY(pl_lock_writer_waits(reader, 10000));

    pthread_t thread;
    void *result = NULL;
    CHECK(pthread_create(&thread, NULL, work, reader) == 0);
    CHECK(pthread_join(thread, &result) == 0);
    CHECK(has_finished && result == PTHREAD_CANCELED);
    pl_lock_free(writer);
    pl_client_free(client);
    return 0;
}
