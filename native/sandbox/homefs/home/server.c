/*
 * Network side of the homefs file server on the home node. Accepts TLS connections from `krg-homefs remote`,
 * which reconnects after every break, and runs the thread pool that receives and executes FUSE requests. Only
 * one connection is active at a time.
 */
#include "sandbox/homefs/home/server.h"

#include "base/system/errors.h"
#include "sandbox/common/agent-link.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/common/tls-link.h"
#include "sandbox/homefs/home/cache-invalidation.h"
#include "sandbox/homefs/home/lock-order.h"
#include "sandbox/homefs/home/requests.h"
#include "transport/connections/acceptor.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { MAX_THREADS = 64, MAX_RETIRED_SESSIONS = 16, SHUTDOWN_TIMEOUT_S = 1 };

static struct acceptor acceptor;

/*
 * A session is the random ID of one `krg-homefs remote` instance. One session is active at a time, and the
 * last MAX_RETIRED_SESSIONS replaced sessions are rejected.
 */
static struct {
    uint64_t active, retired[MAX_RETIRED_SESSIONS]; /* 0: none */
    unsigned next;
} *sessions; /* shared memory; outlives a killed worker process */
static _Atomic bool is_shutting_down;

/* The receiving thread holds `receive_lock`. Changing `current` requires both locks. */
static pthread_mutex_t receive_lock = PTHREAD_MUTEX_INITIALIZER, link_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t linked = PTHREAD_COND_INITIALIZER;
static struct tls_link current = {.fd = -1, .session_lock = PTHREAD_MUTEX_INITIALIZER};
static int threads;
static _Atomic int idle;

bool open_listener(const Transport *settings) {
    sessions = allocate_shared(sizeof *sessions, true);
    return acceptor_open(&acceptor, settings, HOMEFS_SERVICE);
}

int listener_descriptor(void) {
    return acceptor.endpoint_socket;
}

/* The caller holds `receive_lock`. */
static void disconnect_locked(const char *reason) {
    if (current.fd < 0) return;
    tls_link_shutdown(&current); /* unblocks a thread that is sending */
    set_reply_link(NULL);
    pthread_mutex_lock(&link_lock);
    tls_link_close(&current);
    pthread_mutex_unlock(&link_lock);
    if (is_shutting_down) _exit(0);
    report_status_text(FRAME_DISCONNECTED, reason);
}

static void exit_on_alarm(int number) {
    (void)number;
    _exit(0);
}

void shut_down_server(void) {
    const struct fuse_out_header goodbye = {.len = sizeof goodbye, .error = NOTIFY_GOODBYE};
    signal(SIGALRM, exit_on_alarm);
    alarm(SHUTDOWN_TIMEOUT_S);
    is_shutting_down = true;
    if (!send_notification(&goodbye)) _exit(0);
    for (;;) pause();
}

/* The caller holds `receive_lock`. */
static bool receive_request(struct request *request, char *frame) {
    struct fuse_in_header *in = (void *)frame;
    if (!tls_link_receive(&current, in, sizeof *in, -1) || in->len < sizeof *in ||
        in->len > MAX_MESSAGE_BYTES || !tls_link_receive(&current, in + 1, in->len - sizeof *in, -1))
        return false;
    frame[in->len] = '\0';
    request->in = *in;
    request->argument = frame + sizeof *in;
    request->size = in->len - sizeof *in;
    return true;
}

static void *serve_requests(void *unused);

/*
 * Starts a thread if none is idle, so that one is left to receive, up to MAX_THREADS. The caller holds
 * `receive_lock`.
 */
static void ensure_idle_thread(void) {
    pthread_t thread;
    if (idle > 0 || threads >= MAX_THREADS || pthread_create(&thread, NULL, serve_requests, NULL) != 0)
        return;
    pthread_detach(thread);
    threads++;
    idle++;
}

