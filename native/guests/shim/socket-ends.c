/*
 * Recreates the Unix sockets that connected a migrated process tree (the guest) to processes outside the
 * tree. The shim, the guest's parent on the remote node, holds the other end of each socket and relays the
 * data to the home node. This module restores the socket options and controls which peer credentials the
 * guest sees.
 */
#include "guests/shim/socket-ends.h"

#include "base/system/errors.h"
#include "sandbox/common/sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/*
 * The credentials that the guest sees for its peer. Only the home node knows the real peer. The shim creates
 * the sockets as root, but the peer must not appear to be root.
 */
static const uid_t NOBODY = 65534;

/*
 * Creates the socket pair in the network namespace of the guest's sandbox, if the guest has a sandbox. CRIU
 * searches that namespace for the peer when the guest migrates again.
 */
static bool make_pair(const char *sandbox_holder, int pair[2]) {
    int own_netns = open("/proc/self/ns/net", O_RDONLY | O_CLOEXEC), sandbox_netns = -1;
    if (own_netns >= 0)
        sandbox_netns = sandbox_holder == NULL ? fcntl(own_netns, F_DUPFD_CLOEXEC, 0)
                                               : open_holder_file(sandbox_holder, "ns/net", O_RDONLY);
    /* The kernel records the creator's credentials for SO_PEERCRED. */
    bool ok = sandbox_netns >= 0 && setns(sandbox_netns, CLONE_NEWNET) == 0 && setegid(NOBODY) == 0 &&
              seteuid(NOBODY) == 0 && socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) == 0;
    int error = errno;
    if (seteuid(0) != 0 || setegid(0) != 0 || (sandbox_netns >= 0 && setns(own_netns, CLONE_NEWNET) != 0))
        kill_self();
    close(own_netns);
    close(sandbox_netns);
    errno = error;
    return ok;
}

int make_socket(struct channel *channel, const char *sandbox_holder) {
    int pair[2];
    bool ok = make_pair(sandbox_holder, pair);
    int error = errno;
    if (!ok) {
        fail("cannot create a socket: %s", strerror(error));
        return -1;
    }
    channel->io = (struct fdio){.fd = pair[0], .private_fd = -1, .socket = true};
    disable_fd_passing(pair[0]);
    return pair[1];
}

/* An option that the kernel rejects keeps its current value. */
static void apply_socket_state(int fd, const ChannelSocket *state) {
    enum { MAX_VALUE_BYTES = 16 };
    fcntl(fd, F_SETFL, state->flags & (O_NONBLOCK | O_ASYNC));
    for (size_t i = 0; i < state->n_options; i++) {
        const RawSocketOption *option = state->options[i];
        if (option->value.len <= MAX_VALUE_BYTES)
            setsockopt(fd, SOL_SOCKET, option->name, option->value.data, (socklen_t)option->value.len);
    }
}

void apply_socket_options(const struct ends *ends, const struct plan *plan) {
    for (size_t i = 0; i < plan->socket_count; i++)
        for (int j = 0; j < plan->channel_count; j++) {
            int fd = ends->guest_ends[j].fd;
            if (plan->channels[j].id == plan->sockets[i]->channel && plan->channels[j].kind == KIND_SOCK &&
                fd >= 0)
                apply_socket_state(fd, plan->sockets[i]);
        }
}
