/*
 * Unix socket services in krg-netproxy's remote endpoint. For each service in the home node's /run, this
 * module listens on the same path in the sandbox (the namespaces in which guests, or migrated processes,
 * run). Each connection is relayed as a "flow" to the real service at home.
 */
#include "sandbox/netproxy/remote/services.h"

#include "base/system/clock.h"
#include "sandbox/common/sandbox.h"
#include "sandbox/common/service-names.h"

#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum { MAX_SERVICES = 256 };
static const int REFRESH_INTERVAL_MS = 2000;
/*
 * Abstract address in the sandbox's network namespace. krg-netproxy connects the restored service sockets of
 * arriving guests to this address.
 */
static const struct sockaddr_un RECONNECT_ADDRESS = {.sun_family = AF_UNIX, .sun_path = "\0krg-netproxy"};
static const socklen_t RECONNECT_ADDRESS_BYTES =
    offsetof(struct sockaddr_un, sun_path) + sizeof "\0krg-netproxy" - 1;

struct service {
    struct event_handler handler;
    char name[MAX_SERVICE_NAME_BYTES];
    int fd;
    bool is_listed; /* present in the home endpoint's latest list */
};

static struct service *services[MAX_SERVICES];
static size_t count;
static bool has_run_directory, has_service_list;
static long long requested_ms;
static int loop_epoll_fd, unacked_log_messages; /* syslog messages not yet written at home */
static int reconnect_listener;                  /* listens on RECONNECT_ADDRESS */

void init_services(const char *sandbox_holder, bool serves_root) {
    char name[16];
    snprintf(name, sizeof name, "fd/%d", HOLDER_RUN_FD);
    int run = open_holder_file(sandbox_holder, name, O_PATH | O_DIRECTORY);
    has_run_directory = run >= 0 && fchdir(run) == 0;
    if (run >= 0) close(run);
    /* The sockets belong to this process's UID, so with mode 0711 only CAP_DAC_OVERRIDE can connect. */
    umask(serves_root ? 0066 : 0);
}

bool poll_services(int epoll_fd) {
    loop_epoll_fd = epoll_fd;
    if (!peer.is_established && unacked_log_messages > 0)
        /* drop the messages: guests must not block forever while the link is down */
        acknowledge_log_messages(true);
    if (!has_run_directory || !peer.is_established) return !has_run_directory;
    if (requested_ms == 0 || now_ms() - requested_ms >= REFRESH_INTERVAL_MS) {
        requested_ms = now_ms();
        link_send(&peer, MESSAGE_SERVICES, 0, NULL, 0, NULL, 0);
    }
    return has_service_list;
}

/*
 * Opens a flow for a guest's connection, and takes ownership of `fd`, the proxy's end. Returns NULL if too
 * many flows exist.
 */
static struct flow *initiate_service_flow(int fd, struct address remote) {
    struct stat file_stat = {0};
    fstat(fd, &file_stat);
    const struct endpoints endpoints = {service_address(0, (uint32_t)file_stat.st_ino), remote};
    struct flow *flow = initiate_flow(&endpoints);
    if (flow == NULL) close(fd);
    else flow->socket = fd;
    return flow;
}

static void accept_service_connections(struct event_handler *self, uint32_t events) {
    const struct service *service = (struct service *)self;
    (void)events;
    for (int fd; (fd = accept4(service->fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK)) >= 0;) {
        struct flow *flow = initiate_service_flow(fd, service_address(0, 0));
        if (flow == NULL) return;
        flow->packet_size = strlen(service->name);
        memcpy(flow->packet, service->name, flow->packet_size);
    }
}

/* ---- connections that arrive with a migrating process ---- */

bool open_reconnect_listener(void) {
    reconnect_listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    return reconnect_listener >= 0 &&
           bind(reconnect_listener, (const void *)&RECONNECT_ADDRESS, RECONNECT_ADDRESS_BYTES) == 0;
}

/*
 * Accepts the next connection that this process made itself, and closes all others, because guests can reach
 * the abstract address too. Returns -1 if no such connection is waiting.
 */
static int accept_from_self(void) {
    for (int fd; (fd = accept4(reconnect_listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK)) >= 0;
         close(fd)) {
        struct ucred credentials = {0};
        socklen_t size = sizeof credentials;
        if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &credentials, &size) == 0 && credentials.pid == getpid())
            return fd;
    }
    return -1;
}

