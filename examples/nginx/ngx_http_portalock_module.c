/*
 * A module for nginx that holds a lock for each request. A worker waits for locks in its event loop, and serves other
 * requests meanwhile. nginx.conf shows the directives.
 *
 * A request that does not get its lock in time is answered with 503. One that loses its lock is ended. Subrequests
 * take no locks, as they pass no access checks.
 *
 * To build it on Debian, install portalock and the package nginx-dev. Then:
 *
 *     cp -r /usr/share/nginx/src build && cd build
 *     ./configure --with-compat --add-dynamic-module=PATH/TO/examples/nginx
 *     make -f objs/Makefile modules
 *     sudo cp objs/ngx_http_portalock_module.so /usr/share/nginx/modules/
 */
#include <ngx_config.h>
#include <ngx_core.h>
#include <ngx_http.h>

#include <portalock.h>

/* The directives of the `http` block. Those for TLS hold the contents of their files. */
typedef struct {
    ngx_str_t url;
    ngx_str_t ca;
    ngx_str_t certificate;
    ngx_str_t key;
} main_conf;

typedef struct {
    ngx_http_complex_value_t *name;
    ngx_msec_t timeout;
} location_conf;

/* The lock of one request. */
typedef struct {
    ngx_http_request_t *request;
    pl_lock *lock;
    ngx_event_t timer;
    /* NGX_AGAIN during the wait, NGX_DECLINED once the request may go on, or else its HTTP status. */
    ngx_int_t result;
} request_lock;

extern ngx_module_t ngx_http_portalock_module;

/* Each worker has its own, because a client does not survive a fork. */
static pl_client *client;
static ngx_connection_t *event_queue;

static void log_failure(ngx_uint_t level, ngx_log_t *log, pl_error *error)
{
    ngx_log_error(level, log, 0, "portalock: %s", pl_error_message(error));
    pl_error_free(error);
}

/* --- A request ------------------------------------------------------------------------------------------------- */

/* Lets nginx go on with the request. That may end it, and free `own`. */
static void end_wait(request_lock *own, ngx_int_t result)
{
    ngx_http_request_t *request = own->request;
    ngx_connection_t *connection = request->connection;

    if (own->timer.timer_set)
        ngx_del_timer(&own->timer);
    own->result = result;
    request->read_event_handler = ngx_http_block_reading;
    request->write_event_handler = ngx_http_core_run_phases;
    ngx_http_core_run_phases(request);
    ngx_http_run_posted_requests(connection);
}

static void on_timeout(ngx_event_t *timer)
{
    request_lock *own = timer->data;

    ngx_log_error(NGX_LOG_WARN, timer->log, 0, "portalock: the wait for \"%s\" has timed out", pl_lock_name(own->lock));
    /* The lock may have been granted just now. After a mere cancel, it would stay held, and its event would come. */
    pl_lock_abandon(own->lock);
    end_wait(own, NGX_HTTP_SERVICE_UNAVAILABLE);
}

static void on_loss(const request_lock *own)
{
    ngx_http_request_t *request = own->request;
    ngx_connection_t *connection = request->connection;

    /* Without this reference, the end of an upstream would free the request while nginx still works on it. */
    request->count++;
    ngx_http_finalize_request(request, NGX_ERROR);
    ngx_http_run_posted_requests(connection);
}

/* Runs however the request ends. The free releases the lock or gives up the wait, and removes the lock's events. */
static void on_request_end(void *data)
{
    request_lock *own = data;

    if (own->timer.timer_set)
        ngx_del_timer(&own->timer);
    pl_lock_free(own->lock);
}

