/*
 * Parses a launch specification and applies it to the calling process. The specification is the payload of
 * the PROGRAM frame: `key=value` strings with a command's arguments, environment, limits, credentials and
 * signal state, as captured by krgrun/launch-state.c on the node where the user started the command (the home
 * node). Used by the shim to launch that command on a remote node, and by krg-run-as.
 *
 * "After fail()" means that failure() from lib/errors.h returns the reason.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>

enum { MAX_LAUNCH_DESCRIPTORS = 1024 };

/* A parsed specification. All strings point into `text`. */
struct launch_spec {
    char *text;
    size_t size;
    char **arguments, **environment; /* both NULL-terminated */
};

/* Copies and parses `text`. Returns false after fail(). */
bool parse_launch_spec(struct launch_spec *program, const char *text, size_t size);

/*
 * Returns the next value of `key` after the previously returned value `after`, or the first value if `after`
 * is NULL. Returns NULL if no such value remains.
 */
const char *next_value(const struct launch_spec *program, const char *key, const char *after);

/* Sets the working directory and umask. Call with the user's credentials. Returns false after fail(). */
bool apply_cwd_and_umask(const struct launch_spec *program);

/*
 * Applies ignored signals, priority, limits, credentials and process attributes, in an order that drops no
 * privilege before its last use. Returns false after fail().
 */
bool apply_process_state(const struct launch_spec *program);

/*
 * These two functions and apply_credentials() replace apply_process_state() for a specification from another
 * node, whose text root must not parse. `privileged` holds only the validated credentials, limits and
 * priorities, and `program` holds the rest. Call the first function as root, and the second after
 * apply_credentials(). Both return false after fail().
 */
bool apply_privileged_state(const struct launch_spec *privileged);
bool apply_unprivileged_state(const struct launch_spec *privileged, const struct launch_spec *program);

/*
 * Applies the environment, interval timers and signal mask. Call just before exec, because this state would
 * disturb a process that is still paused, waiting for the launch to be committed.
 */
void apply_deferred_state(const struct launch_spec *program);

/*
 * Credentials. The command gets the same user, groups and Linux capabilities as on its home node, and never
 * more.
 */

/*
 * Installs the seccomp filter if requested, and sets the final user, groups and capabilities. Must be the
 * last step that needs privileges. Returns false after fail().
 */
bool apply_credentials(const struct launch_spec *program);
