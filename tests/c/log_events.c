/* The event queue of the log: it has a level of its own beside that of a handler, and it is bounded. */
#include "check.h"

#include <poll.h>

static void refuse(void *context, pl_log_level level, const char *line)
{
    (void)context, (void)level;
    CHECK(line == NULL);
}

static pl_event *next_line(void)
{
    pl_event *event = NULL;
    ANSWERS(PL_OK, pl_log_next_event(0, &event, &error));
    return event;
}

int main(void)
{
    pl_client *client = check_client("memory://log");
    pl_lock *lock = check_lock(client, "a \"name\"");
    pl_event *event = NULL;
    pl_log_field field;
    struct pollfd queue = {-1, POLLIN, 0};
    ANSWERS(PL_INVALID, pl_log_next_event(0, &event, &error));
    ANSWERS(PL_INVALID, pl_log_event_fd(PL_LOG_DEBUG + 1, &queue.fd, &error));
    ANSWERS(PL_OK, pl_log_event_fd(PL_LOG_INFO, &queue.fd, &error));
    ANSWERS(PL_OK, pl_set_log_handler(PL_LOG_WARN, (pl_log_handler){NULL, refuse, NULL}, &error));
    CHECK(poll(&queue, 1, 0) == 0 && next_line() == NULL);
    for (int i = 0; i < 2050; i++) {
        ANSWERS(PL_OK, pl_lock_acquire(lock, 5000, &error));
        ANSWERS(PL_OK, pl_lock_release(lock, &error));
    }
    CHECK(poll(&queue, 1, 0) == 1);

    event = next_line();
    const uint64_t kind = pl_event_log_kind(event);
    CHECK(pl_event_type_of(event) == PL_EVENT_LOG && pl_event_log_level(event) == PL_LOG_INFO);
    CHECK(strcmp(pl_event_message(event), "acquired") == 0);
    CHECK(strstr(pl_event_log_line(event), "acquired channel=\"a \\\"name\\\"\" holder=") != NULL);
    CHECK(pl_event_log_field(event, 0, &field) && strcmp(field.value, "a \"name\"") == 0 && !field.is_integer);
    CHECK(pl_event_log_field(event, 3, &field) && strcmp(field.name, "waited_ms") == 0 && field.is_integer);
    CHECK(!pl_event_log_field(event, 4, &field));
    for (int i = 0; i < 4096; i++) {
        CHECK(pl_event_type_of(event) == PL_EVENT_LOG && (pl_event_log_kind(event) == kind) == (i % 2 == 0));
        pl_event_free(event);
        event = next_line();
    }
    CHECK(pl_event_type_of(event) == PL_EVENT_OVERFLOW && pl_event_count(event) == 4);
    CHECK(poll(&queue, 1, 0) == 0);
    pl_event_free(event);
    pl_lock_free(lock);
    pl_client_free(client);
    return 0;
}
