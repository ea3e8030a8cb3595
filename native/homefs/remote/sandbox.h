/* The process that holds the room: a mount namespace whose / is the home's files, and the home's host name.
 */
#pragma once
#include "homefs/privileges.h"

#include <stdbool.h>
#include <stddef.h>

struct sandbox_config {
    const struct user *user;
    const char *name;    /* of the home, as gethostname(2) says it */
    char *const *shared; /* file systems that both nodes mount from one server */
    size_t shared_count;
    bool has_network; /* of its own (krg-netproxy) */
    int device;       /* /dev/fuse, open; answered by somebody else */
};

/* A descriptor of it: the room's /run, where krg-netproxy puts sockets. */
enum { HOLDER_RUN_FD = 3 };

/* Starts it, as root; it ends when nobody has the descriptor in `life` any more. `news` says later what
 * became of it: nothing but its end when the room is there, or else a sentence. Returns its PID. */
int start_sandbox_holder(const struct sandbox_config *sandbox, int *lifeline_fd, int *status_fd);
