/* One thread forks while another makes the process's first call of the library. The arguments are a URL and the moment
 * of the fork: just "before" or "after" the library registers its fork handlers, or "around" the whole first use. */
#include "loss.h"

#include <dlfcn.h>
#include <pthread.h>
#include <sys/wait.h>
#include <unistd.h>

typedef void (*handler)(void);

static const char *url;
static const char *moment;
static bool has_come;

/* Runs `work` on another thread, the first time that the chosen moment comes. */
static void at_moment(const char *name, void *(*work)(void *))
{
    pthread_t other;
    if (has_come || strcmp(moment, name) != 0)
        return;
    has_come = true;
    CHECK(pthread_create(&other, NULL, work, NULL) == 0 && pthread_join(other, NULL) == 0);
}

static void await_success(pid_t child)
{
    int status = 1;
    CHECK(waitpid(child, &status, 0) == child && status == 0);
}

/* The worker has to get a lock, keep it across a fork of its own, and learn of its loss. */
static void *fork_worker(void *unused)
{
    const pid_t worker = fork();
    if (worker != 0) {
        await_success(worker);
        return unused;
    }
    alarm(60);
    pl_lock *lock = loss_lock(check_client(url));
    ANSWERS(PL_OK, pl_lock_acquire(lock, 60000, &error));
    const pid_t child = fork();
    if (child == 0) {
        ANSWERS(PL_FORKED, pl_lock_release(lock, &error));
        _exit(0);
    }
    await_success(child);
    ANSWERS(PL_OK, pl_lock_verify(lock, 60000, &error));
    CHECK(loss_by("kill subscribers", lock) == PL_LOSS_DISCONNECTED);
    _exit(0);
}

static void *use_library(void *unused)
{
    ANSWERS(PL_OK, pl_lock_acquire(check_lock(check_client(url), "parent"), 60000, &error));
    return unused;
}

static void prepare(void)
{
    at_moment("around", use_library);
}

/* NOLINTNEXTLINE(bugprone-reserved-identifier): pthread_atfork calls this function of glibc. */
int __register_atfork(handler before, handler in_parent, handler in_child, void *library)
{
    int (*original)(handler, handler, handler, void *) = NULL;
    *(void **)&original = dlsym(RTLD_NEXT, "__register_atfork");
    at_moment("before", fork_worker);
    const int result = original(before, in_parent, in_child, library);
    at_moment("after", fork_worker);
    return result;
}

int main(int argc, char **argv)
{
    CHECK(argc == 3);
    url = argv[1];
    moment = argv[2];
    alarm(120);
    if (strcmp(moment, "around") == 0) {
        CHECK(pthread_atfork(prepare, NULL, NULL) == 0);
        fork_worker(NULL);
    } else {
        use_library(NULL);
    }
    CHECK(has_come);
    return 0;
}
