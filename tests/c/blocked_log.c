/* While a queued log handler blocks, locks stay held, losses are told, and dropped lines are counted. */
#include "check.h"

#include <pthread.h>
#include <stdatomic.h>
#include <unistd.h>

enum { LOCKS = 1000, QUEUE = 4096 };

/* The log stalls while the main thread has this mutex. */
static pthread_mutex_t stall = PTHREAD_MUTEX_INITIALIZER;
static atomic_long lines;
static atomic_long dropped_lines;
static atomic_int dropped_handlers;
static atomic_int losses;

static void on_line(void *context, pl_log_level level, const char *line)
{
    (void)context, (void)level;
    const char *count = strstr(line, " dropped=");
    if (count != NULL)
        dropped_lines += strtol(count + strlen(" dropped="), NULL, 10);
    else
        lines++;
    pthread_mutex_lock(&stall);
    pthread_mutex_unlock(&stall);
}

static void drop_handler(void *context)
{
    (void)context;
    dropped_handlers++;
}

static void on_lost(void *context, const pl_loss *loss)
{
    (void)context, (void)loss;
    losses++;
}

static const pl_log_handler handler = {NULL, on_line, drop_handler};

static void each_line_is_delivered_or_counted(void)
{
    pl_client *client = check_client("memory://log");
    pl_lock *lock = check_lock(client, "counted");
    ANSWERS(PL_OK, pl_set_log_handler_queued(PL_LOG_INFO, handler, &error));
    pthread_mutex_lock(&stall);
    for (int i = 0; i < QUEUE; i++) {
        ANSWERS(PL_OK, pl_lock_acquire(lock, 60000, &error));
        ANSWERS(PL_OK, pl_lock_release(lock, &error));
        EVENTUALLY(lines == 1);
    }
    ANSWERS(PL_TIMEOUT, pl_log_flush(10, &error));
    pthread_mutex_unlock(&stall);
    ANSWERS(PL_OK, pl_log_flush(60000, &error));
    CHECK(lines == QUEUE + 1 && dropped_lines == QUEUE - 1);
    pl_lock_free(lock);
    pl_client_free(client);
}

static void locks_are_kept_and_losses_told(const char *url)
{
    static pl_lock *locks[LOCKS];
    pl_client_options *shared = NULL;
    pl_lock_options *patient = NULL;
    pl_client *client = NULL;
    ANSWERS(PL_OK, pl_client_options_new(&shared, &error));
    ANSWERS(PL_OK, pl_client_options_set_shared_connection(shared, true, &error));
    ANSWERS(PL_OK, pl_client_new(url, shared, &client, &error));
    ANSWERS(PL_OK, pl_lock_options_new(&patient, &error));
    ANSWERS(PL_OK, pl_lock_options_set_session_timeout(patient, 8000, &error));
    for (int i = 0; i < LOCKS; i++) {
        char name[32];
        snprintf(name, sizeof name, "shard-%d", i);
        ANSWERS(PL_OK, pl_lock_new(client, name, patient, &locks[i], &error));
        ANSWERS(PL_OK, pl_lock_on_lost(locks[i], (pl_lost_callback){NULL, on_lost, NULL}, &error));
        ANSWERS(PL_OK, pl_lock_acquire(locks[i], 60000, &error));
    }
    check_sleep(9000);
    for (int i = 0; i < LOCKS; i++)
        CHECK(pl_lock_is_held(locks[i]));

    check_ask("stop");
    EVENTUALLY(losses == LOCKS);
    check_ask("continue");
    for (int i = 0; i < LOCKS; i++)
        pl_lock_free(locks[i]);
    pl_client_free(client);
    pl_lock_options_free(patient);
    pl_client_options_free(shared);
}

int main(int argc, char **argv)
{
    CHECK(argc == 2);
    alarm(600);
    ANSWERS(PL_OK, pl_log_flush(0, &error));
    ANSWERS(PL_INVALID, pl_log_flush(-1, &error));
    ANSWERS(PL_INVALID, pl_set_log_handler_queued(PL_LOG_DEBUG + 1, handler, &error));
    CHECK(dropped_handlers == 1);
    each_line_is_delivered_or_counted();

    pthread_mutex_lock(&stall);
    lines = 0;
    ANSWERS(PL_OK, pl_set_log_handler_queued(PL_LOG_DEBUG, handler, &error));
    locks_are_kept_and_losses_told(argv[1]);

    /* A handler that is removed during a call gets no further line, and is dropped after that call. */
    ANSWERS(PL_OK, pl_set_log_handler_queued(PL_LOG_OFF, (pl_log_handler){NULL, NULL, NULL}, &error));
    CHECK(dropped_handlers == 2);
    pthread_mutex_unlock(&stall);
    ANSWERS(PL_OK, pl_log_flush(60000, &error));
    CHECK(dropped_handlers == 3 && lines == 1);
    return 0;
}
