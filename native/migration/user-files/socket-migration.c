/*
 * Commands of krg-user-files that migrate sockets. The connections and ports of a migrated process tree stay
 * on its home node, where krg-netproxy keeps the original sockets and relays the traffic. These commands hand
 * sockets to krg-netproxy, and reconnect the sockets that CRIU has recreated on the target node.
 */
#include "migration/common/reset-socket.h"
#include "sandbox/common/migrated-socket.h"

#include "base/files/read-line.h"
#include "base/files/text-files.h"
#include "base/io/root-socket.h"
#include "base/process/daemon.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "migration/user-files/user-files.h"
#include "sandbox/common/sandbox.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/sockios.h>
#include <linux/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

enum { HANDOVER_TIMEOUT_MS = 5000, BUFFER_BYTES = 65536, MAX_OUTSTANDING = 64 };
enum { SEND_BUFFER_LOCK = 1, RECEIVE_BUFFER_LOCK = 2 }; /* the bits of that option */

static int connect_proxy(const char *address) {
    int fd = connect_to_root(address);
    if (fd < 0) die(EXIT_REFUSED, "cannot connect to the network proxy: %m");
    return fd;
}

int *allocate_sockets(size_t count) {
    require_entries(count);
    int *sockets = calloc(count, sizeof *sockets);
    if (sockets == NULL) die(EXIT_REFUSED, "out of memory");
    raise_descriptor_limit();
    return sockets;
}

/* Refuses a socket with unread urgent (out-of-band) data, which the migration would lose. */
static void reject_urgent_data(int fd) {
    struct pollfd state = {.fd = fd, .events = POLLPRI};
    if (poll(&state, 1, 0) == 1 && (state.revents & POLLPRI) != 0)
        die(EXIT_REFUSED, "a TCP connection has unread urgent (out-of-band) data");
}

/* The multicast groups that processes on this node have joined, each with its network interface. */
static struct group_filter *groups;
static size_t group_count;

static void add_multicast_group(unsigned device, const struct sockaddr_storage *group) {
    struct group_filter *resized = reallocarray(groups, group_count + 1, sizeof *groups);
    if (resized == NULL) die(EXIT_REFUSED, "out of memory");
    groups = resized;
    groups[group_count++] = (struct group_filter){.gf_interface = device, .gf_group = *group};
}

/*
 * /proc/net/igmp has a line such as "2 eth0 : 1 V3" per interface, followed by one indented line per group.
 */
static void read_ipv4_groups(void) {
    struct sockaddr_storage socket_address = {.ss_family = AF_INET};
    unsigned device = 0, group;
    char line[256];
    FILE *file = fopen("/proc/net/igmp", "re");
    while (file != NULL && read_line(line, sizeof line, file)) {
        if (line[0] != '\t') {
            sscanf(line, "%u", &device);
        } else if (sscanf(line, "%x", &group) == 1) {
            ((struct sockaddr_in *)(void *)&socket_address)->sin_addr.s_addr = group;
            add_multicast_group(device, &socket_address);
        }
    }
    if (file != NULL) fclose(file);
}

/* /proc/net/igmp6 has lines such as "2 eth0 ff02000000000000000000000000fb00 1 ...". */
static void read_ipv6_groups(void) {
    struct sockaddr_storage socket_address = {.ss_family = AF_INET6};
    struct in6_addr *address = &((struct sockaddr_in6 *)(void *)&socket_address)->sin6_addr;
    unsigned device;
    char line[256], group[33];
    FILE *file = fopen("/proc/net/igmp6", "re");
    while (file != NULL && read_line(line, sizeof line, file))
        if (sscanf(line, "%u %*s %32s", &device, group) == 2 &&
            parse_hex(group, address->s6_addr, sizeof address->s6_addr))
            add_multicast_group(device, &socket_address);
    if (file != NULL) fclose(file);
}

static bool is_group_member(int fd, const struct group_filter *group) {
    struct group_filter filter = *group;
    socklen_t size = sizeof filter;
    int level = group->gf_group.ss_family == AF_INET ? IPPROTO_IP : IPPROTO_IPV6;
    return getsockopt(fd, level, MCAST_MSFILTER, &filter, &size) == 0;
}

/*
 * Refuses a socket that has joined a multicast group. The membership is tied to an interface of this node, so
 * the socket would receive nothing elsewhere. TCP sockets cannot join groups.
 */
