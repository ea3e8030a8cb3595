/*
 * Part of krg-procfs: confines the server, which parses data from other nodes. The server keeps /dev/fuse and
 * a socket to its broker. The broker is a child process with the original credentials, by which the agent
 * decides what the mount may show. The broker only connects to the agent, and never reads from the agent.
 */
#include "commands/procfs/procfs.h"

#include "base/io/passed-descriptor.h"
#include "base/privileges/syscall-filter.h"
#include "base/process/daemon.h"
#include "base/system/errors.h"
#include "commands/cluster-proc/agent.h"

#include <errno.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

static int broker = -1;

/*
 * Answers each byte with a new connection, until the server exits. The broker keeps the latest connection,
 * because before Linux 6.5 the agent requires that a caller holds its socket
 * (services/listener/peer-identity.h).
 */
static _Noreturn void run_broker(int server) {
    prctl(PR_SET_NAME, "krg-view-broker");
    close_all_except(STDERR_FILENO + 1, &server, 1);
    int agent = -1;
    for (char byte; read(server, &byte, sizeof byte) > 0;) {
        if (agent >= 0) close(agent);
        agent = view_connect();
        if (send_with_fd(server, &byte, sizeof byte, agent) != 0) break;
    }
    _exit(0);
}

void confine_server(int device) {
    static const struct syscall_rule RULES[] = {ALLOW(sendto), ALLOW(recvmsg), ALLOW(shutdown),
                                                ALLOW(eventfd2), ALLOW_THREADS};
    int ends[2];
    pid_t child = socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) == 0 ? fork() : -1;
    if (child < 0) die(EXIT_REFUSED, "cannot start the broker: %m");
    if (child == 0) run_broker(ends[1]);
    broker = ends[0];
    close_all_except(STDERR_FILENO + 1, (int[]){broker, device}, 2);
    /* The server of a user's private mount has no capabilities, and the allowlist keeps it from opening
     * files. */
    if ((geteuid() == 0 && !enter_empty_root(CLUSTER_PROC_UID)) || !ALLOW_ONLY_SYSCALLS(RULES))
        die(EXIT_REFUSED, "%s", failure());
}

int connect_through_broker(void) {
    char byte = 0;
    int agent, result = send(broker, &byte, sizeof byte, MSG_NOSIGNAL) == sizeof byte ? 0 : -1;
    if (result == 0) {
        do result = receive_with_fd(broker, &byte, sizeof byte, &agent);
        while (result != 0 && errno == ETIMEDOUT);
    }
    if (result != 0) die(EXIT_REFUSED, "the broker has exited: %m");
    return agent;
}
