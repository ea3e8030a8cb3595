/*
 * krg-notify PID: forwards the agent's sd_notify(3) messages to systemd, because Node.js has no Unix datagram
 * sockets. Each line on standard input is one message, with tabs between the assignments. The program reads
 * until end of input, so the last message of an agent that has exited is still delivered.
 *
 * Messages are sent in the name of PID, the agent, so that the unit can have NotifyAccess=main. Users'
 * processes such as CRIU run in the same unit, and could otherwise make systemd kill any process of the unit.
 */
#include "base/files/text-files.h"
#include "base/system/errors.h"

#include <errno.h>
#include <limits.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum { MAX_LINE_BYTES = 4096 };

static int connect_notify_socket(const char *path) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    size_t length = strlen(path);
    if ((path[0] != '/' && path[0] != '@') || length < 2 || length >= sizeof address.sun_path)
        die(EXIT_USAGE, "invalid NOTIFY_SOCKET %s: expected a path or @NAME", path);
    memcpy(address.sun_path, path, length);
    if (path[0] == '@') address.sun_path[0] = '\0';
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) die(EXIT_REFUSED, "cannot create a socket: %m");
    socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + length);
    if (connect(fd, (struct sockaddr *)&address, size) != 0)
        die(EXIT_REFUSED, "cannot connect to the service manager at %s: %m", path);
    return fd;
}

static ssize_t send_as(pid_t sender, int fd, char *line, size_t length) {
    struct ucred credentials = {.pid = sender, .uid = getuid(), .gid = getgid()};
    union {
        struct cmsghdr header;
        char bytes[CMSG_SPACE(sizeof credentials)];
    } control = {.bytes = {0}};
    control.header.cmsg_len = CMSG_LEN(sizeof credentials);
    control.header.cmsg_level = SOL_SOCKET;
    control.header.cmsg_type = SCM_CREDENTIALS;
    memcpy(CMSG_DATA(&control.header), &credentials, sizeof credentials);
    struct iovec data = {.iov_base = line, .iov_len = length};
    struct msghdr message = {
        .msg_iov = &data, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control};
    return TEMP_FAILURE_RETRY(sendmsg(fd, &message, MSG_NOSIGNAL));
}

static void send_notification(pid_t agent, int fd, char *line, size_t length) {
    for (size_t at = 0; at < length; at++)
        if (line[at] == '\t') line[at] = '\n';
    if (send_as(agent, fd, line, length) >= 0) return;
    /* The agent has exited (ESRCH), or does not run as root (EPERM). */
    if ((errno == ESRCH || errno == EPERM) && send_as(getpid(), fd, line, length) >= 0) return;
    /* The agent starts a new krg-notify. */
    die(EXIT_REFUSED, "cannot notify the service manager: %m");
}

int main(int argc, char **argv) {
    program_name = "krg-notify";
    const char *path = getenv("NOTIFY_SOCKET");
    long agent;
    if (argc != 2 || !parse_number(argv[1], 1, INT_MAX, &agent)) die(EXIT_USAGE, "usage: krg-notify PID");
    if (path == NULL)
        die(EXIT_USAGE, "NOTIFY_SOCKET is not set: run this program from a systemd service with Type=notify");
    int fd = connect_notify_socket(path);
    char line[MAX_LINE_BYTES];
    while (fgets(line, sizeof line, stdin) != NULL) {
        size_t length = strcspn(line, "\n");
        if (line[length] != '\n')
            die(EXIT_USAGE, "input line is longer than %d bytes or lacks a newline", MAX_LINE_BYTES - 2);
        if (length > 0) send_notification((pid_t)agent, fd, line, length);
    }
    return 0;
}
