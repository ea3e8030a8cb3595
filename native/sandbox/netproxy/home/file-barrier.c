/* Orders network traffic after file changes, in the home endpoint of krg-netproxy. See file-barrier.h. */
#include "sandbox/netproxy/home/file-barrier.h"

#include "base/io/passed-descriptor.h"
#include "base/io/root-socket.h"
#include "sandbox/common/file-barrier.h"
#include "sandbox/netproxy/common/flows.h"

#include <sys/epoll.h>
#include <unistd.h>

static int server = -1, indicator = -1;
static bool is_waiting;

void connect_file_barrier(const char *address) {
    server = connect_to_root(address);
}

static void release_output(struct link *link) {
    if (server < 0 || !is_barrier_needed(indicator)) {
        link->held_bytes = link->barrier_bytes = 0;
    } else if (!is_waiting) {
        /* After a failure, the socket reports that the server is gone. */
        send_with_fd(server, BARRIER_FRAME, sizeof BARRIER_FRAME, -1);
        is_waiting = true;
        link->barrier_bytes = link->held_bytes;
    }
}

static void handle_reply(struct event_handler *self, uint32_t events) {
    unsigned char reply[sizeof BARRIER_FRAME];
    int fd;
    (void)self;
    (void)events;
    if (receive_with_fd(server, reply, sizeof reply, &fd) != 0) {
        close(server);
        server = -1;
    }
    if (fd >= 0 && indicator >= 0) close(indicator);
    if (fd >= 0) indicator = fd;
    is_waiting = false;
    peer.held_bytes -= peer.barrier_bytes;
    peer.barrier_bytes = 0;
}

void watch_file_barrier(int epoll_fd) {
    static struct event_handler handler = {.handle = handle_reply};
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = &handler};
    if (server >= 0 && epoll_ctl(epoll_fd, EPOLL_CTL_ADD, server, &event) == 0)
        peer.release_output = release_output;
}
