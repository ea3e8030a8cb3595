/*
 * Internal interface of krgrun, which starts a command on this node or on another node. After a remote
 * launch, the krgrun process becomes the command's deputy: a relay for streams, signals and the exit status.
 * See docs/design/remote-exec.md.
 *
 * "After fail()" means that failure() from base/system/errors.h returns the reason.
 */
#pragma once
#include "base/agent/control.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * launch-state.c: serializes the process state that the command inherits, for the node that launches the
 * command.
 */

/*
 * State that the serializer cannot read from the kernel, partly because krgrun has changed that state since
 * starting.
 */
struct launch_origin {
    uint64_t mask;    /* original signal mask, in the kernel's format */
    bool filtered;    /* krg's seccomp filter against io_uring is active */
    const char *file; /* the command's executable; NULL to search PATH */
};

/* Returns the encoded LaunchClaims for `command`, or NULL if the state of this process cannot be read. */
char *serialize_launch_state(char *const *command, const struct launch_origin *origin, size_t *size);

/* agent.c: the protocol with the local agent (krgd). */

/*
 * Like sigprocmask(2), but uses the kernel's mask format, because glibc hides two signals in its own masks.
 * Returns the previous mask.
 */
uint64_t change_signal_mask(uint64_t signals, int how);

/*
 * Connects to the agent. Returns -1 after fail(). The agent cannot migrate this process while the connection
 * is open.
 */
int open_agent_client(void);

/*
 * Sends a message (NULL: none) and reads the reply, which is valid until the next call. Returns false if the
 * agent has closed the connection, or after fail() on a timeout. The reply's type is then 0.
 */
bool call_agent(int agent, enum frame_type type, const void *message, struct frame *reply);

/*
 * Performs a remote launch after FRAME_RUN_DESCRIBE, by sending the state that the command inherits. Returns
 * the deputy's settings, with all signals blocked, once the launch is committed.
 *
 * Otherwise returns NULL with the agent's next reply in `reply`. The reply's type is 0 if the agent died
 * before the commit, or after fail(), for example on a timeout.
 */
const DeputyConfig *launch_remotely(int agent, char *const *command, const struct launch_origin *origin,
                                    struct frame *reply);

/*
 * Executes krg-deputy, with the base name of `name` as the process name. All signals must be blocked, so that
 * the deputy receives the pending signals and forwards them to the command.
 */
_Noreturn void become_deputy(const DeputyConfig *deputy_config, char *const *command, const char *name);

/* late-registration.c: registers a command that started while no agent was running. */

/*
 * Starts a background process that sends `request` until an agent accepts the request or the command exits.
 * Call just before executing the command. `arguments` is krgrun's own argument area of `size` bytes, which
 * the background process erases in its copy.
 */
void register_in_background(const RunOptions *request, char *arguments, size_t size);

/*
 * timing.c: forks for --time, and returns in the child. The parent waits for the child, prints the totals,
 * and exits with the child's status.
 */
void continue_in_timed_child(void);

/* SIGURG, which ends a wait in the queue. The signal stays blocked, so that it cannot be missed. */
#define QUEUE_SIGNAL_MASK (1ULL << (SIGURG - 1))

/* Parses a size with a binary unit, such as 500M or 1.5GiB. Returns 0 if the text is invalid. */
uint64_t parse_memory_size(const char *text);

/*
 * Sleeps, with the signal mask `mask`, until the request should be repeated. `is_queued` is false if the
 * agent was absent or busy; the timeout then grows with each call.
 */
void wait_in_queue(bool is_queued, uint64_t mask);
