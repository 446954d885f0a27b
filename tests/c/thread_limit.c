/* Stands in for a limit of threads, such as systemd's TasksMax. RLIMIT_NPROC would not bind root. */
#include "stress.h"
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>

static atomic_bool is_full;
static atomic_int refusal_ms, started, refused, grants, losses;

/* The library calls this function instead of that of the C library. */
int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *),
                   void *argument)
{
    int (*real)(pthread_t *, const pthread_attr_t *, void *(*)(void *), void *);
    void *symbol = dlsym(RTLD_NEXT, "pthread_create");
    memcpy(&real, &symbol, sizeof real);
    if (is_full) {
        refused++;
        check_sleep(refusal_ms);
        return EAGAIN;
    }
    started++;
    return real(thread, attributes, run, argument);
}

static void count_loss(void *count, const pl_loss *loss)
{
    (void)loss;
    ++*(atomic_int *)count;
}

static const pl_lost_callback on_lost = {&losses, count_loss, NULL};

static void loss_at_the_limit(pl_lock *lock)
{
    ANSWERS(PL_OK, pl_lock_on_lost(lock, on_lost, &error));
    CHECK(started == 0);
    ANSWERS(PL_OK, pl_lock_acquire(lock, LONG_MS, &error));
    is_full = true;
    check_ask("kill subscribers");
    AWAIT(losses == 1);
}

static void late_callback(pl_lock *lock)
{
    ANSWERS(PL_OK, pl_lock_acquire(lock, LONG_MS, &error));
    is_full = true;
    ANSWERS(PL_OK, pl_lock_on_lost(lock, on_lost, &error));
    check_ask("kill subscribers");
    AWAIT(!pl_lock_is_held(lock) && refused >= 3);
    is_full = false;
    AWAIT(losses == 1);
}

static void count_term(void *context, const pl_term *term)
{
    (void)context;
    CHECK(term->status == PL_OK || term->status == PL_LOST);
    ++*(term->status == PL_OK ? &grants : &losses);
}

static void campaign(const pl_client *client)
{
    pl_election *election = NULL;
    pl_term_callback told = {NULL, count_term, NULL};
    ANSWERS(PL_OK, pl_election_new(client, "lead", NULL, PL_WAIT_FOREVER, told, &election, &error));
    is_full = true;
    AWAIT(refused >= 3 || grants == 1);
    is_full = false;
    AWAIT(grants == 1);

    refused = 0;
    is_full = true;
    check_ask("kill subscribers");
    /* A thread of the last look-up may still be there, and do the next one. */
    AWAIT(losses == 1 && (refused >= 3 || grants == 2));
    is_full = false;
    AWAIT(grants == 2);
}

static int free_descriptor(void)
{
    int descriptor = dup(STDIN_FILENO);
    CHECK(descriptor >= 0 && close(descriptor) == 0);
    return descriptor;
}

static void first_thread(pl_lock *lock)
{
    is_full = true;
    ANSWERS(PL_INTERNAL, pl_lock_acquire(lock, LONG_MS, &error));
    int before = free_descriptor();
    for (int i = 0; i < 20; i++)
        ANSWERS(PL_INTERNAL, pl_lock_acquire(lock, LONG_MS, &error));
    CHECK(free_descriptor() == before);
    is_full = false;
    ANSWERS(PL_OK, pl_lock_acquire(lock, LONG_MS, &error));
    ANSWERS(PL_OK, pl_lock_on_lost(lock, on_lost, &error));
    is_full = true;
    check_ask("kill subscribers");
    AWAIT(losses == 1);
}

static void *begin_in_vain(void *lock)
{
    bool is_held = false;
    AWAIT(is_full);
    ANSWERS(PL_INTERNAL, pl_lock_acquire_begin(lock, PL_MODE_EXCLUSIVE, LONG_MS, &is_held, &error));
    return NULL;
}

/* The second acquire comes while the first one tries to start the keep-alive thread. */
static void first_threads_together(const pl_client *client)
{
    pthread_t thread;
    int events = -1;
    pl_lock *second = check_lock(client, "second");
    ANSWERS(PL_OK, pl_client_event_fd(client, &events, &error));
    CHECK(pthread_create(&thread, NULL, begin_in_vain, check_lock(client, "first")) == 0);
    refusal_ms = 300;
    is_full = true;
    AWAIT(refused > 0);
    begin_in_vain(second);
    CHECK(pthread_join(thread, NULL) == 0);
    is_full = false;
    ANSWERS(PL_OK, pl_lock_acquire(second, LONG_MS, &error));
}

int main(int argc, char **argv)
{
    CHECK(argc == 4);
    alarm(90);
    pl_client *client = check_client(argv[2]);
    if (strcmp(argv[1], "loss") == 0)
        loss_at_the_limit(check_lock(client, "job"));
    else if (strcmp(argv[1], "late") == 0)
        late_callback(check_lock(client, "job"));
    else if (strcmp(argv[1], "campaign") == 0)
        campaign(client);
    else if (strcmp(argv[1], "together") == 0)
        first_threads_together(shared_client(argv[2]));
    else
        first_thread(check_lock(client, "job"));
    return 0;
}
