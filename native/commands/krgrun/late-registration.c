/*
 * Registers a command that krgrun started while no agent (krgd) was running. A background process retries
 * until an agent is up, so that the agent treats the command like any other command started by krgrun.
 */
#include "commands/krgrun/krgrun.h"

#include "base/process/daemon.h"
#include "base/system/linux-calls.h"

#include <poll.h>
#include <stdbool.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum { RETRY_INTERVAL_MS = 1000, MAX_RETRY_INTERVAL_MS = 60000 };

/*
 * Retries until an agent accepts the request or the command exits. A refusal is retried with exponential
 * backoff, because the cause may be temporary, such as too many connections from the user.
 */
_Noreturn static void retry_registration(int pidfd, const RunOptions *request) {
    struct pollfd command = {.fd = pidfd, .events = POLLIN};
    struct frame reply;
    int pause_ms = RETRY_INTERVAL_MS;
    while (poll(&command, 1, pause_ms) == 0) {
        int agent = open_agent_client();
        bool has_reply = agent >= 0 && call_agent(agent, FRAME_RUN_LATE, request, &reply);
        if (has_reply && reply.type == FRAME_RUN_HERE) break;
        if (has_reply && pause_ms < MAX_RETRY_INTERVAL_MS) pause_ms *= 2;
        if (agent >= 0) close(agent);
    }
    _exit(0);
}

void register_in_background(const RunOptions *request, char *arguments, size_t size) {
    int command = pidfd_open(getpid());
    /* Fork without an exit signal, so that the command does not start with a SIGCHLD pending. */
    long child = command < 0 ? -1 : syscall(SYS_clone, 0, 0, 0, 0, 0);
    if (child > 0) waitpid((pid_t)child, NULL, __WALL);
    if (child != 0) {
        if (command >= 0) close(command);
        return;
    }
    /* Fork again, so that the background process is not a child of the command. */
    daemonize(command);
    /* Erase the command line, so that a search by arguments (ps, pgrep) finds the command only once. */
    memset(arguments, 0, size);
    retry_registration(command, request);
}
