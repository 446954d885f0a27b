/* Cancels queries that wait for a stopped server or a silent resolver. */
#include "stress.h"
#include <arpa/inet.h>
#include <netdb.h>
#include <pthread.h>

enum { HOUR_MS = 3600000 };

static atomic_bool resolver_is_silent = true;
static atomic_int lookups;
/* The addresses of the host two.test. */
static struct sockaddr_in addresses[2];
static struct addrinfo entries[2];

/* The library calls the next two functions instead of those of the C library. */
void freeaddrinfo(struct addrinfo *ai)
{
    (void)ai;
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *req,
                struct addrinfo **pai)
{
    (void)service, (void)req;
    if (strcmp(name, "two.test") == 0) {
        *pai = entries;
        return 0;
    }
    lookups++;
    while (resolver_is_silent)
        check_sleep(5);
    return EAI_NONAME;
}

static void *ping(void *client)
{
    ANSWERS(PL_CANCELLED, pl_client_ping(client, HOUR_MS, NULL, &error));
    return NULL;
}

static void *probe(void *client)
{
    pl_holders *holders = NULL;
    ANSWERS(PL_CANCELLED, pl_probe_holders(client, "job", HOUR_MS, &holders, &error));
    return NULL;
}

static void *list(void *client)
{
    pl_locks *locks = NULL;
    ANSWERS(PL_CANCELLED, pl_list_locks(client, "*", HOUR_MS, &locks, &error));
    return NULL;
}

static void cancel_running(const pl_client *client, void *(*query)(void *))
{
    pl_client *cancellable = NULL;
    pthread_t thread;
    ANSWERS(PL_OK, pl_client_new_cancellable(client, &cancellable, &error));
    CHECK(pthread_create(&thread, NULL, query, cancellable) == 0);
    check_sleep(300);
    long long begun = check_ms();
    ANSWERS(PL_OK, pl_client_cancel(cancellable, &error));
    CHECK(pthread_join(thread, NULL) == 0);
    CHECK(check_ms() - begun < check_at_most(200));
    query(cancellable);
    pl_client_free(cancellable);
}

static size_t count_holders(const pl_client *client, const char *name)
{
    pl_holders *holders = NULL;
    ANSWERS(PL_OK, pl_probe_holders(client, name, LONG_MS, &holders, &error));
    size_t count = pl_holders_count(holders);
    pl_holders_free(holders);
    return count;
}

static void stopped_server(const pl_client *client)
{
    /* This leaves a connection in the pool. The first probe takes it, and the second makes one. */
    CHECK(count_holders(client, "job") == 1);
    check_ask("stop");
    cancel_running(client, probe);
    cancel_running(client, probe);
    cancel_running(client, ping);
    cancel_running(client, list);
    check_ask("continue");
    CHECK(count_holders(client, "free") == 0);
    CHECK(count_holders(client, "job") == 1);
}

static void silent_resolver(void)
{
    pl_client *client = check_client("redis://silent.test");
    while (lookups == 0)
        cancel_running(client, probe);
    resolver_is_silent = false;
    pl_client_free(client);
}

/* Both addresses accept connections, and never answer. After a cancel at the first, the next query goes to the second. */
static void silent_addresses(void)
{
    int listeners[2];
    for (unsigned at = 0; at < 2; at++) {
        addresses[at].sin_family = entries[at].ai_family = AF_INET;
        addresses[at].sin_port = addresses[0].sin_port;
        addresses[at].sin_addr.s_addr = htonl(INADDR_LOOPBACK + 200 + at);
        entries[at].ai_addr = (struct sockaddr *)&addresses[at];
        entries[at].ai_addrlen = sizeof addresses[at];
        listeners[at] = socket(AF_INET, SOCK_STREAM, 0);
        CHECK(bind(listeners[at], entries[at].ai_addr, entries[at].ai_addrlen) == 0);
        CHECK(getsockname(listeners[at], entries[at].ai_addr, &entries[at].ai_addrlen) == 0);
        CHECK(listen(listeners[at], 8) == 0);
    }
    entries[0].ai_next = &entries[1];

    char url[64];
    snprintf(url, sizeof url, "redis://two.test:%u", (unsigned)ntohs(addresses[0].sin_port));
    pl_client *client = check_client(url);
    for (unsigned at = 0; at < 2; at++) {
        pl_client *cancellable = NULL;
        pthread_t thread;
        char first = 0;
        ANSWERS(PL_OK, pl_client_new_cancellable(client, &cancellable, &error));
        CHECK(pthread_create(&thread, NULL, ping, cancellable) == 0);
        int connection = accept(listeners[at], NULL, NULL);
        CHECK(read(connection, &first, 1) == 1);
        check_sleep(700);
        ANSWERS(PL_OK, pl_client_cancel(cancellable, &error));
        CHECK(pthread_join(thread, NULL) == 0);
        close(connection);
        pl_client_free(cancellable);
    }
    close(listeners[0]);
    close(listeners[1]);
    pl_client_free(client);
}

static void evictions_and_events_go_on(const pl_client *client)
{
    pl_client *cancellable = NULL;
    pl_event *event = NULL;
    uint32_t evicted = 0;
    int fd = -1;
    ANSWERS(PL_OK, pl_client_event_fd(client, &fd, &error));
    ANSWERS(PL_OK, pl_client_new_cancellable(client, &cancellable, &error));
    ANSWERS(PL_OK, pl_client_cancel(cancellable, &error));
    ANSWERS(PL_CANCELLED, pl_client_flush(cancellable, LONG_MS, &error));
    ANSWERS(PL_OK, pl_evict(cancellable, "job", LONG_MS, &evicted, &error));
    CHECK(evicted == 1);
    pl_client_free(cancellable);
    ANSWERS(PL_INVALID, pl_client_cancel(cancellable, &error));
    ANSWERS(PL_OK, pl_client_next_event(client, LONG_MS, &event, &error));
    CHECK(event != NULL);
    pl_event_free(event);
}

int main(int argc, char **argv)
{
    CHECK(argc >= 2);
    alarm(90);
    pl_client *client = check_client(argv[1]);
    ANSWERS(PL_INVALID, pl_client_cancel(client, &error));
    ANSWERS(PL_INVALID, pl_client_cancel(NULL, &error));
    ANSWERS(PL_INVALID, pl_client_new_cancellable(client, NULL, &error));

    pl_lock *lock = NULL;
    pl_lock_options *options = NULL;
    ANSWERS(PL_OK, pl_lock_options_new(&options, &error));
    ANSWERS(PL_OK, pl_lock_options_set_session_timeout(options, 60000, &error));
    ANSWERS(PL_OK, pl_lock_new(client, "job", options, &lock, &error));
    pl_lock_options_free(options);
    ANSWERS(PL_OK, pl_lock_acquire(lock, LONG_MS, &error));

    silent_resolver();
    silent_addresses();
    stopped_server(client);
    evictions_and_events_go_on(client);
    pl_lock_free(lock);
    pl_client_free(client);
    return 0;
}
