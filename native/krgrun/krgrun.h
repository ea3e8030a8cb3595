/*
 * Internal interface of krgrun, which starts a command on this node or on another node. After a remote
 * launch, the krgrun process becomes the command's deputy: a relay for streams, signals and the exit status.
 * See docs/design/remote-exec.md.
 *
 * "After fail()" means that failure() from lib/errors.h returns the reason.
 */
#pragma once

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

/*
 * Returns the payload of the PROGRAM frame (docs/reference/native-protocol.md): NUL-terminated `key=value`
 * strings, `size` bytes in total. The result is never freed. Returns NULL if some state cannot be
 * represented, such as a working directory without a path.
 */
char *serialize_launch_state(char *const *command, const struct launch_origin *origin, size_t *size);

/* agent.c: the line protocol with the local agent (krgd). */

/*
 * Like sigprocmask(2), but uses the kernel's mask format, because glibc hides two signals in its own masks.
 * Returns the previous mask.
 */
uint64_t change_signal_mask(uint64_t signals, int how);

enum { LINE_BYTES = 8192 };

struct agent_client {
    int fd;
    char input[LINE_BYTES]; /* received bytes after the last returned line */
    size_t length;
};

/* Connects to the agent. Returns false after fail(). */
bool open_agent_client(struct agent_client *client);

/* Closes the connection. The agent cannot migrate this process while the connection is open. */
void close_agent_client(struct agent_client *client);

/* Returns false if the agent has closed the connection. */
bool send_to_agent(const struct agent_client *client, const void *bytes, size_t size);

/*
 * Reads the next line, without the newline. Returns false if the agent has closed the connection, or after
 * fail() on a timeout or an overlong line.
 */
bool receive_line(struct agent_client *client, char line[LINE_BYTES]);

/*
 * The agent's instructions for becoming the deputy. `record` is the path of the file that exists once the
 * launch is committed, and `deputy` is the path of krg-deputy. The other fields become the deputy's
 * environment.
 */
struct deputy_config {
    char *record, *deputy, *address, *channels, *kept_fds;
};

/*
 * Performs a remote launch after the agent has replied "tell", by sending the state that the command
 * inherits. Returns true, with all signals blocked, once the launch is committed.
 *
 * Otherwise returns false with the agent's next reply in `reply`. The reply is "" if the agent died before
 * the commit, or after fail(), for example on a timeout.
 */
bool launch_remotely(struct agent_client *client, char *const *command, const struct launch_origin *origin,
                     struct deputy_config *deputy_config, char reply[LINE_BYTES]);

/*
 * Executes krg-deputy, with the base name of `name` as the process name. All signals must be blocked, so that
 * the deputy receives the pending signals and forwards them to the command.
 */
_Noreturn void become_deputy(const struct deputy_config *deputy_config, char *const *command,
                             const char *name);

/* late-registration.c: registers a command that started while no agent was running. */

/*
 * Starts a background process that sends `request` until an agent accepts the request or the command exits.
 * Call just before executing the command. `arguments` is krgrun's own argument area of `size` bytes, which
 * the background process erases in its copy.
 */
void register_in_background(const char *request, char *arguments, size_t size);
