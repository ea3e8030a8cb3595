/*
 * Lists the sockets of the current network namespace through sock_diag(7). /proc/net is not used, because it
 * prints socket names unescaped: a name with a newline could forge entries for other sockets.
 */
#pragma once
#include <linux/netlink.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef void sock_diag_handler(void *context, const struct nlmsghdr *response);

/* Opens a sock_diag netlink socket. Returns -1 with errno on failure. */
int open_sock_diag(void);

/*
 * Sends a dump request and calls `handle` for each socket in the response. `request` is the payload after the
 * netlink header. Returns false with errno if the listing is incomplete.
 */
bool dump_sockets(int diag_fd, const void *request, size_t size, sock_diag_handler *handle, void *context);

/* Like dump_sockets(), for any netlink socket and the message type `type`. */
bool dump_netlink(int diag_fd, uint16_t type, const void *request, size_t size, sock_diag_handler *handle,
                  void *context);

/*
 * Finds the one socket that `request` identifies, and copies the start of the kernel's description to
 * `found`. Returns false if no such socket exists.
 */
bool look_up_socket(int diag_fd, const void *request, size_t size, void *found, size_t found_size);

/* Like look_up_socket(), but passes the complete description, with its attributes, to `handle`. */
bool query_socket(int diag_fd, const void *request, size_t size, sock_diag_handler *handle, void *context);

/* Aborts the one socket that `request` identifies, and ignores errors. Needs CAP_NET_ADMIN. */
void destroy_socket(int diag_fd, const void *request, size_t size);

/*
 * Returns the value of the netlink attribute `type` and stores its length, or returns NULL if the attribute
 * is missing. `size` is the size of the fixed message that precedes the attributes.
 */
const void *find_attribute(const struct nlmsghdr *response, size_t size, uint16_t type, size_t *length);

/* Returns the inode number of the other end of a Unix socket in the current network namespace, or 0. */
uint32_t find_unix_peer(int socket);

struct unix_socket {
    uint32_t inode, peer; /* `peer` is the peer's inode, or 0 */
    int type;
    bool is_listening, is_connected;
    uint32_t pending_connections; /* connections in the accept queue */
    uint32_t file_inode;          /* the low bits of the bound file's inode number, or 0 */
    size_t name_size;
    const char *name; /* an abstract name starts with NUL; a path ends with NUL */
};

typedef void unix_socket_handler(void *context, const struct unix_socket *found);

/* Calls `handle` for each Unix socket. Returns false with errno if the listing is incomplete. */
bool list_unix_sockets(unix_socket_handler *handle, void *context);