static void reject_multicast(int fd) {
    int type = 0;
    socklen_t size = sizeof type;
    if (getsockopt(fd, SOL_SOCKET, SO_TYPE, &type, &size) == 0 && type == SOCK_STREAM) return;
    if (groups == NULL) {
        read_ipv4_groups();
        read_ipv6_groups();
    }
    for (size_t i = 0; i < group_count; i++)
        if (is_group_member(fd, &groups[i]))
            die(EXIT_REFUSED,
                "a socket has joined a multicast group, which is reachable only from this node");
}

static void await_reply(int proxy, const char *subject) {
    int error;
    long long deadline_ms = now_ms() + HANDOVER_TIMEOUT_MS;
    do error = await_socket_result(proxy);
    while (error < 0 && errno == ETIMEDOUT && now_ms() < deadline_ms);
    if (error == 0) return;
    if (error > 0) errno = error;
    if (errno == ENOTCONN)
        die(EXIT_REFUSED,
            "cannot hand over %s: still connecting, disconnected, or connected to another process on this node",
            subject);
    die(EXIT_REFUSED, "cannot hand over %s: %m", subject);
}

/*
 * Reads replies until at most `max` are outstanding. Requests are pipelined, because switching between the
 * two processes for each socket would cost more than the messages do.
 */
static void drain_replies(int proxy, int *outstanding, int max) {
    for (; *outstanding > max; (*outstanding)--) await_reply(proxy, "a socket");
}

static struct migrated_socket header_for(uint32_t tree_pid) {
    if (tree_pid == 0) die(EXIT_USAGE, "invalid root PID 0");
    return (struct migrated_socket){.root_pid = tree_pid};
}

void hand_over_sockets(const SocketHandover *request, bool waits_for_home) {
    require_entries(request->n_sockets);
    struct migrated_socket header = header_for(request->tree_pid);
    int proxy = connect_proxy(request->to), outstanding = 0;
    confine_command(HANDOVER);
    for (size_t i = 0; i < request->n_sockets; i++) {
        int fd = copy_socket(request->sockets[i]->descriptor);
        header.peer = request->sockets[i]->peer_inode;
        reject_urgent_data(fd);
        if (!waits_for_home) reject_multicast(fd);
        if (send_migrated_socket(proxy, &header, fd, NULL) != 0)
            die(EXIT_REFUSED, "cannot hand over a socket: %m");
        close(fd);
        if (++outstanding > MAX_OUTSTANDING) drain_replies(proxy, &outstanding, MAX_OUTSTANDING / 2);
    }
    drain_replies(proxy, &outstanding, 0);
    if (!waits_for_home) return;
    if (send_migrated_socket(proxy, &header, -1, NULL) != 0)
        die(EXIT_REFUSED, "cannot finish the socket handover: %m");
    await_reply(proxy, "the connections");
}

void forward_sockets(const SocketForwarding *request) {
    struct migrated_socket header = header_for(request->tree_pid);
    int source = connect_proxy(request->from), target = connect_proxy(request->to), fd, outstanding = 0;
    unsigned char *bytes;
    confine_command(HANDOVER);
    if (send_migrated_socket(source, &header, -1, NULL) != 0)
        die(EXIT_REFUSED, "cannot request the sockets from the network proxy: %m");
    while (receive_migrated_socket(source, &header, &fd, &bytes) == 0) {
        if (fd < 0) return drain_replies(target, &outstanding, 0);
        if (send_migrated_socket(target, &header, fd, bytes) != 0)
            die(EXIT_REFUSED, "cannot forward a socket: %m");
        close(fd);
        free(bytes);
        if (++outstanding > MAX_OUTSTANDING) drain_replies(target, &outstanding, MAX_OUTSTANDING / 2);
    }
    die(EXIT_REFUSED, "cannot receive the sockets from the network proxy: %m");
}

void disconnect_sockets(const ExpectedDescriptors *request) {
    static const struct sockaddr UNSPECIFIED_ADDRESS = {.sa_family = AF_UNSPEC};
    const size_t count = request->n_descriptors;
    int *copies = allocate_sockets(count);
    for (size_t i = 0; i < count; i++) copies[i] = copy_socket(request->descriptors[i]);
    confine_command(OPEN_DESCRIPTORS);
    for (size_t i = 0; i < count; i++)
        if (connect(copies[i], &UNSPECIFIED_ADDRESS, sizeof UNSPECIFIED_ADDRESS) != 0)
            die(EXIT_REFUSED, "cannot disconnect a syslog socket: %m");
    free(copies);
}