static ngx_int_t begin_wait(ngx_http_request_t *request, const char *name, ngx_msec_t timeout)
{
    const pl_acquired_callback to_the_queue = {NULL, NULL, NULL};
    ngx_log_t *log = request->connection->log;
    pl_error *error = NULL;

    ngx_pool_cleanup_t *cleanup = ngx_pool_cleanup_add(request->pool, sizeof(request_lock));
    if (cleanup == NULL)
        return NGX_HTTP_INTERNAL_SERVER_ERROR;
    request_lock *own = cleanup->data;
    *own = (request_lock){
        .request = request,
        .timer = {.handler = on_timeout, .data = own, .log = log},
        .result = NGX_HTTP_INTERNAL_SERVER_ERROR,
    };
    cleanup->handler = on_request_end;

    if (pl_lock_new(client, name, NULL, &own->lock, &error) != PL_OK ||
        pl_lock_set_data(own->lock, own, &error) != PL_OK ||
        pl_lock_acquire_start(own->lock, PL_MODE_EXCLUSIVE, PL_WAIT_FOREVER, to_the_queue, &error) != PL_OK) {
        log_failure(NGX_LOG_ERR, log, error);
        return own->result;
    }
    /* The timeout is a timer of nginx, because a worker that quits after a reload stays only while it has one. */
    ngx_add_timer(&own->timer, timeout);
    /* This handler ends the request if the client leaves. */
    request->read_event_handler = ngx_http_test_reading;
    request->write_event_handler = ngx_http_request_empty_handler;
    own->result = NGX_AGAIN;
    return own->result;
}

/* Searches the clean-ups, because an internal redirect clears a module's context. The request would then wait for
 * its own lock. */
static request_lock *find_lock(const ngx_http_request_t *request, const char *name)
{
    for (ngx_pool_cleanup_t *cleanup = request->pool->cleanup; cleanup != NULL; cleanup = cleanup->next) {
        request_lock *own = cleanup->data;
        if (cleanup->handler == on_request_end && strcmp(pl_lock_name(own->lock), name) == 0)
            return own;
    }
    return NULL;
}

/* nginx calls this after the access checks, and again after end_wait(). */
static ngx_int_t on_request(ngx_http_request_t *request)
{
    const location_conf *conf = ngx_http_get_module_loc_conf(request, ngx_http_portalock_module);
    ngx_str_t value;

    if (conf->name == NULL || request != request->main)
        return NGX_DECLINED;
    if (ngx_http_complex_value(request, conf->name, &value) != NGX_OK)
        return NGX_HTTP_INTERNAL_SERVER_ERROR;
    char *name = ngx_pcalloc(request->pool, value.len + 1);
    if (name == NULL)
        return NGX_HTTP_INTERNAL_SERVER_ERROR;
    ngx_memcpy(name, value.data, value.len);

    const request_lock *own = find_lock(request, name);
    return own != NULL ? own->result : begin_wait(request, name, conf->timeout);
}

/* --- A worker -------------------------------------------------------------------------------------------------- */

static void handle_event(const pl_event *event)
{
    request_lock *own = pl_lock_data(pl_event_lock(event));
    const pl_status status = pl_event_status(event);

    if (own == NULL) /* An overflow of the queue has no lock. */
        return;
    if (status != PL_OK)
        ngx_log_error(NGX_LOG_ERR, own->request->connection->log, 0, "portalock: %s: %s", pl_status_name(status),
                      pl_event_message(event));
    if (pl_event_type_of(event) == PL_EVENT_ACQUIRED)
        end_wait(own, status == PL_OK ? NGX_DECLINED : NGX_HTTP_SERVICE_UNAVAILABLE);
    else if (pl_event_type_of(event) == PL_EVENT_LOST)
        on_loss(own);
}

/* Fetches all events, because nginx reports only that the descriptor has become readable. */
static void on_events(ngx_event_t *readable)
{
    pl_event *event = NULL;

    (void)readable;
    while (pl_client_next_event(client, 0, &event, NULL) == PL_OK && event != NULL) {
        handle_event(event);
        pl_event_free(event);
    }
}

