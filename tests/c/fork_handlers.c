/* Frees objects in a fork handler that is older than the library's. The arguments are a URL and the handler:
 * "prepare", "parent" or "child". */
#include "scenes.h"

#include <pthread.h>
#include <sys/wait.h>
#include <unistd.h>

static struct scene *scene;

static void finish(void)
{
    scene_finish(scene);
}

static void forget(void)
{
    alarm(60);
    CHECK(!scene_holds(scene));
    scene_free_handles(scene);
}

static void fork_and_wait(void)
{
    int status = -1;
    const pid_t child = fork();
    if (child == 0) {
        /* At an exit, valgrind would report the forgotten objects as leaks. */
        execlp("true", "true", (char *)NULL);
        _exit(1);
    }
    CHECK(waitpid(child, &status, 0) == child && status == 0);
}

static void check_that_the_parent_goes_on(void)
{
    if (scene->state == WAITING) {
        ANSWERS(PL_OK, pl_lock_release(scene->rival, &error));
        EVENTUALLY(scene->calls > 0);
    }
    if (scene->state == WAITING || scene->state == CALLING || scene->state == HELD) {
        CHECK(pl_lock_try_acquire(scene->rival, NULL) != PL_OK);
        CHECK(scene_holds(scene) && scene->calls == 1);
    }
}

int main(int argc, char **argv)
{
    CHECK(argc == 3);
    const bool in_child = strcmp(argv[2], "child") == 0;
    if (in_child)
        CHECK(pthread_atfork(NULL, NULL, forget) == 0);
    else if (strcmp(argv[2], "parent") == 0)
        CHECK(pthread_atfork(NULL, finish, NULL) == 0);
    else
        CHECK(pthread_atfork(finish, NULL, NULL) == 0);

    for (int number = 0; number < SCENES; number++) {
        alarm(60);
        scene = scene_enter(argv[1], number);
        fork_and_wait();
        if (in_child) {
            check_that_the_parent_goes_on();
            finish();
        }
        scene_leave(scene);
    }
    return 0;
}