/* ---- Reconnecting restored sockets ---- */

struct restored_connection {
    int fd, flags;
    bool is_write_closed; /* the process had shut the socket down for writing */
};

/* Parses "10.0.0.1:80" or "[fd00::1]:80". Returns the size of the address, or 0 if the text is empty. */
static socklen_t parse_address(char *text, struct sockaddr_storage *socket_address) {
    struct sockaddr_in *ipv4 = (void *)socket_address;
    struct sockaddr_in6 *ipv6 = (void *)socket_address;
    char *colon = strrchr(text, ':');
    long port;
    memset(socket_address, 0, sizeof *socket_address);
    if (*text == '\0') return 0;
    if (colon == NULL || !parse_number(colon + 1, 0, 65535, &port))
        die(EXIT_USAGE, "invalid address %s", text);
    *colon = '\0';
    if (*text != '[') {
        *ipv4 = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
        if (inet_pton(AF_INET, text, &ipv4->sin_addr) == 1) return sizeof *ipv4;
    } else if (colon[-1] == ']') {
        colon[-1] = '\0';
        *ipv6 = (struct sockaddr_in6){.sin6_family = AF_INET6, .sin6_port = htons((uint16_t)port)};
        if (inet_pton(AF_INET6, text + 1, &ipv6->sin6_addr) == 1) return sizeof *ipv6;
    }
    die(EXIT_USAGE, "invalid address %s", text);
}

/*
 * Binds in TCP repair mode, which allows several sockets to have the same address, as the accepted sockets of
 * a server do.
 */
static bool bind_in_repair_mode(int fd, const struct sockaddr_storage *socket_address, socklen_t size) {
    /* TCP_REPAIR resets SO_REUSEADDR, so that option is saved first and restored last. */
    int on = TCP_REPAIR_ON, off = TCP_REPAIR_OFF_NO_WP, reuse_address = 0;
    socklen_t reuse_address_size = sizeof reuse_address;
    if (getsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &reuse_address, &reuse_address_size) != 0 ||
        setsockopt(fd, IPPROTO_TCP, TCP_REPAIR, &on, sizeof on) != 0)
        return false;
    bool is_bound = bind(fd, (const void *)socket_address, size) == 0;
    return setsockopt(fd, IPPROTO_TCP, TCP_REPAIR, &off, sizeof off) == 0 &&
           setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &reuse_address, sizeof reuse_address) == 0 && is_bound;
}

/*
 * CRIU restores the buffer sizes that the kernel had tuned for the old network path. Resets the sizes that
 * the process did not set explicitly.
 */
static void reset_buffer_sizes(int fd) {
    int locked = 0, size = BUFFER_BYTES;
    socklen_t length = sizeof locked;
    if (getsockopt(fd, SOL_SOCKET, SO_BUF_LOCK, &locked, &length) != 0) return;
    if ((locked & SEND_BUFFER_LOCK) == 0) setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &size, sizeof size);
    if ((locked & RECEIVE_BUFFER_LOCK) == 0) setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &size, sizeof size);
    setsockopt(fd, SOL_SOCKET, SO_BUF_LOCK, &locked, sizeof locked);
}

/*
 * Restores a ping socket's ICMP identifier and peer, which CRIU omits. A failed bind is ignored, because
 * another process on this node may already use the identifier.
 */
static void restore_ping(int fd, const RestoredSocket *restored) {
    struct sockaddr_storage socket_address;
    socklen_t size = parse_address(restored->local, &socket_address);
    bind(fd, (void *)&socket_address, size);
    size = parse_address(restored->remote, &socket_address);
    if (size > 0 && connect(fd, (void *)&socket_address, size) != 0)
        die(EXIT_REFUSED, "cannot restore a ping socket on the target: %m");
    close(fd);
}

