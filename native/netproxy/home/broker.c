/* The broker that enforces the address filter for a restricted home endpoint. See broker.h. */
#include "netproxy/home/broker.h"

#include "lib/agent-link.h"
#include "lib/errors.h"
#include "lib/linux-calls.h"
#include "lib/passed-descriptor.h"
#include "netproxy/home/address-filter.h"
#include "netproxy/sockets.h"
#include "netproxy/syscalls.h"

#include <errno.h>
#include <poll.h>
#include <sys/prctl.h>
#include <unistd.h>

enum { MAX_DATAGRAM_BYTES = 65535 };
enum operation { OPERATION_CONNECT, OPERATION_SEND };

/* Travels with the socket. For OPERATION_SEND, the next message is the datagram. The reply is an errno. */
struct request {
    uint32_t operation;
    struct address remote;
};

static int broker_fd = -1;

static int perform(const struct request *request, int fd, const void *bytes, size_t size) {
    union socket_address remote;
    socklen_t length = to_sockaddr(&request->remote, &remote);
    bool is_send = request->operation == OPERATION_SEND;
    if (is_address_blocked(&request->remote)) return is_send ? EHOSTUNREACH : ECONNREFUSED;
    ssize_t result = is_send ? sendto(fd, bytes, size, MSG_DONTWAIT | MSG_NOSIGNAL, &remote.any, length)
                             : connect(fd, &remote.any, length);
    return result < 0 ? errno : 0;
}

_Noreturn static void serve(int endpoint) {
    static unsigned char bytes[MAX_DATAGRAM_BYTES];
    for (;;) {
        struct request request;
        int fd;
        if (poll(&(struct pollfd){.fd = endpoint, .events = POLLIN}, 1, -1) < 0) continue;
        if (receive_with_fd(endpoint, &request, sizeof request, &fd) != 0) _exit(0);
        ssize_t size = request.operation == OPERATION_SEND ? recv(endpoint, bytes, sizeof bytes, 0) : 0;
        int error = size < 0 ? errno : perform(&request, fd, bytes, (size_t)size);
        close(fd);
        send(endpoint, &error, sizeof error, MSG_NOSIGNAL);
    }
}

/* The broker has its own routing socket, because the endpoint could disturb the replies on a shared socket.
 */
_Noreturn static void run_broker(int endpoint) {
    static const int READY = 0;
    prctl(PR_SET_NAME, "krg-net-broker");
    if (dup2(endpoint, STDIN_FILENO) < 0 || close_from(STDIN_FILENO + 1) != 0 || !open_route_socket() ||
        !allow_broker_syscalls())
        _exit(1);
    send(STDIN_FILENO, &READY, sizeof READY, MSG_NOSIGNAL);
    serve(STDIN_FILENO);
}

static bool receive_reply(int *error) {
    ssize_t count;
    do count = recv(broker_fd, error, sizeof *error, 0);
    while (count < 0 && errno == EINTR);
    return count == (ssize_t)sizeof *error;
}

bool start_broker(void) {
    int pair[2], error;
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0)
        return fail("cannot start the address broker: %m");
    pid_t child = fork();
    if (child < 0) return fail("cannot start the address broker: %m");
    if (child == 0) run_broker(pair[1]);
    close(pair[1]);
    broker_fd = pair[0];
    return receive_reply(&error) || fail("the address broker cannot confine itself");
}

static int submit(const struct request *request, int fd, const void *bytes, size_t size) {
    int error = 0;
    if (broker_fd < 0) return perform(request, fd, bytes, size);
    if (size > MAX_DATAGRAM_BYTES) return EMSGSIZE;
    if (send_with_fd(broker_fd, request, sizeof *request, fd) != 0 ||
        (request->operation == OPERATION_SEND && send(broker_fd, bytes, size, MSG_NOSIGNAL) < 0) ||
        !receive_reply(&error))
        report_fatal("the address broker has exited");
    return error;
}

int connect_to_address(int fd, const struct address *remote) {
    return submit(&(struct request){OPERATION_CONNECT, *remote}, fd, NULL, 0);
}

int send_to_address(int fd, const struct address *remote, const void *bytes, size_t size) {
    const struct request request = {OPERATION_SEND, *remote};
    int error = submit(&request, fd, bytes, size);
    /*
     * With IP_RECVERR, the ICMP error of an earlier datagram fails the next send to any destination. That
     * failure clears the pending error, which stays in the error queue with the right address.
     */
    return error == 0 || error == EAGAIN ? error : submit(&request, fd, bytes, size);
}