static void *serve_requests(void *unused) {
    char *frame = malloc(MAX_MESSAGE_BYTES + 1);
    struct request request = {.reply = malloc(sizeof(struct reply_buffer))};
    struct lock_ticket ticket;
    if (frame == NULL || request.reply == NULL) _exit(EXIT_REFUSED);
    for (;;) {
        pthread_mutex_lock(&receive_lock);
        while (current.fd < 0) pthread_cond_wait(&linked, &receive_lock);
        bool is_accepted = receive_request(&request, frame);
        if (!is_accepted) disconnect_locked("connection lost");
        /*
         * Register the request under `receive_lock`. Otherwise a new connection could resend the request
         * first, and the request would be executed twice.
         */
        is_accepted = is_accepted && begin_request(&request);
        idle -= is_accepted;
        if (is_accepted) take_lock_ticket(&ticket, &request.in);
        if (is_accepted) ensure_idle_thread();
        pthread_mutex_unlock(&receive_lock);
        if (!is_accepted) continue;
        await_lock_ticket(&ticket);
        dispatch_request(&request);
        return_lock_ticket(&ticket);
        idle++;
    }
    return unused;
}

static struct {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool has_connected;
} first_client = {PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, false};

static void announce_client(void) {
    pthread_mutex_lock(&first_client.lock);
    first_client.has_connected = true;
    pthread_cond_broadcast(&first_client.changed);
    pthread_mutex_unlock(&first_client.lock);
}

void await_first_client(void) {
    pthread_mutex_lock(&first_client.lock);
    while (!first_client.has_connected) pthread_cond_wait(&first_client.changed, &first_client.lock);
    pthread_mutex_unlock(&first_client.lock);
}

/*
 * Makes `connection` current. The remote end may reconnect before this side has noticed that the old
 * connection broke, so the old connection is shut down first.
 */
static void adopt_link(struct tls_link *connection, struct hello *hello) {
    announce_client();
    pthread_mutex_lock(&link_lock);
    tls_link_shutdown(&current);
    pthread_mutex_unlock(&link_lock);
    pthread_mutex_lock(&receive_lock);
    disconnect_locked("replaced by a new connection");
    pthread_mutex_lock(&link_lock);
    current.fd = connection->fd;
    current.session = connection->session;
    pthread_mutex_unlock(&link_lock);
    if (resume_session(&current, hello)) report_status(FRAME_CONNECTED, NULL);
    pthread_cond_broadcast(&linked);
    pthread_mutex_unlock(&receive_lock);
}

/*
 * Returns false for a session that has been replaced. Does not return if a new session replaces the active
 * session.
 */
static bool admit_session(uint64_t session) {
    for (int i = 0; i < MAX_RETIRED_SESSIONS; i++)
        if (sessions->retired[i] == session) return false;
    if (sessions->active == 0) sessions->active = session;
    if (sessions->active == session) return true;
    /*
     * The previous remote end was killed, so its inodes, handles and locks are worthless. Restart the worker
     * with empty state; the new remote end then reconnects.
     */
    sessions->retired[sessions->next++ % MAX_RETIRED_SESSIONS] = sessions->active;
    sessions->active = session;
    reset_worker();
}

static void handle_hello(const struct secure_socket *accepted, struct hello *hello) {
    struct tls_link connection = {accepted->fd, accepted->session, PTHREAD_MUTEX_INITIALIZER};
    bool is_valid = hello->magic == HELLO_MAGIC;
    if (is_valid && hello->session != 0 && admit_session(hello->session))
        return adopt_link(&connection, hello);
    hello->session = 0;
    if (is_valid) tls_link_send(&connection, hello, sizeof *hello);
    tls_link_close(&connection);
}

static void *accept_connections(void *unused) {
    struct secure_socket accepted;
    struct hello hello;
    for (;;) {
        poll(&(struct pollfd){.fd = acceptor.ready_fd, .events = POLLIN}, 1, -1);
        while (acceptor_next(&acceptor, &accepted, &hello, sizeof hello)) handle_hello(&accepted, &hello);
    }
    return unused;
}

void start_serving(void) {
    pthread_t thread;
    acceptor_start(&acceptor);
    pthread_mutex_lock(&receive_lock);
    ensure_idle_thread();
    pthread_mutex_unlock(&receive_lock);
    if (threads == 0 || pthread_create(&thread, NULL, accept_connections, NULL) != 0)
        die(EXIT_REFUSED, "cannot create a thread");
}