static struct restored_connection start_connection(int fd, const RestoredSocket *restored) {
    static const struct sockaddr UNSPECIFIED_ADDRESS = {.sa_family = AF_UNSPEC};
    struct sockaddr_storage local, remote;
    struct restored_connection connection = {
        .fd = fd, .is_write_closed = restored->kind == RESTORED_SOCKET_KIND__WRITE_CLOSED_CONNECTION};
    connection.flags = fcntl(connection.fd, F_GETFL);
    fcntl(connection.fd, F_SETFL, connection.flags | O_NONBLOCK);
    connect(connection.fd, &UNSPECIFIED_ADDRESS, sizeof UNSPECIFIED_ADDRESS); /* undoes CRIU's shutdown */
    reset_buffer_sizes(connection.fd);
    socklen_t size = parse_address(restored->local, &local);
    socklen_t remote_size = parse_address(restored->remote, &remote);
    if (!bind_in_repair_mode(connection.fd, &local, size))
        die(EXIT_REFUSED, "cannot bind to %s on the target: %m", restored->local);
    if (connect(connection.fd, (void *)&remote, remote_size) != 0 && errno != EINPROGRESS)
        die(EXIT_REFUSED, "cannot reconnect to %s on the target: %m", restored->remote);
    return connection;
}

/*
 * Waits for the connection, and restores the socket's flags. The commit would close a real socket that no
 * connection has claimed yet. The process may have been frozen inside connect(2), which restarts on resume.
 * The result is therefore not checked with connect(2): only the first caller gets success, and later callers
 * get EISCONN.
 */
static void finish_connection(const struct restored_connection *connection, long long deadline_ms) {
    struct pollfd state = {.fd = connection->fd, .events = POLLOUT};
    int error = 0;
    socklen_t size = sizeof error;
    long long left_ms = deadline_ms - now_ms();
    int ready = poll(&state, 1, left_ms > 0 ? (int)left_ms : 0);
    if (ready == 0) error = ETIMEDOUT;
    if (ready == 1) getsockopt(connection->fd, SOL_SOCKET, SO_ERROR, &error, &size);
    errno = error;
    if (error != 0) die(EXIT_REFUSED, "cannot restore a connection on the target: %m");
    if (connection->is_write_closed) shutdown(connection->fd, SHUT_WR);
    fcntl(connection->fd, F_SETFL, connection->flags);
    close(connection->fd);
}

/*
 * The user's CRIU chooses the sockets, and the user can keep copies. Outside the user's own sandbox, a socket
 * in repair mode or with a privileged port would let the user take over the port of another user's service.
 */
static void require_network_namespace(const SocketReconnection *request, const int *sockets) {
    struct stat expected, actual;
    const struct process_ref holder = to_process_ref(request->sandbox_holder);
    int sandbox = open_expected_holder_file(&holder, "ns/net", O_RDONLY);
    if (sandbox < 0 || fstat(sandbox, &expected) != 0) die(EXIT_REFUSED, "cannot find the sandbox: %m");
    for (size_t i = 0; i < request->n_sockets; i++) {
        const ExpectedDescriptor *restored = request->sockets[i]->descriptor;
        int network = ioctl(sockets[i], SIOCGSKNS);
        if (network < 0 || fstat(network, &actual) != 0 || actual.st_dev != expected.st_dev ||
            actual.st_ino != expected.st_ino)
            die(EXIT_REFUSED, "the restored socket %d:%d does not belong to the sandbox's network (%d)",
                restored->process->outer_pid, restored->fd, holder.pid);
        close(network);
    }
    close(sandbox);
}

void reconnect_sockets(const SocketReconnection *request) {
    const size_t count = request->n_sockets;
    int *sockets = allocate_sockets(count);
    struct restored_connection *connections = calloc(count, sizeof *connections);
    long long deadline_ms = now_ms() + HANDOVER_TIMEOUT_MS;
    size_t connecting = 0;
    if (connections == NULL) die(EXIT_REFUSED, "out of memory");
    for (size_t i = 0; i < count; i++) sockets[i] = copy_socket(request->sockets[i]->descriptor);
    require_network_namespace(request, sockets);
    confine_command(SOCKET_REPAIR);
    for (size_t i = 0; i < count; i++) {
        const RestoredSocket *restored = request->sockets[i];
        if (restored->kind == RESTORED_SOCKET_KIND__PING_SOCKET) restore_ping(sockets[i], restored);
        else if (restored->kind == RESTORED_SOCKET_KIND__LOST_CONNECTION) reset_sandbox_socket(sockets[i]);
        else connections[connecting++] = start_connection(sockets[i], restored);
    }
    free(sockets);
    for (size_t i = 0; i < connecting; i++) finish_connection(&connections[i], deadline_ms);
    free(connections);
}