/* Connects the guest's restored socket `fd` to this process. Returns the proxy's end, or -1 with errno. */
static int connect_guest_socket(int fd) {
    int flags = fcntl(fd, F_GETFL);
    accept_from_self();
    /*
     * listen(2) records the credentials that the guest sees through SO_PEERCRED. It is called here, after
     * root privileges have been dropped.
     */
    bool is_connected = listen(reconnect_listener, SOMAXCONN) == 0 &&
                        fcntl(fd, F_SETFL, flags | O_NONBLOCK) == 0 &&
                        connect(fd, (const void *)&RECONNECT_ADDRESS, RECONNECT_ADDRESS_BYTES) == 0;
    int error = errno;
    fcntl(fd, F_SETFL, flags);
    errno = error;
    if (!is_connected) return -1;
    /* If the guest had shut down its sending side, repeat the shutdown so that the new peer sees it. */
    if (send(fd, "", 0, MSG_NOSIGNAL | MSG_DONTWAIT) < 0 && errno == EPIPE) shutdown(fd, SHUT_WR);
    return accept_from_self();
}

int reconnect_service(uint32_t tree_pid, uint32_t number, int fd) {
    int proxy_fd = connect_guest_socket(fd), error = errno;
    close(fd);
    if (proxy_fd < 0) return error;
    struct flow *flow = initiate_service_flow(proxy_fd, service_address(tree_pid, number));
    if (flow == NULL) return EMFILE;
    flow->tree_pid = tree_pid;
    return 0;
}

static void watch_log(struct service *service, bool enabled) {
    struct epoll_event event = {.events = enabled ? EPOLLIN : 0, .data.ptr = service};
    epoll_ctl(loop_epoll_fd, EPOLL_CTL_MOD, service->fd, &event);
}

/*
 * Forwards syslog datagrams. Reading stops when too many are unacknowledged, so a guest that logs faster than
 * the home node's log accepts will block, as it would at home.
 */
static void forward_log_messages(struct event_handler *self, uint32_t events) {
    static unsigned char text[MAX_LOG_BYTES];
    struct service *service = (struct service *)self;
    (void)events;
    for (; unacked_log_messages < MAX_LOG_MESSAGES; unacked_log_messages++) {
        ssize_t size = recv(service->fd, text, sizeof text, 0);
        if (size < 0) return;
        link_send(&peer, MESSAGE_LOG, 0, text, (size_t)size, NULL, 0);
    }
    watch_log(service, false);
}

void acknowledge_log_messages(bool all) {
    unacked_log_messages = all || unacked_log_messages == 0 ? 0 : unacked_log_messages - 1;
    for (size_t i = 0; i < count; i++)
        if (services[i]->handler.handle == forward_log_messages) watch_log(services[i], true);
}

static void make_directories(const char *name) {
    char path[MAX_SERVICE_NAME_BYTES];
    for (const char *slash = strchr(name, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        snprintf(path, sizeof path, "%.*s", (int)(slash - name), name);
        mkdir(path, 0755);
    }
}

static int listen_on_service(const char *name, int type) {
    struct sockaddr_un socket_address = {.sun_family = AF_UNIX};
    snprintf(socket_address.sun_path, sizeof socket_address.sun_path, "%s", name);
    make_directories(name);
    unlink(name);
    int fd = socket(AF_UNIX, type | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    disable_fd_passing(fd);
    if (fd >= 0 && bind(fd, (const void *)&socket_address, sizeof socket_address) == 0 &&
        (type == SOCK_DGRAM || listen(fd, SOMAXCONN) == 0))
        return fd;
    if (fd >= 0) close(fd);
    return -1;
}

static void open_service(const char *name) {
    bool is_log = strcmp(name, LOG_SERVICE) == 0;
    int fd = count == MAX_SERVICES ? -1 : listen_on_service(name, is_log ? SOCK_DGRAM : SOCK_STREAM);
    struct service *service = fd < 0 ? NULL : calloc(1, sizeof *service);
    if (service == NULL) return;
    *service = (struct service){.handler.handle = is_log ? forward_log_messages : accept_service_connections,
                                .fd = fd,
                                .is_listed = true};
    snprintf(service->name, sizeof service->name, "%s", name);
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = service};
    epoll_ctl(loop_epoll_fd, EPOLL_CTL_ADD, fd, &event);
    services[count++] = service;
}

static void close_service(size_t at) {
    unlink(services[at]->name);
    close(services[at]->fd);
    free(services[at]);
    services[at] = services[--count];
}

static bool mark_service_listed(const char *name) {
    size_t at = 0;
    while (at < count && strcmp(services[at]->name, name) != 0) at++;
    if (at < count) services[at]->is_listed = true;
    return at < count;
}

void handle_service_list(struct reader *reader) {
    const char *at = (const char *)reader->pos, *end = at + bytes_left(reader);
    if (!has_run_directory || (at < end && end[-1] != '\0')) return;
    for (size_t i = 0; i < count; i++) services[i]->is_listed = false;
    for (; at < end; at += strlen(at) + 1)
        if (is_service_name(at) && !mark_service_listed(at)) open_service(at);
    for (size_t i = count; i > 0; i--)
        if (!services[i - 1]->is_listed) close_service(i - 1);
    has_service_list = true;
}

void handle_service_opened(struct flow *flow, int error) {
    flow->tree_pid = 0;
    if (error == 0) start_flow(flow, flow->socket);
    else abort_flow(flow);
}
