/* A plug-in for busy_loader_host.c. Its constructor runs under the dynamic loader's lock, and waits for a thread that
 * makes all the process's calls of the library. So anything in the library that needs this lock hangs. */
#include "loss.h"
#include "scenes.h"

#include <pthread.h>

static atomic_int lines;

static void count_line(void *unused, pl_log_level level, const char *message)
{
    (void)unused, (void)level, (void)message;
    lines++;
}

static void *use_library(void *url)
{
    const pl_log_handler handler = {NULL, count_line, NULL};
    ANSWERS(PL_OK, pl_set_log_handler_queued(PL_LOG_DEBUG, handler, &error));
    pl_client *client = check_client(url);
    pl_lock *lock = loss_lock(client);
    ANSWERS(PL_OK, pl_lock_acquire(lock, 60000, &error));
    CHECK(loss_by("kill subscribers", lock) == PL_LOSS_DISCONNECTED);
    pl_lock_free(lock);
    pl_client_free(client);
    for (int number = 0; number < SCENES; number++) {
        struct scene *scene = scene_enter(url, number);
        scene_finish(scene);
        scene_leave(scene);
    }
    ANSWERS(PL_OK, pl_log_flush(60000, &error));
    CHECK(lines > 0);
    return NULL;
}

/* glibc passes the program's arguments to each constructor. */
__attribute__((constructor)) static void start(int argc, char **argv)
{
    pthread_t user;
    CHECK(argc == 3);
    CHECK(pthread_create(&user, NULL, use_library, argv[1]) == 0);
    CHECK(pthread_join(user, NULL) == 0);
}
