/*
 * Barriers for causal consistency, in the homefs file server on the home node. See barrier.h. One thread
 * turns fanotify events into invalidations, and answers the clients of the barrier socket.
 */
#include "sandbox/homefs/home/barrier.h"

#include "base/io/passed-descriptor.h"
#include "base/io/root-socket.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "sandbox/common/file-barrier.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/home/cache-invalidation.h"
#include "sandbox/homefs/home/fanotify-groups.h"
#include "sandbox/homefs/home/mount-table.h"
#include "sandbox/homefs/home/replies.h"

#include <errno.h>
#include <pthread.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

/* The agent and krg-netproxy, and their predecessors for a moment after a restart. */
enum { MAX_CLIENTS = 8 };
enum { SLOT_LISTENER = MAX_CLIENTS, SLOT_EVENTS, SLOT_MOUNTS, SLOT_PROGRESS, SLOT_COUNT };

/*
 * A barrier passes after waiting this long without a connection. A remote end that can reach this node
 * reconnects much sooner, so the sandbox has ended, and its guests must still get their signals.
 */
static const long long DISCONNECTED_TIMEOUT_MS = 10000;
static const int RECHECK_INTERVAL_MS = 250;
/*
 * fanotify also reports this server's own changes, which would wake the thread after every write of a guest.
 * After events that caused no invalidation, the thread therefore lets events accumulate for this long. A
 * barrier does not wait for the pause, because a barrier reads the events itself.
 */
static const int EVENT_PAUSE_MS = 2;

struct barrier {
    bool is_waiting, has_indicator;
    uint64_t invalidation; /* the number of the last invalidation that precedes the barrier */
    long long linked_ms;   /* when the wait began, or a connection last existed */
};

/* 0: free slot. Shared memory, because krg-netproxy cannot connect again after a worker was killed. */
static int *clients;
static struct barrier barriers[MAX_CLIENTS];
static int listener = -1, indicator, unapplied, progress, mount_table;

static bool add_to_indicator(int fd) {
    return epoll_ctl(indicator, EPOLL_CTL_ADD, fd, &(struct epoll_event){.events = EPOLLIN}) == 0;
}

bool init_barriers(const char *address) {
    clients = allocate_shared(MAX_CLIENTS * sizeof *clients, true);
    indicator = epoll_create1(EPOLL_CLOEXEC);
    unapplied = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    progress = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    set_invalidation_eventfds(unapplied, progress);
    return progress >= 0 && add_to_indicator(unapplied) && add_to_indicator(fanotify_indicator()) &&
           (address == NULL || (listener = listen_abstract(address)) >= 0);
}

size_t list_barrier_descriptors(int *into, size_t count) {
    const int own[] = {listener, indicator, unapplied, progress};
    for (size_t i = 0; i < sizeof own / sizeof *own; i++) into[count++] = own[i];
    for (int i = 0; i < MAX_CLIENTS; i++)
        if (clients[i] != 0) into[count++] = clients[i];
    return count;
}

static void accept_client(void) {
    int fd = accept_root(listener), slot = 0;
    if (fd < 0) return;
    while (slot < MAX_CLIENTS && clients[slot] != 0) slot++;
    if (slot < MAX_CLIENTS) clients[slot] = fd;
    else close(fd);
}

static void drop_client(int slot) {
    int fd = clients[slot];
    clients[slot] = 0;
    barriers[slot] = (struct barrier){0};
    close(fd);
}

/* The request stays in the socket until the reply, so that the successor of a killed worker finds it. */
static void begin_barrier(int slot, short events) {
    if (events != POLLIN) return drop_client(slot);
    barriers[slot].is_waiting = true;
    barriers[slot].invalidation = read_changes();
    barriers[slot].linked_ms = now_ms();
}

/* The agent needs no indicator, and its socket refuses descriptors with EPERM (base/io/root-socket.h). */
static bool report_passed(int client, int attached) {
    return send_with_fd(client, BARRIER_FRAME, sizeof BARRIER_FRAME, attached) == 0 ||
           (errno == EPERM && send_with_fd(client, BARRIER_FRAME, sizeof BARRIER_FRAME, -1) == 0);
}

/* Replies if the barrier has passed. Returns whether the barrier still waits. */
static bool advance_barrier(int slot) {
    struct barrier *barrier = &barriers[slot];
    unsigned char request[sizeof BARRIER_FRAME];
    if (!barrier->is_waiting) return false;
    if (has_reply_link()) barrier->linked_ms = now_ms();
    if (!check_applied(barrier->invalidation) && now_ms() - barrier->linked_ms < DISCONNECTED_TIMEOUT_MS)
        return true;
    int attached = barrier->has_indicator ? -1 : indicator;
    *barrier = (struct barrier){.has_indicator = true};
    if (!report_passed(clients[slot], attached) ||
        read(clients[slot], request, sizeof request) != sizeof request)
        drop_client(slot);
    return false;
}

static void *serve_barriers(void *unused) {
    struct pollfd slots[SLOT_COUNT] = {[SLOT_LISTENER] = {.fd = listener, .events = POLLIN},
                                       [SLOT_MOUNTS] = {.fd = mount_table, .events = POLLPRI},
                                       [SLOT_PROGRESS] = {.fd = progress, .events = POLLIN}};
    uint64_t invalidation_count = 0;
    for (bool is_paused = false;;) {
        bool is_waiting = false;
        eventfd_t count;
        for (int i = 0; i < MAX_CLIENTS; i++) {
            is_waiting |= advance_barrier(i);
            slots[i] = (struct pollfd){.fd = clients[i] ?: -1, .events = barriers[i].is_waiting ? 0 : POLLIN};
        }
        settle_invalidations();
        bool is_behind = has_backlog();
        is_waiting |= is_behind; /* the end of the connection ends the backlog, and wakes nobody */
        slots[SLOT_EVENTS] =
            (struct pollfd){.fd = is_behind || is_paused ? -1 : fanotify_indicator(), .events = POLLIN};
        const int timeout_ms = is_paused ? EVENT_PAUSE_MS : is_waiting ? RECHECK_INTERVAL_MS : -1;
        is_paused = false;
        if (poll(slots, SLOT_COUNT, timeout_ms) <= 0) continue;
        if (slots[SLOT_PROGRESS].revents != 0) eventfd_read(progress, &count);
        if (slots[SLOT_EVENTS].revents != 0 || slots[SLOT_MOUNTS].revents != 0) {
            const uint64_t previous_count = invalidation_count;
            invalidation_count = read_changes();
            is_paused = invalidation_count == previous_count;
        }
        for (int i = 0; i < MAX_CLIENTS; i++)
            if (slots[i].revents != 0) begin_barrier(i, slots[i].revents);
        if (slots[SLOT_LISTENER].revents != 0) accept_client();
    }
    return unused;
}

void start_barriers(void) {
    pthread_t thread;
    /* Polling a mount table consumes its event, so each poller has a descriptor of its own. */
    mount_table = open_mount_table();
    epoll_ctl(indicator, EPOLL_CTL_ADD, open_mount_table(), &(struct epoll_event){.events = EPOLLPRI});
    if (pthread_create(&thread, NULL, serve_barriers, NULL) != 0) die(EXIT_REFUSED, "cannot create a thread");
}
