/* The sockets of the present network namespace as sock_diag(7) tells of them. /proc/net shows names as they
 * are, line breaks included, so that whoever gives a socket one can forge what it says of others. */
#pragma once
#include <linux/netlink.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef void sock_diag_handler(void *context, const struct nlmsghdr *response);

/* -1 with errno. */
int open_sock_diag(void);

/* `wanted` is what follows the header of the question. False with errno: not all was told. */
bool dump_sockets(int diag_fd, const void *request, size_t size, sock_diag_handler *handle, void *context);

/* The value of this attribute, behind a message of `size` bytes, and its length; NULL: there is none. */
const void *find_attribute(const struct nlmsghdr *response, size_t size, uint16_t type, size_t *length);

struct unix_socket {
    uint32_t inode, peer; /* `peer`: 0: it has none */
    int type;
    bool is_listening;
    uint32_t pending_connections; /* connections that it has not accepted yet */
    size_t name_size;
    const char *name; /* of an abstract one the first byte is NUL; another one ends with NUL */
};

typedef void unix_socket_handler(void *context, const struct unix_socket *found);

/* As dump_sockets(). */
bool list_unix_sockets(unix_socket_handler *handle, void *context);
