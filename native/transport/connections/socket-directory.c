/* Directories of Unix sockets; see socket-directory.h. */
#include "transport/connections/socket-directory.h"

#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

struct sockaddr_un address_in_directory(int directory, const char *name) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d/%.64s", directory, name);
    return address;
}

void remove_dead_sockets(DIR *directory) {
    /* A live socket of another type fails with EPROTOTYPE, and a datagram socket gets no message. */
    int probe = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (probe < 0) return;
    for (const struct dirent *entry; (entry = readdir(directory)) != NULL;) {
        struct sockaddr_un address = address_in_directory(dirfd(directory), entry->d_name);
        bool may_be_socket = entry->d_type == DT_SOCK || entry->d_type == DT_UNKNOWN;
        if (may_be_socket && connect(probe, (struct sockaddr *)&address, sizeof address) != 0 &&
            errno == ECONNREFUSED)
            unlinkat(dirfd(directory), entry->d_name, 0);
    }
    close(probe);
}
