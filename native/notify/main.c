/*
 * krg-notify: forwards the agent's sd_notify(3) messages to systemd, because Node.js has no Unix datagram
 * sockets. Each line on standard input is one message, with tabs between the assignments. The program reads
 * until end of input, so the last message of an agent that has exited is still delivered.
 */
#include "lib/errors.h"

#include <errno.h>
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

static void send_notification(int fd, char *line, size_t length) {
    for (size_t at = 0; at < length; at++)
        if (line[at] == '\t') line[at] = '\n';
    /* On failure, exit; the agent starts a new krg-notify. */
    while (send(fd, line, length, MSG_NOSIGNAL) < 0)
        if (errno != EINTR) die(EXIT_REFUSED, "cannot notify the service manager: %m");
}

int main(int argc, char **argv) {
    program_name = "krg-notify";
    const char *path = getenv("NOTIFY_SOCKET");
    if (argc > 1) die(EXIT_USAGE, "unexpected argument %s", argv[1]);
    if (path == NULL)
        die(EXIT_USAGE, "NOTIFY_SOCKET is not set: run this program from a systemd service with Type=notify");
    int fd = connect_notify_socket(path);
    char line[MAX_LINE_BYTES];
    while (fgets(line, sizeof line, stdin) != NULL) {
        size_t length = strcspn(line, "\n");
        if (line[length] != '\n')
            die(EXIT_USAGE, "input line is longer than %d bytes or lacks a newline", MAX_LINE_BYTES - 2);
        if (length > 0) send_notification(fd, line, length);
    }
    return 0;
}
