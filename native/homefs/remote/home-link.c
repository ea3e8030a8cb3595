/*
 * Connection from `krg-homefs remote` to the file server on the home node. One thread connects over TLS,
 * receives replies and invalidations, and reconnects whenever the connection breaks. Unanswered FUSE requests
 * are resent on each new connection.
 */
#include "homefs/remote/home-link.h"

#include "homefs/protocol.h"
#include "homefs/remote/fuse-device.h"
#include "homefs/tls-link.h"
#include "lib/agent-link.h"
#include "lib/byte-queue.h"
#include "lib/errors.h"

#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <unistd.h>

enum { CONNECT_TIMEOUT_MS = 2000, HANDSHAKE_TIMEOUT_MS = 5000 };
static const int RECONNECT_DELAY_MS = 50;

static union {
    struct sockaddr any;
    struct sockaddr_in ipv4;
    struct sockaddr_in6 ipv6;
} address;
static SSL_CTX *context;
static struct hello hello = {.magic = HELLO_MAGIC};
static struct tls_link current = {.fd = -1, .session_lock = PTHREAD_MUTEX_INITIALIZER};

bool init_home_link(const char *host, long port, const unsigned char *token) {
    in_port_t number = htons((uint16_t)port);
    if (inet_pton(AF_INET, host, &address.ipv4.sin_addr) == 1) {
        address.ipv4.sin_family = AF_INET;
        address.ipv4.sin_port = number;
    } else if (inet_pton(AF_INET6, host, &address.ipv6.sin6_addr) == 1) {
        address.ipv6.sin6_family = AF_INET6;
        address.ipv6.sin6_port = number;
    } else {
        return fail("host=%.64s: expected a numeric IP address", host);
    }
    context = tls_token_context(token, false);
    while (hello.session == 0)
        if (getrandom(&hello.session, sizeof hello.session, 0) < 0)
            return fail("cannot generate random bytes: %m");
    return true;
}

/* Returns a connected socket or -1 with errno. */
static int dial(void) {
    socklen_t size = address.any.sa_family == AF_INET ? sizeof address.ipv4 : sizeof address.ipv6;
    int error = 0, fd = socket(address.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0) return -1;
    if (connect(fd, &address.any, size) != 0) error = errno;
    if (error == EINPROGRESS) {
        socklen_t length = sizeof error;
        if (poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1, CONNECT_TIMEOUT_MS) <= 0)
            error = ETIMEDOUT;
        else getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &length);
    }
    if (error == 0) return fd;
    close(fd);
    errno = error;
    return -1;
}

/* Connects and exchanges hellos. Returns NULL on success, and otherwise the reason for the failure. */
static const char *connect_home(void) {
    struct hello response;
    int fd = dial();
    if (fd < 0) return strerror(errno);
    if (!tls_link_open(&current, context, fd, false, HANDSHAKE_TIMEOUT_MS)) return tls_last_error();
    bool has_response = tls_link_send(&current, &hello, sizeof hello) &&
                        tls_link_receive(&current, &response, sizeof response, HANDSHAKE_TIMEOUT_MS) &&
                        response.magic == HELLO_MAGIC;
    if (has_response && response.session != hello.session)
        report_fatal("the home node no longer recognizes this sandbox");
    if (has_response) hello.invalidation_count = response.invalidation_count;
    else tls_link_close(&current);
    return has_response ? NULL : "the home node is not responding";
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
        hello.invalidation_count++;
    }
}

static void *run_link_thread(void *unused) {
    struct fuse_out_header *message = malloc(MAX_MESSAGE_BYTES);
    const char *last_reported = NULL;
    if (message == NULL) kill_self();
    for (;;) {
        pthread_t sender;
        const char *reason = connect_home();
        if (reason != NULL) {
            if (last_reported == NULL || strcmp(last_reported, reason) != 0)
                report_status_text(FRAME_DISCONNECTED, reason);
            last_reported = reason;
            poll(NULL, 0, RECONNECT_DELAY_MS);
            continue;
        }
        report_status(FRAME_CONNECTED, NULL, 0);
        last_reported = NULL;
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
