/*
 * Unix socket services in krg-netproxy's home endpoint. Connects guests (processes that run on a remote node)
 * to services that listen in the home node's /run, such as databases, D-Bus and syslog.
 *
 * Only world-writable sockets are offered. A socket that is open to a group, such as Docker's, can give the
 * group's members root privileges, which must not be extended to other nodes.
 */
#include "sandbox/netproxy/home/services.h"

#include "base/io/sock-diag.h"
#include "sandbox/netproxy/common/event-loop.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum { MAX_SERVICES = 256, RETRY_INTERVAL_MS = 5, IDLE_MS = 10000 };

/* access(2) checks as the guests' user, because this process has only that user's credentials. */
static bool is_world_writable_socket(const char *path) {
    struct stat file_stat;
    return stat(path, &file_stat) == 0 && S_ISSOCK(file_stat.st_mode) && (file_stat.st_mode & S_IWOTH) != 0 &&
           access(path, W_OK) == 0;
}

/*
 * Returns false if a parent directory below the prefix is world-writable, as /run/lock is. Any user could
 * create any number of sockets in such a directory.
 */
static bool has_protected_parents(char *path, size_t prefix_length) {
    for (char *slash = strchr(path + prefix_length, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        struct stat file_stat;
        *slash = '\0';
        bool is_protected = stat(path, &file_stat) == 0 && (file_stat.st_mode & S_IWOTH) == 0;
        *slash = '/';
        if (!is_protected) return false;
    }
    return true;
}

/*
 * Opens the service socket /run/`name` with O_PATH, and sets `socket_address` to an address that connects
 * through the descriptor. Returns the descriptor, or -1 if the socket is not an allowed service.
 *
 * The checks apply to the file that was actually opened, because the remote node can spell a name in many
 * ways and other users may plant symbolic links.
 */
static int find_service(const char *name, struct sockaddr_un *socket_address) {
    static const char RUN_PREFIX[] = "/run/";
    char path[sizeof RUN_PREFIX + MAX_SERVICE_NAME_BYTES], real[PATH_MAX] = "";
    if (!is_service_name(name)) return -1;
    snprintf(path, sizeof path, "%s%s", RUN_PREFIX, name);
    int found = open(path, O_PATH | O_CLOEXEC);
    if (found < 0) return -1;
    *socket_address = (struct sockaddr_un){.sun_family = AF_UNIX};
    snprintf(socket_address->sun_path, sizeof socket_address->sun_path, "/proc/self/fd/%d", found);
    if (readlink(socket_address->sun_path, real, sizeof real - 1) > 0 &&
        strncmp(real, RUN_PREFIX, strlen(RUN_PREFIX)) == 0 && is_service_name(real + strlen(RUN_PREFIX)) &&
        has_protected_parents(real, strlen(RUN_PREFIX)) && is_world_writable_socket(socket_address->sun_path))
        return found;
    close(found);
    return -1;
}

/* Returns the path of a listening stream socket relative to /run, or NULL for any other socket. */
static const char *service_name_of(const struct unix_socket *found) {
    static const char *const RUN_PREFIXES[] = {"/run/", "/var/run/"};
    if (!found->is_listening || found->type != SOCK_STREAM || found->name_size == 0) return NULL;
    for (size_t i = 0; i < sizeof RUN_PREFIXES / sizeof *RUN_PREFIXES; i++)
        if (strncmp(found->name, RUN_PREFIXES[i], strlen(RUN_PREFIXES[i])) == 0)
            return found->name + strlen(RUN_PREFIXES[i]);
    return NULL;
}

/* Returns the path of the syslog socket, or NULL if none exists. Only systemd puts the socket in /run. */
static const char *find_log_socket(void) {
    static const char *const LOG_PATHS[] = {"/run/" LOG_SERVICE, "/dev/log"};
    for (size_t i = 0; i < sizeof LOG_PATHS / sizeof *LOG_PATHS; i++)
        if (is_world_writable_socket(LOG_PATHS[i])) return LOG_PATHS[i];
    return NULL;
}

static struct {
    unsigned char names[MAX_SERVICES * MAX_SERVICE_NAME_BYTES];
    size_t size;
} list;

/* Detects duplicates: any number of sockets may have been bound to the same path. */
static bool is_listed(const char *name) {
    const char *at = (const char *)list.names, *end = at + list.size;
    while (at < end && strcmp(at, name) != 0) at += strlen(at) + 1;
    return at < end;
}

static void add_service(const char *name) {
    size_t length = strlen(name) + 1;
    memcpy(list.names + list.size, name, length);
    list.size += length;
}

static void collect_service(void *unused, const struct unix_socket *socket) {
    struct sockaddr_un socket_address;
    const char *name = service_name_of(socket);
    (void)unused;
    bool has_capacity = list.size + MAX_SERVICE_NAME_BYTES <= sizeof list.names;
    int found = name == NULL || !has_capacity || is_listed(name) ? -1 : find_service(name, &socket_address);
    if (found < 0) return;
    close(found);
    add_service(name);
}

void send_service_list(void) {
    list.size = 0;
    if (find_log_socket() != NULL) add_service(LOG_SERVICE);
    list_unix_sockets(collect_service, NULL);
    link_send(&peer, MESSAGE_SERVICES, 0, list.names, list.size, NULL, 0);
}

/*
 * Tries to connect a flow (one proxied connection of a guest) to its service, and reports the result to the
 * remote endpoint. Returns false, without reporting, if the service's backlog is full: a local process would
 * block in that case.
 */
static bool try_service(struct flow *flow) {
    struct sockaddr_un socket_address;
    int found = find_service((const char *)flow->packet, &socket_address), fd = -1, error = ENOENT;
    if (found >= 0) {
        fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        error = fd < 0 || connect(fd, (const void *)&socket_address, sizeof socket_address) != 0 ? errno : 0;
        close(found);
    }
    if (error != 0 && fd >= 0) close(fd);
    if (error == EAGAIN) return false;
    answer_flow(flow, error == 0 ? fd : -1, error);
    return true;
}

void connect_service(struct flow *flow, struct reader *name) {
    flow->packet_size = bytes_left(name);
    if (flow->packet_size < MAX_SERVICE_NAME_BYTES) read_field(name, flow->packet, flow->packet_size);
    if (!try_service(flow)) schedule_tick_now();
}

int retry_service_connections(void) {
    int count = 0;
    struct flow *flow = newest_flow();
    while (flow != NULL && flow->older != NULL) flow = flow->older;
    for (; flow != NULL; flow = flow->newer) /* oldest request first */
        if (flow->endpoints.remote.family == FAMILY_UNIX && !flow->is_answered && !flow->is_aborted)
            count += !try_service(flow);
    /*
     * The kernel gives no notification when a backlog has space again, so poll. The interval grows with the
     * number of waiting connections.
     */
    return count == 0 ? IDLE_MS : RETRY_INTERVAL_MS + count / 8;
}

/* ---- syslog ---- */

/*
 * Messages that the syslog socket has not accepted yet, oldest first. The queue holds twice the limit of
 * unacknowledged messages, because the remote endpoint resets its count of unacknowledged messages when the
 * link reconnects.
 */
enum { LOG_QUEUE_LENGTH = 2 * MAX_LOG_MESSAGES };
static struct log_entry {
    size_t size;
    unsigned char *bytes;
} log_queue[LOG_QUEUE_LENGTH];
static size_t log_queue_head, log_queue_count;
static struct event_handler log_handler;
static int log_socket = -1, loop_epoll_fd;

static bool connect_log(void) {
    struct sockaddr_un socket_address = {.sun_family = AF_UNIX};
    const char *path = find_log_socket();
    if (path == NULL) return false;
    snprintf(socket_address.sun_path, sizeof socket_address.sun_path, "%s", path);
    if (log_socket < 0) {
        struct epoll_event event = {.data.ptr = &log_handler};
        log_socket = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        epoll_ctl(loop_epoll_fd, EPOLL_CTL_ADD, log_socket, &event);
    }
    return connect(log_socket, (const void *)&socket_address, sizeof socket_address) == 0;
}

/*
 * Writes one message, reconnecting if the syslog daemon has restarted. Returns false if the syslog socket is
 * full.
 */
static bool write_log_entry(const struct log_entry *entry) {
    for (int tries = 0; tries < 2; tries++) {
        if (send(log_socket, entry->bytes, entry->size, MSG_NOSIGNAL) >= 0) return true;
        if (errno == EAGAIN) return false;
        if (!connect_log()) return true; /* no syslog daemon: drop it, as for a local process */
    }
    return true;
}

static void flush_log_queue(struct event_handler *self, uint32_t events) {
    struct epoll_event event = {.events = EPOLLOUT | EPOLLONESHOT, .data.ptr = self};
    (void)events;
    for (; log_queue_count > 0; log_queue_count--) {
        struct log_entry *entry = &log_queue[log_queue_head];
        if (!write_log_entry(entry)) {
            epoll_ctl(loop_epoll_fd, EPOLL_CTL_MOD, log_socket, &event);
            return;
        }
        free(entry->bytes);
        log_queue_head = (log_queue_head + 1) % LOG_QUEUE_LENGTH;
        link_send(&peer, MESSAGE_LOG, 0, NULL, 0, NULL, 0);
    }
}

void init_log_forwarding(int epoll_fd) {
    loop_epoll_fd = epoll_fd;
    log_handler.handle = flush_log_queue;
}

void forward_log_message(const struct reader *message) {
    struct log_entry *entry = &log_queue[(log_queue_head + log_queue_count) % LOG_QUEUE_LENGTH];
    /* Drop the message. A well-behaved remote endpoint waits for acknowledgments before the queue fills. */
    if (log_queue_count == LOG_QUEUE_LENGTH) return;
    *entry = (struct log_entry){bytes_left(message), malloc(bytes_left(message) + 1)};
    if (entry->bytes == NULL) kill_self();
    memcpy(entry->bytes, message->pos, entry->size);
    if (log_queue_count++ == 0) flush_log_queue(&log_handler, 0);
}
