/* The Unix sockets on which endpoints receive their TCP connections from krg-dispatch. */
#include "transport/connections/endpoint-socket.h"

#include "base/io/passed-descriptor.h"
#include "base/system/errors.h"
#include "transport/connections/socket-directory.h"

#include <dirent.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

/*
 * A socket is bound under this name and then renamed. /proc/net/unix shows every user the name that a socket
 * was bound to, and the real name must stay secret.
 */
static const char TEMPORARY_NAME[] = "new";

int open_endpoint_directory(const char *path) {
    mkdir(path, 0700);
    int directory = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (directory < 0) fail("cannot open %s: %m", path);
    return directory;
}

/* The socket is writable for everyone, because the directory's mode already restricts the access. */
static bool bind_as(int fd, int directory, const char *name) {
    struct sockaddr_un address = address_in_directory(directory, TEMPORARY_NAME);
    return bind(fd, (struct sockaddr *)&address, sizeof address) == 0 &&
           fchmodat(directory, TEMPORARY_NAME, 0666, 0) == 0 &&
           renameat(directory, TEMPORARY_NAME, directory, name) == 0;
}

int open_endpoint_socket(const char *path, const char *name) {
    int directory = open_endpoint_directory(path);
    if (directory < 0) return -1;
    DIR *entries = fdopendir(directory);
    if (entries == NULL) die(EXIT_REFUSED, "out of memory");
    flock(directory, LOCK_EX);    /* protects TEMPORARY_NAME; released by closedir() */
    remove_dead_sockets(entries); /* an endpoint may have dropped its privileges, or may have been killed */
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    /* Without the shutdown, a compromised endpoint could send datagrams to any Unix socket, such as syslog.
     */
    if (fd < 0 || !bind_as(fd, directory, name) || shutdown(fd, SHUT_WR) != 0) {
        fail("cannot create a socket in %s: %m", path);
        if (fd >= 0) close(fd);
        fd = -1;
    }
    closedir(entries);
    return fd;
}

int receive_connection(int endpoint_socket) {
    char byte;
    int fd, protocol = 0;
    socklen_t size = sizeof protocol;
    if (poll(&(struct pollfd){.fd = endpoint_socket, .events = POLLIN}, 1, 0) != 1 ||
        receive_with_fd(endpoint_socket, &byte, sizeof byte, &fd) != 0 || fd < 0)
        return -1;
    /* The sender is unprivileged and exposed to the network, so check the kind of descriptor. */
    if (getsockopt(fd, SOL_SOCKET, SO_PROTOCOL, &protocol, &size) == 0 && protocol == IPPROTO_TCP) return fd;
    close(fd);
    return -1;
}
