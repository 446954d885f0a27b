/* The log handler and its levels. argv[1] is the server's URL. With a second argument the program sets no handler
   and asks the test for nothing. */
#include "check.h"

#include <pthread.h>
#include <stdatomic.h>

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static char lines[64 * 1024];
static unsigned count[PL_LOG_DEBUG + 1];
static atomic_uint drops;

static void take(void *context, pl_log_level level, const char *line)
{
    (void)context;
    CHECK(level > PL_LOG_OFF && level <= PL_LOG_DEBUG && strchr(line, '\n') == NULL);
    pthread_mutex_lock(&mutex);
    count[level]++;
    size_t used = strlen(lines);
    CHECK(used + strlen(line) + 2 < sizeof lines);
    snprintf(lines + used, sizeof lines - used, "%s\n", line);
    pthread_mutex_unlock(&mutex);
}

static void dropped(void *context)
{
    (void)context;
    atomic_fetch_add(&drops, 1);
}

static bool logged(const char *words)
{
    pthread_mutex_lock(&mutex);
    bool found = strstr(lines, words) != NULL;
    pthread_mutex_unlock(&mutex);
    return found;
}

static unsigned logged_up_to(pl_log_level level)
{
    unsigned sum = 0;
    pthread_mutex_lock(&mutex);
    for (pl_log_level each = PL_LOG_ERROR; each <= level; each++)
        sum += count[each];
    pthread_mutex_unlock(&mutex);
    return sum;
}

static void listen_at(pl_log_level level)
{
    pl_log_handler handler = {NULL, take, dropped};
    ANSWERS(PL_OK, pl_set_log_handler(level, handler, &error));
    pthread_mutex_lock(&mutex);
    lines[0] = '\0';
    memset(count, 0, sizeof count);
    pthread_mutex_unlock(&mutex);
}

static void *wait_for(void *lock)
{
    ANSWERS(PL_OK, pl_lock_acquire(lock, 10000, &error));
    return NULL;
}

/* An acquire and release, a hand-over between two connections, health checks, and an acquire that gives up. */
static void work(pl_client *client, pl_lock **held)
{
    pl_lock_options *options = NULL;
    pl_lock *first = NULL, *second = check_lock(client, "all is well");
    pthread_t thread;

    ANSWERS(PL_OK, pl_lock_options_new(&options, &error));
    ANSWERS(PL_OK, pl_lock_options_set_health_check_interval(options, 100, &error));
    /* Otherwise each check has to be back within its interval. Valgrind needs longer for code that runs for the first time. */
    ANSWERS(PL_OK, pl_lock_options_set_session_timeout(options, 30000, &error));
    ANSWERS(PL_OK, pl_lock_new(client, "all is well", options, &first, &error));
    ANSWERS(PL_OK, pl_lock_acquire(first, 5000, &error));
    ANSWERS(PL_OK, pl_lock_release(first, &error));
    ANSWERS(PL_OK, pl_lock_acquire(first, 5000, &error));
    ANSWERS(PL_LOCKED, pl_lock_try_acquire(second, &error));
    CHECK(pthread_create(&thread, NULL, wait_for, second) == 0);
    check_sleep(400);
    ANSWERS(PL_OK, pl_lock_verify(first, 5000, &error));
    ANSWERS(PL_OK, pl_lock_release(first, &error));
    CHECK(pthread_join(thread, NULL) == 0);
    pl_lock_options_free(options);
    pl_lock_free(first);
    *held = second;
}

static void lose(pl_lock *lock)
{
    char name[128], order[160], id[PL_HOLDER_ID_SIZE], holder[64];
    ANSWERS(PL_OK, pl_lock_holder_id(lock, id, sizeof id, &error));
    ANSWERS(PL_OK, pl_lock_client_name(lock, name, sizeof name, &error));
    snprintf(order, sizeof order, "kill %s", name);
    snprintf(holder, sizeof holder, " holder=%s ", id);
    check_ask(order);
    for (int i = 0; i < 10000 && logged_up_to(PL_LOG_ERROR) == 0; i++)
        check_sleep(1);
    CHECK(!pl_lock_is_held(lock));
    check_sleep(50);
    CHECK(logged_up_to(PL_LOG_ERROR) == 1 && logged_up_to(PL_LOG_WARN) == 1);
    CHECK(logged("the lock is lost: ") && logged(" state=lost reason=Disconnected"));
    CHECK(logged(holder) && logged(" channel=\"all is well\" "));
}

static atomic_bool inside, replaced, dropped_late;
static _Thread_local bool has_logged;

static void linger(void *context, pl_log_level level, const char *line)
{
    (void)context, (void)level, (void)line;
    has_logged = true;
    atomic_store(&inside, true);
    while (!atomic_load(&replaced))
        check_sleep(1);
}

static void drop_late(void *context)
{
    (void)context;
    CHECK(!has_logged);
    atomic_store(&dropped_late, true);
}

/* A thread that logs may serve held locks, so it does not run the drop of a handler that is replaced meanwhile. */
static void replace_during_a_call(pl_client *client)
{
    pl_lock *lock = check_lock(client, "replaced");
    pthread_t thread;
    ANSWERS(PL_OK, pl_set_log_handler(PL_LOG_INFO, (pl_log_handler){NULL, linger, drop_late}, &error));
    CHECK(pthread_create(&thread, NULL, wait_for, lock) == 0);
    for (int i = 0; i < 10000 && !atomic_load(&inside); i++)
        check_sleep(1);
    ANSWERS(PL_OK, pl_set_log_handler(PL_LOG_OFF, (pl_log_handler){NULL, NULL, NULL}, &error));
    CHECK(!atomic_load(&dropped_late));
    atomic_store(&replaced, true);
    CHECK(pthread_join(thread, NULL) == 0);
    for (int i = 0; i < 10000 && !atomic_load(&dropped_late); i++)
        check_sleep(1);
    CHECK(atomic_load(&dropped_late));
    pl_lock_free(lock);
}

int main(int argc, char **argv)
{
    pl_lock *held = NULL;
    CHECK(argc >= 2);
    pl_client *client = check_client(argv[1]);
    if (argc > 2) {
        work(client, &held);
    } else {
        listen_at(PL_LOG_WARN);
        work(client, &held);
        CHECK(logged_up_to(PL_LOG_DEBUG) == 0);
        pl_lock_free(held);

        listen_at(PL_LOG_DEBUG);
        work(client, &held);
        CHECK(logged_up_to(PL_LOG_WARN) == 0 && logged_up_to(PL_LOG_INFO) > 5);
        CHECK(logged("acquired channel=\"all is well\" holder=") && logged(" state=held waited_ms=0\n"));
        CHECK(logged("others come first channel=\"all is well\" holder=") && logged(" ahead=0\n"));
        CHECK(logged("a check has come back ") && logged(" state=released\n"));
        CHECK(logged(" state=failed status=Locked\n"));
        lose(held);
        ANSWERS(PL_OK, pl_set_log_handler(PL_LOG_OFF, (pl_log_handler){NULL, NULL, NULL}, &error));
        CHECK(atomic_load(&drops) == 2);
        replace_during_a_call(client);
    }
    pl_lock_free(held);
    pl_client_free(client);
    return 0;
}