/* Does not connect yet. Returns NULL after an error. */
static pl_client *new_client(const main_conf *conf, ngx_log_t *log)
{
    pl_client_options *options = NULL;
    pl_client *made = NULL;
    pl_error *error = NULL;

    pl_client_options_new(&options, &error);
    if (error == NULL && conf->ca.data != NULL)
        pl_client_options_set_tls_ca_pem(options, (char *)conf->ca.data, &error);
    if (error == NULL && (conf->certificate.data != NULL || conf->key.data != NULL))
        pl_client_options_set_tls_client_certificate_pem(options, (char *)conf->certificate.data,
                                                         (char *)conf->key.data, &error);
    if (error == NULL)
        pl_client_new((char *)conf->url.data, options, &made, &error);
    if (error != NULL)
        log_failure(NGX_LOG_EMERG, log, error);
    pl_client_options_free(options);
    return made;
}

static ngx_int_t start_worker(ngx_cycle_t *cycle)
{
    const main_conf *conf = ngx_http_cycle_get_module_main_conf(cycle, ngx_http_portalock_module);
    pl_error *error = NULL;
    int descriptor = -1;

    if (conf == NULL || conf->url.data == NULL)
        return NGX_OK;
    client = new_client(conf, cycle->log);
    if (client == NULL)
        return NGX_ERROR;
    if (pl_client_event_fd(client, &descriptor, &error) != PL_OK) {
        log_failure(NGX_LOG_EMERG, cycle->log, error);
        return NGX_ERROR;
    }
    /* nginx closes the descriptors of its connections, and this one belongs to the library. So nginx gets a copy. */
    const int copy = fcntl(descriptor, F_DUPFD_CLOEXEC, 0);
    if (copy == -1) {
        ngx_log_error(NGX_LOG_EMERG, cycle->log, ngx_errno, "portalock: no descriptor for events");
        return NGX_ERROR;
    }
    event_queue = ngx_get_connection(copy, cycle->log);
    if (event_queue == NULL)
        return NGX_ERROR;
    event_queue->read->handler = on_events;
    event_queue->read->log = cycle->log;
    event_queue->write->log = cycle->log;
    return ngx_handle_read_event(event_queue->read, 0);
}

static void stop_worker(ngx_cycle_t *cycle)
{
    (void)cycle;
    if (event_queue == NULL)
        return;
    ngx_close_connection(event_queue);
    pl_client_flush(client, 1000, NULL); /* for the last releases */
    pl_client_free(client);
}

/* --- The configuration, which the master reads ----------------------------------------------------------------- */

/* Stores the contents of a directive's file. The workers inherit them, and need no right to read the file. */
static char *read_file(ngx_conf_t *cf, ngx_command_t *directive, void *conf)
{
    ngx_str_t *text = (ngx_str_t *)((char *)conf + directive->offset);
    ngx_str_t *words = cf->args->elts;
    ngx_file_t file = {.name = words[1], .log = cf->log};
    ssize_t length = NGX_ERROR;

    if (ngx_conf_full_name(cf->cycle, &file.name, 1) != NGX_OK)
        return NGX_CONF_ERROR;
    file.fd = ngx_open_file(file.name.data, NGX_FILE_RDONLY, NGX_FILE_OPEN, 0);
    if (file.fd == NGX_INVALID_FILE) {
        ngx_conf_log_error(NGX_LOG_EMERG, cf, ngx_errno, "cannot open \"%V\"", &file.name);
        return NGX_CONF_ERROR;
    }
    if (ngx_fd_info(file.fd, &file.info) != NGX_FILE_ERROR) {
        text->len = ngx_file_size(&file.info);
        text->data = ngx_pcalloc(cf->pool, text->len + 1);
        if (text->data != NULL)
            length = ngx_read_file(&file, text->data, text->len, 0);
    }
    ngx_close_file(file.fd);
    return length == NGX_ERROR ? "names a file that cannot be read" : NGX_CONF_OK;
}

static void *create_main_conf(ngx_conf_t *cf)
{
    return ngx_pcalloc(cf->pool, sizeof(main_conf));
}

