/*
 * Network side of the homefs file server on the home node. Accepts TLS connections from `krg-homefs remote`,
 * which reconnects after every break, and runs the thread pool that receives and executes FUSE requests. Only
 * one connection is active at a time.
 */
#include "homefs/home/server.h"

#include "homefs/home/cache-invalidation.h"
#include "homefs/home/requests.h"
#include "homefs/tls-link.h"
#include "lib/agent-link.h"
#include "lib/errors.h"
#include "lib/supervisor.h"

#include <arpa/inet.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    MAX_THREADS = 64,
    MAX_HANDSHAKES = 16,
    MAX_RETIRED_SESSIONS = 16,
    HANDSHAKE_TIMEOUT_MS = 5000,
    SHUTDOWN_TIMEOUT_S = 1
};

static int listener = -1;
static uint16_t bound_port;
static SSL_CTX *context;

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

/* Connections that are still in the handshake. A new connection evicts the oldest. */
static int handshake_fds[MAX_HANDSHAKES];

bool open_listener(const char *address, long port, const unsigned char *token) {
    static const int ENABLED = 1;
    struct sockaddr_in ipv4_address = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    struct sockaddr_in6 bound = {.sin6_family = AF_INET6, .sin6_port = htons((uint16_t)port)};
    socklen_t size = sizeof bound;
    bool is_ipv4 = address == NULL || inet_pton(AF_INET, address, &ipv4_address.sin_addr) == 1;
    if (!is_ipv4 && inet_pton(AF_INET6, address, &bound.sin6_addr) != 1)
        return fail("address=%.64s: expected a numeric IP address", address);
    const void *at = is_ipv4 ? (void *)&ipv4_address : (void *)&bound;
    listener = socket(is_ipv4 ? AF_INET : AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (listener < 0) return fail("cannot create a socket: %m");
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &ENABLED, sizeof ENABLED);
    if (bind(listener, at, is_ipv4 ? sizeof ipv4_address : sizeof bound) != 0 ||
        listen(listener, MAX_HANDSHAKES) != 0 || getsockname(listener, (struct sockaddr *)&bound, &size) != 0)
        return fail("cannot listen: %m");
    bound_port = ntohs(bound.sin6_port); /* the port is at the same offset in both address families */
    context = tls_token_context(token, true);
    sessions = allocate_shared(sizeof *sessions, true);
    return true;
}

uint16_t listener_port(void) {
    return bound_port;
}

int listener_descriptor(void) {
    return listener;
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
        if (is_accepted) ensure_idle_thread();
        pthread_mutex_unlock(&receive_lock);
        if (!is_accepted) continue;
        dispatch_request(&request);
        idle++;
    }
    return unused;
}

/*
 * Makes `connection` current. The remote end may reconnect before this side has noticed that the old
 * connection broke, so the old connection is shut down first.
 */
static void adopt_link(struct tls_link *connection, struct hello *hello) {
    pthread_mutex_lock(&link_lock);
    tls_link_shutdown(&current);
    pthread_mutex_unlock(&link_lock);
    pthread_mutex_lock(&receive_lock);
    disconnect_locked("replaced by a new connection");
    pthread_mutex_lock(&link_lock);
    current.fd = connection->fd;
    current.session = connection->session;
    pthread_mutex_unlock(&link_lock);
    if (resume_session(&current, hello)) report_status(FRAME_CONNECTED, NULL, 0);
    pthread_cond_broadcast(&linked);
    pthread_mutex_unlock(&receive_lock);
}

/* Closes `fd`. Also frees its slot, unless a newer connection has already taken the slot. */
static void release_handshake_slot(int fd) {
    pthread_mutex_lock(&link_lock);
    for (int i = 0; i < MAX_HANDSHAKES; i++)
        if (handshake_fds[i] == fd) handshake_fds[i] = -1;
    close(fd);
    pthread_mutex_unlock(&link_lock);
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

static void *run_handshake(void *fd_argument) {
    struct tls_link connection = {.fd = -1, .session_lock = PTHREAD_MUTEX_INITIALIZER};
    struct hello hello;
    int fd = (int)(intptr_t)fd_argument;
    bool is_authenticated = tls_link_open(&connection, context, dup(fd), true, HANDSHAKE_TIMEOUT_MS) &&
                            tls_link_receive(&connection, &hello, sizeof hello, HANDSHAKE_TIMEOUT_MS) &&
                            hello.magic == HELLO_MAGIC;
    if (is_authenticated && hello.session != 0 && admit_session(hello.session)) {
        adopt_link(&connection, &hello);
    } else if (is_authenticated) {
        hello.session = 0;
        tls_link_send(&connection, &hello, sizeof hello);
    }
    if (!is_authenticated || hello.session == 0) tls_link_close(&connection);
    release_handshake_slot(fd);
    return NULL;
}

static void *accept_connections(void *unused) {
    pthread_t thread;
    for (unsigned next = 0;; next = (next + 1) % MAX_HANDSHAKES) {
        int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
        if (fd < 0) continue;
        pthread_mutex_lock(&link_lock);
        if (handshake_fds[next] >= 0) shutdown(handshake_fds[next], SHUT_RDWR);
        handshake_fds[next] = fd;
        pthread_mutex_unlock(&link_lock);
        if (pthread_create(&thread, NULL, run_handshake, (void *)(intptr_t)fd) == 0) pthread_detach(thread);
        else release_handshake_slot(fd);
    }
    return unused;
}

void start_serving(void) {
    pthread_t thread;
    for (int i = 0; i < MAX_HANDSHAKES; i++) handshake_fds[i] = -1;
    pthread_mutex_lock(&receive_lock);
    ensure_idle_thread();
    pthread_mutex_unlock(&receive_lock);
    if (threads == 0 || pthread_create(&thread, NULL, accept_connections, NULL) != 0)
        die(EXIT_REFUSED, "cannot create a thread");
}
