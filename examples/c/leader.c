/*
 * One of many processes leads. When it steps down or dies, the next one takes over.
 *
 *   leader URL NAME ROUNDS MILLISECONDS
 *
 * Campaigns, leads for MILLISECONDS, and steps down. Does this ROUNDS times. After a lost term the campaign goes on.
 * A worker process runs during each term.
 *
 * A leader that is cut off from the server learns of it after the session timeout. The next one starts no sooner than
 * the grace after that, so the work has to stop within the grace (500 ms by default).
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE /* for kill() */
#endif
#include <fcntl.h>
#include <poll.h>
#include <portalock.h>
#include <signal.h>
#include <spawn.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

extern char **environ;

/* Only the election's thread uses it. 0 between terms. */
static pid_t worker;
/* The worker's input. It ends when this process dies, and so tells the worker to end too. */
static int lifeline[2];

__attribute__((format(printf, 1, 2))) static void say(const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    printf("leader %d ", (int)getpid());
    vprintf(format, arguments);
    va_end(arguments);
    putchar('\n');
}

static int fail(pl_error *error)
{
    fprintf(stderr, "leader %d: %s\n", (int)getpid(), pl_error_message(error));
    pl_error_free(error);
    return 1;
}

/* A campaign outlasts an outage of the server, so only the library's warnings show it. serve() reports the losses. */
static void print_warning(void *file, pl_log_level level, const char *line)
{
    if (level == PL_LOG_WARN)
        fprintf(file, "leader %d: %s\n", (int)getpid(), line);
}

static void start_worker(void)
{
    char program[] = "cat"; /* It stands for the work. */
    char *const words[] = {program, NULL};
    /* With the signal mask of a callback, the worker would ignore SIGTERM. */
    sigset_t none;
    posix_spawnattr_t attributes;
    sigemptyset(&none);
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, &none);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
    posix_spawn_file_actions_t files;
    posix_spawn_file_actions_init(&files);
    posix_spawn_file_actions_adddup2(&files, lifeline[0], STDIN_FILENO);

    const int failure = posix_spawnp(&worker, program, &files, &attributes, words, environ);
    posix_spawn_file_actions_destroy(&files);
    posix_spawnattr_destroy(&attributes);
    if (failure) {
        fprintf(stderr, "leader %d: cannot start the worker: %s\n", (int)getpid(), strerror(failure));
        _exit(1); /* So another process can lead. */
    }
}

/* Returns when the worker has ended. It gets half of the grace to end by itself. */
static void stop_worker(void)
{
    kill(worker, SIGTERM);
    for (int waited_ms = 0; waitpid(worker, NULL, WNOHANG) == 0; waited_ms += 5) {
        if (waited_ms == 250)
            kill(worker, SIGKILL);
        poll(NULL, 0, 5);
    }
    worker = 0;
}

/* What the election's thread tells the main thread through a pipe. */
struct news {
    pl_term_type kind;
    pid_t worker;
    char message[500];
};

/* Runs on a thread of the election. It must not print during a term: a blocked print would hold back the loss. */
static void on_term(void *pipe_end, const pl_term *term)
{
    if (term->kind == PL_TERM_BEGAN)
        start_worker();
    else if (worker != 0)
        stop_worker();

    if (term->kind == PL_TERM_RESIGNED)
        say("steps down");
    struct news news = {term->kind, worker, ""};
    snprintf(news.message, sizeof news.message, "%s", term->message);
    if (write(*(int *)pipe_end, &news, sizeof news) < 0)
        _exit(1); /* The main thread has hung for many terms. */
}

/* Returns 0 when a term has lasted for this time, and 1 if the campaign has failed. */
static int serve(int pipe_end, int milliseconds)
{
    struct pollfd ready = {pipe_end, POLLIN, 0};
    struct news latest = {0, 0, ""};
    while (poll(&ready, 1, latest.kind == PL_TERM_BEGAN ? milliseconds : -1) != 0) {
        if (read(pipe_end, &latest, sizeof latest) < 0)
            return 1;
        if (latest.kind == PL_TERM_BEGAN) {
            fprintf(stderr, "leader %d has the worker %d\n", (int)getpid(), (int)latest.worker);
            say("leads");
        } else if (latest.kind == PL_TERM_LOST) {
            say("lost it: %s", latest.message);
        } else {
            fprintf(stderr, "leader %d: %s\n", (int)getpid(), latest.message);
            return 1;
        }
    }
    return 0;
}

static int campaign(const pl_client *client, const char *name, int milliseconds)
{
    pl_election *election = NULL;
    pl_error *error;
    int ends[2], failed;
    if (pipe(ends) != 0 || fcntl(ends[1], F_SETFL, O_NONBLOCK) != 0) {
        perror("leader");
        return 1;
    }
    const pl_term_callback callback = {&ends[1], on_term, NULL};
    if (pl_election_new(client, name, NULL, PL_WAIT_FOREVER, callback, &election, &error) == PL_OK)
        failed = serve(ends[0], milliseconds);
    else
        failed = fail(error);
    /* This resigns, and waits for the callback. */
    pl_election_free(election);
    close(ends[0]);
    close(ends[1]);
    return failed;
}

int main(int argc, char **argv)
{
    pl_client *client = NULL;
    pl_error *error;
    int failed = 0;

    if (argc != 5) {
        fprintf(stderr, "usage: leader URL NAME ROUNDS MILLISECONDS\n");
        return 2;
    }
    if (pipe(lifeline) != 0 || fcntl(lifeline[1], F_SETFD, FD_CLOEXEC) != 0) {
        perror("leader");
        return 1;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    const pl_log_handler handler = {stderr, print_warning, NULL};
    if (pl_set_log_handler_queued(PL_LOG_WARN, handler, &error) != PL_OK ||
        pl_client_new(argv[1], NULL, &client, &error) != PL_OK)
        failed = fail(error);
    for (long rounds = atol(argv[3]); rounds > 0 && !failed; rounds--)
        failed = campaign(client, argv[2], atoi(argv[4]));
    pl_client_free(client);
    pl_log_flush(1000, NULL);
    return failed;
}
