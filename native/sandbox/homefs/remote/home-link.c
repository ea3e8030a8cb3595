/*
 * Connection from `krg-homefs remote` to the file server on the home node. One thread connects over TLS,
 * receives replies and invalidations, and reconnects whenever the connection breaks. Unanswered FUSE requests
 * are resent on each new connection.
 */
#include "sandbox/homefs/remote/home-link.h"

#include "base/io/byte-queue.h"
#include "base/system/errors.h"
#include "sandbox/common/agent-link.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/common/tls-link.h"
#include "sandbox/homefs/remote/fuse-device.h"
#include "transport/connections/dialer.h"

#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/random.h>

static struct dialer dialer;
static union node_address *home_address; /* shared memory; outlives a killed worker process */
static pthread_mutex_t address_lock = PTHREAD_MUTEX_INITIALIZER;
static struct hello hello = {.magic = HELLO_MAGIC};
static struct tls_link current = {.fd = -1, .session_lock = PTHREAD_MUTEX_INITIALIZER};

bool init_home_link(const Transport *settings) {
    if (!dialer_init(&dialer, settings, HOMEFS_SERVICE)) return false;
    home_address = allocate_shared(sizeof *home_address, true);
    *home_address = dialer.address;
    while (hello.session == 0)
        if (getrandom(&hello.session, sizeof hello.session, 0) < 0)
            return fail("cannot generate random bytes: %m");
    return true;
}

void redirect_home_link(const struct frame *frame) {
    pthread_mutex_lock(&address_lock);
    read_new_address(frame, home_address);
    pthread_mutex_unlock(&address_lock);
}

/* Blocks until `current` is connected, and reports the failed attempts to the agent. */
static void dial(void) {
    struct secure_socket connection;
    for (;; poll(&dialer.wanted, 1, dialer_timeout_ms(&dialer))) {
        pthread_mutex_lock(&address_lock);
        dialer.address = *home_address;
        pthread_mutex_unlock(&address_lock);
        if (dialer_advance(&dialer, &connection)) break;
        const char *error = dialer_new_error(&dialer);
        if (error != NULL) report_status_text(FRAME_DISCONNECTED, error);
    }
    current.fd = connection.fd;
    current.session = connection.session;
}

/* Closes `current` and returns false if the home node does not answer. */
static bool exchange_hellos(void) {
    struct hello response;
    bool has_response = tls_link_send(&current, &hello, sizeof hello) &&
                        tls_link_receive(&current, &response, sizeof response, HANDSHAKE_TIMEOUT_MS) &&
                        response.magic == HELLO_MAGIC;
    if (has_response && response.session != hello.session)
        report_fatal("the home node no longer recognizes this sandbox");
    if (has_response) hello.invalidation_count = response.invalidation_count;
    else tls_link_close(&current);
    return has_response;
}

static void *resend_pending(void *unused) {
    set_request_link(&current);
    return unused;
}

/* Receives messages until the connection breaks or a message has an invalid length. */
static void receive_replies(struct fuse_out_header *message) {
    while (tls_link_receive(&current, message, sizeof *message, -1) && message->len >= sizeof *message &&
           message->len <= MAX_MESSAGE_BYTES &&
           tls_link_receive(&current, message + 1, message->len - sizeof *message, -1)) {
        if (message->unique != 0) {
            deliver_reply(message);
            continue;
        }
        if (message->error == NOTIFY_GOODBYE) report_fatal("the home node closed the session");
        queue_invalidation(message);
        hello.invalidation_count += message->error != NOTIFY_MARKER;
    }
}

static void *run_link_thread(void *unused) {
    struct fuse_out_header *message = malloc(MAX_MESSAGE_BYTES);
    if (message == NULL) kill_self();
    for (;;) {
        pthread_t sender;
        dial();
        if (!exchange_hellos()) {
            report_status_text(FRAME_DISCONNECTED, "the file server is not responding");
            continue;
        }
        report_status(FRAME_CONNECTED, NULL);
        /*
         * Resend from another thread to avoid a deadlock: the home may need to send replies before it reads
         * more requests.
         */
        if (pthread_create(&sender, NULL, resend_pending, NULL) != 0)
            die(EXIT_REFUSED, "cannot create a thread");
        receive_replies(message);
        tls_link_shutdown(&current);
        pthread_join(sender, NULL);
        set_request_link(NULL);
        tls_link_close(&current);
        report_status_text(FRAME_DISCONNECTED, "connection lost");
    }
    return unused;
}

void start_home_link(bool is_restart) {
    pthread_t thread;
    /*
     * A killed worker may have lost invalidations. An impossible count of received invalidations makes the
     * home invalidate everything.
     */
    if (is_restart) hello.invalidation_count = UINT64_MAX;
    if (pthread_create(&thread, NULL, run_link_thread, NULL) != 0)
        die(EXIT_REFUSED, "cannot create a thread");
}
