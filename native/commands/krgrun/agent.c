/*
 * krgrun's side of the protocol with the local agent (krgd) on run.sock, including the handshake for
 * launching the command on another node. After a remote launch, krgrun executes the deputy, which relays the
 * remote command's streams, signals and exit status. The server is
 * agent/scheduling/remote-exec/run-server.ts.
 */
#include "commands/krgrun/krgrun.h"

#include "base/system/errors.h"
#include "commands/common/agent-absence.h"
#include "commands/common/agent-socket.h"
#include "migration/common/deputy-plan.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <unistd.h>

static const int REPLY_TIMEOUT_S = 30;

static void set_timeout(int agent, int seconds) {
    struct timeval timeout = {.tv_sec = seconds};
    setsockopt(agent, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    setsockopt(agent, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
}

uint64_t change_signal_mask(uint64_t signals, int how) {
    uint64_t before = 0;
    syscall(SYS_rt_sigprocmask, how, &signals, &before, sizeof signals);
    return before;
}

int open_agent_client(void) {
    int agent = connect_to_agent("run.sock", REPLY_TIMEOUT_S);
    if (agent >= 0) return agent;
    if (errno == ENOENT || errno == ECONNREFUSED) fail("%s", explain_absent_agent());
    else fail("cannot connect to the agent at /run/krg/run.sock: %m");
    return -1;
}

static bool receive_reply(int agent, struct frame *reply) {
    *reply = (struct frame){0};
    if (receive_frame(agent, FRAME_MAX_BYTES, reply)) return true;
    if (errno == EAGAIN) return fail("timed out waiting for the agent's reply");
    if (errno == EMSGSIZE || errno == EBADMSG) return fail("the agent's reply is malformed");
    return false;
}

bool call_agent(int agent, enum frame_type type, const void *message, struct frame *reply) {
    send_control(agent, type, message); /* on failure, the agent may still have sent a refusal */
    return receive_reply(agent, reply);
}

/* Longer than the agent's own timeouts for a launch. */
static const int LAUNCH_TIMEOUT_S = 120;

void become_deputy(const DeputyConfig *deputy_config, char *const *command, const char *name) {
    const char *slash = strrchr(name, '/');
    DeputyPlan plan = *deputy_config->plan;
    plan.name = control_string(slash == NULL ? name : slash + 1);
    char *environment[] = {format_deputy_plan(&plan), NULL, NULL};
    if (environment[0] == NULL || asprintf(&environment[1], "KRG_ADDRESS=%s", deputy_config->address) < 0)
        die(EXIT_REFUSED, "cannot execute the deputy: out of memory");
    execve(deputy_config->deputy, command, environment);
    die(EXIT_REFUSED, "cannot execute the deputy %s: %m", deputy_config->deputy);
}

const DeputyConfig *launch_remotely(int agent, char *const *command, const struct launch_origin *origin,
                                    struct frame *reply) {
    size_t size = 0;
    char *state = serialize_launch_state(command, origin, &size);
    if (state == NULL) size = 0;
    set_timeout(agent, LAUNCH_TIMEOUT_S);
    *reply = (struct frame){0};
    if (!send_control(agent, FRAME_RUN_PROGRAM, CONTROL(program_size, .bytes = size)) ||
        !write_exactly(agent, state, size) || !receive_reply(agent, reply) || reply->type != FRAME_RUN_READY)
        return NULL;
    const DeputyConfig *config = UNPACK(deputy_config, reply);
    reply->type = 0;
    if (config == NULL) return NULL;
    if (access(config->deputy, X_OK) != 0) {
        fail("cannot execute the deputy: %s", config->deputy);
        return NULL;
    }
    /*
     * Until this point, a signal kills krgrun and cancels the launch. From now on, signals stay pending, so
     * that the command receives them.
     */
    change_signal_mask(~0ULL, SIG_SETMASK);
    if (call_agent(agent, FRAME_RUN_WAITING, NULL, reply))
        return reply->type == FRAME_RUN_AWAY ? config : NULL;
    /*
     * If the agent has died, no commit can follow. The record file exists exactly if the agent committed the
     * launch before dying.
     */
    return *failure() == '\0' && access(config->record, F_OK) == 0 ? config : NULL;
}
