/* The connecting side of the transport between nodes: TCP connect, preamble, TLS handshake and retries. */
#include "transport/connections/dialer.h"

#include "base/agent/control.h"
#include "base/system/clock.h"
#include "base/system/errors.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

/*
 * The kernel retransmits a lost SYN at ever longer intervals, so after a network outage a new attempt
 * succeeds sooner than an old attempt.
 */
static const int CONNECT_TIMEOUT_MS = 2000;
/* The upper limit bounds how long a guest keeps waiting after the other node is back. */
static const int MIN_RETRY_DELAY_MS = 20, MAX_RETRY_DELAY_MS = 200;

bool dialer_init(struct dialer *dialer, const Transport *settings, const char *service) {
    *dialer = (struct dialer){.kept_socket = -1, .wanted.fd = -1, .retry_delay_ms = MIN_RETRY_DELAY_MS};
    if (settings->address == NULL) return fail("the other node's address is missing");
    if (!parse_node_address(settings->address->host, settings->address->port, &dialer->address)) return false;
    dialer->context = prepare_transport(settings, service, false, &dialer->preamble);
    return dialer->context != NULL;
}

static int create_socket(const struct dialer *dialer) {
    int fd = socket(dialer->address.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0) tune_socket(fd);
    return fd;
}

void dialer_keep_socket(struct dialer *dialer) {
    dialer->kept_socket = create_socket(dialer);
}

void read_new_address(const struct frame *frame, union node_address *address) {
    union node_address parsed;
    NodeAddress *message = UNPACK(node_address, frame);
    if (message != NULL && parse_node_address(message->host, message->port, &parsed)) *address = parsed;
    else clear_failure();
    free_control(message);
}

/* Forgets the attempt, whose socket and session have been released or given to the caller. */
static void end_attempt(struct dialer *dialer) {
    dialer->session = NULL;
    dialer->wanted.fd = -1;
    dialer->due_ms = now_ms() + dialer->retry_delay_ms;
}

/* Always returns false. */
static bool fail_attempt(struct dialer *dialer, const char *reason) {
    if (strcmp(dialer->error, reason) != 0) dialer->is_error_new = true;
    snprintf(dialer->error, sizeof dialer->error, "%s", reason);
    SSL_free(dialer->session);
    if (dialer->wanted.fd != dialer->kept_socket) close(dialer->wanted.fd);
    end_attempt(dialer);
    dialer->retry_delay_ms *= 2;
    if (dialer->retry_delay_ms > MAX_RETRY_DELAY_MS) dialer->retry_delay_ms = MAX_RETRY_DELAY_MS;
    return false;
}

bool dialer_adopt_socket(struct dialer *dialer, int fd, int error) {
    dialer->wanted = (struct pollfd){.fd = fd, .events = POLLOUT};
    dialer->due_ms = now_ms() + CONNECT_TIMEOUT_MS;
    return error == 0 || fail_attempt(dialer, strerror(error));
}

int start_connect(int fd, const union node_address *address) {
    if (fd < 0) return errno;
    return connect(fd, &address->any, node_address_size(address)) == 0 || errno == EINPROGRESS ? 0 : errno;
}

static bool start_attempt(struct dialer *dialer) {
    static const struct sockaddr UNSPECIFIED_ADDRESS = {.sa_family = AF_UNSPEC};
    int fd = dialer->kept_socket;
    if (fd >= 0) connect(fd, &UNSPECIFIED_ADDRESS, sizeof UNSPECIFIED_ADDRESS); /* disconnects */
    else fd = create_socket(dialer);
    return dialer_adopt_socket(dialer, fd, start_connect(fd, &dialer->address));
}

/* Returns true if TCP is connected and the TLS handshake can start. */
static bool finish_connect(struct dialer *dialer) {
    int fd = dialer->wanted.fd;
    if (poll(&dialer->wanted, 1, 0) != 1)
        return now_ms() >= dialer->due_ms && fail_attempt(dialer, strerror(ETIMEDOUT));
    /*
     * If the connect has failed, send(2) returns the error. MSG_MORE puts the preamble into one segment with
     * the ClientHello.
     */
    if (send(fd, &dialer->preamble, sizeof dialer->preamble, MSG_MORE | MSG_NOSIGNAL) !=
        (ssize_t)sizeof dialer->preamble)
        return fail_attempt(dialer, strerror(errno));
    dialer->session = tls_session(dialer->context, fd, false);
    dialer->due_ms = now_ms() + HANDSHAKE_TIMEOUT_MS;
    return true;
}

bool dialer_advance(struct dialer *dialer, struct secure_socket *result) {
    if (dialer->wanted.fd < 0 && (now_ms() < dialer->due_ms || !start_attempt(dialer))) return false;
    if (dialer->session == NULL && !finish_connect(dialer)) return false;
    enum tls_result state = tls_handshake(dialer->session, &dialer->wanted.events);
    if (state == TLS_BROKEN) return fail_attempt(dialer, tls_last_error());
    if (state == TLS_AGAIN)
        return now_ms() >= dialer->due_ms && fail_attempt(dialer, "the TLS handshake timed out");
    *result = (struct secure_socket){dialer->wanted.fd, dialer->session};
    dialer->error[0] = '\0';
    dialer->is_error_new = false;
    dialer->retry_delay_ms = MIN_RETRY_DELAY_MS;
    end_attempt(dialer);
    return true;
}

int dialer_timeout_ms(const struct dialer *dialer) {
    long long left_ms = dialer->due_ms - now_ms();
    return left_ms > 0 ? (int)left_ms : 0;
}

const char *dialer_new_error(struct dialer *dialer) {
    bool is_new = dialer->is_error_new;
    dialer->is_error_new = false;
    return is_new ? dialer->error : NULL;
}
