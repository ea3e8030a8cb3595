/* What the files of krgrun know of each other. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* inherited.c: what a process that is about to become a command has inherited, as text, for the node where
 * the command is born. */

/* What this process has changed of itself since it began, and cannot read any more. */
struct launch_origin {
    uint64_t mask;    /* blocked signals, as the kernel has them */
    bool filtered;    /* the filter against io_uring is in force */
    const char *file; /* of the command; NULL: it is looked for */
};

/* NUL-terminated strings `key=value` (docs/native-protocol.md, PROGRAM), never freed. NULL if it has
 * something that cannot be said so, such as a working directory without a name. */
char *serialize_launch_state(char *const *command, const struct launch_origin *origin, size_t *size);

/* agent.c: krgrun's connection to the agent: lines there and back. */

/* As sigprocmask(2), with the kernel's own masks: the C library hides three signals in its. Returns the mask
 * before. */
uint64_t change_signal_mask(uint64_t signals, int how);

enum { LINE_BYTES = 8192 };

struct agent_client {
    int fd;
    char input[LINE_BYTES]; /* what came behind the last line */
    size_t length;
};

/* Connects. False after fail(). */
bool open_agent_client(struct agent_client *client);

/* The agent must be able to move this process, which it is not while it has the connection. */
void close_agent_client(struct agent_client *client);

/* False if the agent is gone. */
bool send_to_agent(const struct agent_client *client, const void *bytes, size_t size);

/* The next line, without its end. False if the agent is gone, or after fail() if it is silent for too long.
 */
bool receive_line(struct agent_client *client, char line[LINE_BYTES]);

/* What a process needs to become the deputy of a command that runs elsewhere. */
struct deputy_config {
    char *record, *deputy, *address, *channels, *kept_fds;
};

/* The agent has said "tell": tells it what the command shall begin with. True once it begins elsewhere, with
 * all signals blocked. Else `answer` is the agent's next word, or "" if the agent is gone and nothing has
 * begun, or it is silent, after fail(). */
bool launch_remotely(struct agent_client *client, char *const *command, const struct launch_origin *origin,
                     struct deputy_config *deputy_config, char reply[LINE_BYTES]);

/* All signals are blocked and wait: the deputy takes them, and passes them on. It is called `name`. */
_Noreturn void become_deputy(const struct deputy_config *deputy_config, char *const *command,
                             const char *name);

/* later.c: a command that began while no agent was there: has the next agent treat it as krgrun's. */

/* To be called just before the command is executed. `arguments`: those of krgrun, `size`
 * bytes. */
void register_in_background(const char *request, char *arguments, size_t size);
