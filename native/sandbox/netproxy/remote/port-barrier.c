/*
 * Answers the requests of sandbox/common/port-barrier.h, in the remote endpoint of krg-netproxy. The callers
 * are the sandbox's krg-homefs and the shims of its guests. Guests can reach the socket too, but can only
 * delay their own sandbox.
 */
#include "sandbox/netproxy/remote/port-barrier.h"

#include "base/system/clock.h"
#include "sandbox/common/agent-link.h"
#include "sandbox/common/port-barrier.h"
#include "sandbox/netproxy/common/listening-ports.h"
#include "sandbox/netproxy/remote/guest-ports.h"
#include "sandbox/netproxy/remote/port-reservations.h"

#include <sys/epoll.h>

enum { MAX_CALLERS = 4096, REQUEST_BATCH_SIZE = 64 };

/* A caller that waits for a reply, or holds a lease. */
struct caller {
    struct sockaddr_un address;
    socklen_t address_size;
    uint32_t sequence;
    bool is_refresh;
    uint32_t report;    /* the port report or the refresh for which the caller waits */
    long long lease_ms; /* when the lease was granted; 0: the caller waits */
};

static struct caller callers[MAX_CALLERS];
static size_t count;
static int barrier_socket = -1;
static uint32_t last_refresh, applied_refresh; /* IDs of MESSAGE_REFRESH_USED_PORTS */
static void (*flush_guest_packets)(void);

bool open_barrier_socket(void) {
    /* A revocation occupies the buffer until the caller reads it, and an idle caller does not read. */
    static const int BUFFER_BYTES = MAX_CALLERS * 1024;
    barrier_socket = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    setsockopt(barrier_socket, SOL_SOCKET, SO_SNDBUFFORCE, &BUFFER_BYTES, sizeof BUFFER_BYTES);
    return bind(barrier_socket, (const void *)&PORT_BARRIER_ADDRESS, PORT_BARRIER_ADDRESS_BYTES) == 0;
}

static void send_to_caller(const struct caller *caller, uint32_t sequence, int32_t idle_udp_count) {
    const struct port_barrier_message message = {.sequence = sequence, .idle_udp_count = idle_udp_count};
    sendto(barrier_socket, &message, sizeof message, MSG_NOSIGNAL, (const void *)&caller->address,
           caller->address_size);
}

static bool is_answerable(const struct caller *caller) {
    if (!peer.is_established) return true;
    return caller->is_refresh ? (int32_t)(applied_refresh - caller->report) >= 0
                              : is_report_confirmed(caller->report);
}

void answer_barrier_requests(void) {
    for (size_t at = count; at-- > 0;) {
        struct caller *caller = &callers[at];
        if (caller->lease_ms != 0) {
            if (now_ms() - caller->lease_ms > PORT_LEASE_MS) *caller = callers[--count];
        } else if (is_answerable(caller)) {
            bool is_idle = !caller->is_refresh && has_no_ports(); /* a refresh changes the count */
            send_to_caller(caller, caller->sequence, is_idle ? (int32_t)listed_udp_sockets() : -1);
            if (is_idle) caller->lease_ms = now_ms();
            else *caller = callers[--count];
        }
    }
}

void revoke_idle_leases(void) {
    for (size_t at = count; at-- > 0;) {
        if (callers[at].lease_ms == 0) continue;
        send_to_caller(&callers[at], 0, -1);
        callers[at] = callers[--count];
    }
}

/* Replaces the caller's earlier entry, if any. */
static void add_caller(const struct caller *caller) {
    size_t at = 0;
    while (at < count && memcmp(&callers[at].address, &caller->address, sizeof caller->address) != 0) at++;
    if (at == MAX_CALLERS) return send_to_caller(caller, caller->sequence, -1);
    callers[at] = *caller;
    if (at == count) count++;
}

static void handle_requests(struct event_handler *self, uint32_t events) {
    struct caller batch[REQUEST_BATCH_SIZE];
    struct port_barrier_message request;
    size_t size = 0;
    (void)self;
    (void)events;
    for (; size < REQUEST_BATCH_SIZE; size++) {
        struct caller *caller = &batch[size];
        *caller = (struct caller){.address_size = sizeof caller->address};
        if (recvfrom(barrier_socket, &request, sizeof request, 0, (void *)&caller->address,
                     &caller->address_size) != (ssize_t)sizeof request)
            break;
        caller->sequence = request.sequence;
        caller->is_refresh = request.is_refresh != 0;
    }
    flush_guest_packets(); /* a waiting datagram would bind its closed source port at home again */
    report_ports();
    for (size_t i = 0; i < size; i++) {
        /* A reply to a path would go to a socket of this node, outside the sandbox. */
        if (batch[i].address.sun_path[0] != '\0') continue;
        if (batch[i].is_refresh && link_has_capacity(&peer))
            link_send(&peer, MESSAGE_REFRESH_USED_PORTS, ++last_refresh, NULL, 0, NULL, 0);
        batch[i].report = batch[i].is_refresh ? last_refresh : latest_report();
        add_caller(&batch[i]);
    }
    answer_barrier_requests();
}

static void handle_applied_refresh(struct event_handler *self, uint32_t events) {
    (void)self;
    (void)events;
    /* Only root can start another holder, so the endpoint exits too, and the agent restarts both. */
    if (recv(reservation_socket(), &applied_refresh, sizeof applied_refresh, MSG_DONTWAIT) == 0)
        report_fatal("the port holder has exited");
    answer_barrier_requests();
}

void watch_barrier_socket(int epoll_fd, void (*flush_packets)(void)) {
    static struct event_handler requests = {.handle = handle_requests};
    static struct event_handler refreshes = {.handle = handle_applied_refresh};
    flush_guest_packets = flush_packets;
    epoll_ctl(epoll_fd, EPOLL_CTL_ADD, barrier_socket, &(struct epoll_event){EPOLLIN, {.ptr = &requests}});
    epoll_ctl(epoll_fd, EPOLL_CTL_ADD, reservation_socket(),
              &(struct epoll_event){EPOLLIN, {.ptr = &refreshes}});
}
