/*
 * Applies a launch specification (proto/native/control.proto) to the calling process: the state of a command
 * as commands/krgrun/launch-state.c has captured it on the node where the user started the command. Used by
 * the shim to launch that command on a remote node, and by krg-run-as.
 *
 * A launch calls the functions in the order of this file. Those with a result return false after fail().
 */
#pragma once
#include "base/agent/control.h"

#include <stdbool.h>
#include <stddef.h>

enum { MAX_LAUNCH_DESCRIPTORS = 1024 };

/* As root: sets the priorities, and raises the hard limits that are too low for apply_limits(). */
bool apply_privileged_resources(const ResourceSettings *resources);

/*
 * As root, and before entering a sandbox: sets the login UID (migration/common/login-uid.h). A `mapped_uid`
 * other than 0 takes precedence, because a mapped user's own IDs belong to other accounts on this node.
 */
bool apply_login_uid(const LaunchCredentials *credentials, uint32_t mapped_uid);

/*
 * Leaves the agent's session keyring, installs the seccomp filter if requested, and sets the final user,
 * groups and capabilities. Must be the last step that needs privileges.
 */
bool apply_credentials(const LaunchCredentials *credentials);

/* Decodes a ProgramState. Returns NULL after fail(), also if the program has no arguments. */
const ProgramState *decode_program(const unsigned char *bytes, size_t size);

bool apply_cwd_and_umask(const ProgramState *program);

/* Sets the exact resource limits, which may allow no further descriptors or memory. */
bool apply_limits(const ResourceSettings *resources);

/* Ignores the signals in the mask, and resets all others to their default actions. */
void ignore_signals(uint64_t mask);

/* Sets the ignored signals, the personality and the settings of prctl(2). Returns false after fail(). */
bool apply_attributes(const ProgramState *program);

/*
 * Applies the environment, interval timers and signal mask. Call just before exec, because this state would
 * disturb a process that is still paused, waiting for the launch to be committed.
 */
void apply_deferred_state(const ProgramState *program);
