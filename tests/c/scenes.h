/* Brings each kind of object into each state, and frees it there. The tests of harsh hosts share this file. */
#ifndef SCENES_H
#define SCENES_H

#include "check.h"
#include <stdatomic.h>

enum kind { LOCK, SEMAPHORE, SET, ELECTION, WATCH, KINDS };
enum state { NEW, STARTING, STALLED, WAITING, CANCELLED, CALLING, HELD, LOST, RELEASED, STATES };
enum { SCENES = KINDS * STATES };

struct scene {
    enum kind kind;
    enum state state;
    char name[32];
    pl_client *client;
    pl_lock *lock;
    pl_election *election;
    pl_leader_watch *watch;
    pl_lock *rival;
    atomic_int calls;
    atomic_int undropped;
};

static inline void scene_called(struct scene *scene)
{
    scene->calls++;
    if (scene->state == CALLING)
        check_sleep(30);
}

static inline void scene_acquired(void *scene, pl_status status, const char *message)
{
    (void)status, (void)message;
    scene_called(scene);
}

static inline void scene_lost(void *scene, const pl_loss *loss)
{
    (void)loss;
    scene_called(scene);
}

static inline void scene_term(void *scene, const pl_term *term)
{
    (void)term;
    scene_called(scene);
}

/* It is slow, so that a free which does not wait for it returns first. */
static inline void scene_drop(void *context)
{
    struct scene *scene = context;
    check_sleep(5);
    scene->undropped--;
}

static inline pl_lock *scene_lock(const struct scene *scene, const pl_client *client)
{
    pl_lock *lock = NULL;
    const char *names[] = {scene->name, "second"};
    if (scene->kind == SEMAPHORE)
        ANSWERS(PL_OK, pl_semaphore_new(client, scene->name, 1, NULL, &lock, &error));
    else if (scene->kind == SET)
        ANSWERS(PL_OK, pl_lockset_new(client, names, NULL, 2, NULL, &lock, &error));
    else
        lock = check_lock(client, scene->name);
    return lock;
}

static inline bool scene_holds(const struct scene *scene)
{
    return pl_lock_is_held(scene->lock) || pl_election_is_leader(scene->election);
}

/* A watch gets a lock to follow, which goes through the states. */
static inline void scene_start(struct scene *scene)
{
    const pl_term_callback on_term = {scene, scene_term, scene_drop};
    const pl_lost_callback on_lost = {scene, scene_lost, scene_drop};
    const pl_acquired_callback on_acquired = {scene, scene_acquired, scene_drop};
    pl_client *client = scene->client;

    if (scene->kind == ELECTION) {
        scene->undropped++;
        ANSWERS(PL_OK, pl_election_new(client, scene->name, NULL, PL_WAIT_FOREVER, on_term, &scene->election, &error));
        return;
    }
    if (scene->kind == WATCH)
        ANSWERS(PL_OK, pl_leader_watch_new(client, scene->name, &scene->watch, &error));
    scene->lock = scene_lock(scene, client);
    if (scene->state == NEW || scene->state >= HELD) {
        scene->undropped++;
        ANSWERS(PL_OK, pl_lock_on_lost(scene->lock, on_lost, &error));
    }
    if (scene->state != NEW) {
        scene->undropped++;
        ANSWERS(PL_OK, pl_lock_acquire_start(scene->lock, PL_MODE_NONE, PL_WAIT_FOREVER, on_acquired, &error));
    }
}

static inline bool scene_has_waiter(const struct scene *scene)
{
    pl_holders *members = NULL;
    pl_probe_permits(scene->client, scene->name, 10000, NULL, &members, NULL);
    const size_t count = pl_holders_count(members);
    pl_holders_free(members);
    return count > 1;
}

static inline struct scene *scene_enter(const char *url, int number)
{
    struct scene *scene = calloc(1, sizeof *scene);
    CHECK(scene != NULL);
    const enum state state = number % STATES;
    scene->kind = number / STATES;
    scene->state = state;
    snprintf(scene->name, sizeof scene->name, "kind-%d-state-%d", (int)scene->kind, (int)state);
    fprintf(stderr, "%s\n", scene->name);
    pl_client *other = check_client(url);
    scene->rival = scene_lock(scene, other);
    pl_client_free(other);
    scene->client = check_client(url);

    const bool waits = state == WAITING || state == CANCELLED;
    if (waits)
        ANSWERS(PL_OK, pl_lock_acquire(scene->rival, 60000, &error));
    if (state == STALLED)
        check_ask("stop");
    scene_start(scene);
    if (state == STALLED)
        check_sleep(30);
    if (waits)
        EVENTUALLY(scene_has_waiter(scene));
    if (state >= CALLING)
        EVENTUALLY(scene->calls > 0);
    if (state == LOST) {
        check_ask("kill subscribers");
        EVENTUALLY(!scene_holds(scene) || scene->calls > 1);
    }
    if (state == RELEASED && scene->lock != NULL)
        ANSWERS(PL_OK, pl_lock_release(scene->lock, &error));
    if (state == CANCELLED || state == RELEASED) {
        pl_lock_cancel(scene->lock);
        pl_election_resign(scene->election);
        pl_leader_watch_cancel(scene->watch);
    }
    return scene;
}

static inline void scene_free_handles(const struct scene *scene)
{
    pl_leader_watch_free(scene->watch);
    pl_election_free(scene->election);
    pl_lock_free(scene->lock);
    pl_client_free(scene->client);
}

/* Frees the handles, and checks that the callbacks are dropped by then. */
static inline void scene_finish(const struct scene *scene)
{
    const long long begun = check_ms();
    scene_free_handles(scene);
    /* A busy machine can use up the 100 ms for which a free waits. Then the last drop needs time to return. */
    if (check_ms() - begun >= 100) {
        EVENTUALLY(scene->undropped == 0);
        check_sleep(1000);
    }
    CHECK(scene->undropped == 0);
}

/* Checks that the freed objects have left the name free. */
static inline void scene_leave(struct scene *scene)
{
    pl_lock *rival = scene->rival;
    const enum state state = scene->state;
    free(scene);
    if (state == STALLED)
        check_ask("continue");
    pl_lock_release(rival, NULL);
    ANSWERS(PL_OK, pl_lock_acquire(rival, 60000, &error));
    pl_lock_free(rival);
}

#endif