/* Makes a client as the workers will. So `nginx -t` finds a wrong URL or key, and a reload keeps the old workers. */
static char *check_main_conf(ngx_conf_t *cf, void *data)
{
    const main_conf *conf = data;

    if (conf->url.data == NULL)
        return NGX_CONF_OK;
    pl_client *trial = new_client(conf, cf->log);
    if (trial == NULL)
        return NGX_CONF_ERROR;
    pl_client_free(trial);
    return NGX_CONF_OK;
}

static void *create_location_conf(ngx_conf_t *cf)
{
    location_conf *conf = ngx_pcalloc(cf->pool, sizeof(location_conf));

    if (conf != NULL)
        conf->timeout = NGX_CONF_UNSET_MSEC;
    return conf;
}

static char *merge_location_conf(ngx_conf_t *cf, void *parent, void *child)
{
    const main_conf *http = ngx_http_conf_get_module_main_conf(cf, ngx_http_portalock_module);
    const location_conf *outer = parent;
    location_conf *conf = child;

    if (conf->name == NULL)
        conf->name = outer->name;
    ngx_conf_merge_msec_value(conf->timeout, outer->timeout, 5000);
    if (conf->name != NULL && http->url.data == NULL) {
        ngx_conf_log_error(NGX_LOG_EMERG, cf, 0, "\"portalock\" needs \"portalock_url\"");
        return NGX_CONF_ERROR;
    }
    return NGX_CONF_OK;
}

static ngx_int_t add_handler(ngx_conf_t *cf)
{
    ngx_http_core_main_conf_t *core = ngx_http_conf_get_module_main_conf(cf, ngx_http_core_module);
    ngx_http_handler_pt *handler = ngx_array_push(&core->phases[NGX_HTTP_PRECONTENT_PHASE].handlers);

    if (handler == NULL)
        return NGX_ERROR;
    *handler = on_request;
    return NGX_OK;
}

static ngx_command_t directives[] = {
    {ngx_string("portalock_url"), NGX_HTTP_MAIN_CONF | NGX_CONF_TAKE1, ngx_conf_set_str_slot,
     NGX_HTTP_MAIN_CONF_OFFSET, offsetof(main_conf, url), NULL},
    {ngx_string("portalock_tls_ca"), NGX_HTTP_MAIN_CONF | NGX_CONF_TAKE1, read_file,
     NGX_HTTP_MAIN_CONF_OFFSET, offsetof(main_conf, ca), NULL},
    {ngx_string("portalock_tls_certificate"), NGX_HTTP_MAIN_CONF | NGX_CONF_TAKE1, read_file,
     NGX_HTTP_MAIN_CONF_OFFSET, offsetof(main_conf, certificate), NULL},
    {ngx_string("portalock_tls_key"), NGX_HTTP_MAIN_CONF | NGX_CONF_TAKE1, read_file,
     NGX_HTTP_MAIN_CONF_OFFSET, offsetof(main_conf, key), NULL},
    {ngx_string("portalock"), NGX_HTTP_LOC_CONF | NGX_CONF_TAKE1, ngx_http_set_complex_value_slot,
     NGX_HTTP_LOC_CONF_OFFSET, offsetof(location_conf, name), NULL},
    {ngx_string("portalock_timeout"), NGX_HTTP_LOC_CONF | NGX_CONF_TAKE1, ngx_conf_set_msec_slot,
     NGX_HTTP_LOC_CONF_OFFSET, offsetof(location_conf, timeout), NULL},
    ngx_null_command,
};

static ngx_http_module_t hooks = {
    .postconfiguration = add_handler,
    .create_main_conf = create_main_conf,
    .init_main_conf = check_main_conf,
    .create_loc_conf = create_location_conf,
    .merge_loc_conf = merge_location_conf,
};

ngx_module_t ngx_http_portalock_module = {
    NGX_MODULE_V1,
    .ctx = &hooks,
    .commands = directives,
    .type = NGX_HTTP_MODULE,
    .init_process = start_worker,
    .exit_process = stop_worker,
};
