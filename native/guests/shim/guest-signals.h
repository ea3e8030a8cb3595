/*
 * Delivers relayed signals to the guest (a migrated process tree), preserving the original sender. Each
 * signal was received on the home node by a deputy, the relay that replaces a migrated process there.
 */
#pragma once
#include "guests/shim/guest.h"
#include "guests/shim/plan.h"
#include "guests/shim/terminal.h"

#include <stdbool.h>
#include <stdint.h>

enum { MAX_SIGNAL_NUMBER = 64 };

/* A signal as signalfd(2) reported it on the home node. `user` is the sender's real user ID. */
struct delivered_signal {
    uint32_t number;
    int32_t code;
    uint32_t sender, user;
    uint64_t value;
};

/*
 * Sends the signal to process `pid` in this PID namespace. If the original sender cannot be reproduced, the
 * signal comes from the shim through a plain kill(2). Drops a signal that the plan's user could not cause
 * locally. Returns false if `pid` is not a process of the guest. Call in the monitor (monitor.h).
 */
bool deliver_signal(const struct plan *plan, uint32_t pid, const struct delivered_signal *delivered);

/* Selects processes of the guest. The relay sends this structure to the monitor, so every value is valid. */
struct group_recipients {
    pid_t group;
    uid_t user;                                 /* only processes that this user may signal */
    uint8_t from_terminal;                      /* signals from terminal keys reach processes of all users */
    uint8_t has_deputy[MAX_TREE_PROCESSES + 1]; /* the excluded processes, in the order of struct guest */
};

/* Calls deliver_signal() for each selected process in the guest's cgroups. Call in the monitor. */
void deliver_to_group(const struct guest *guest, const struct plan *plan,
                      const struct group_recipients *recipients, const struct delivered_signal *delivered);

/*
 * Returns the process group that should receive a signal addressed to `group`, the group of the guest's root
 * process. A signal from a terminal key (SIGINT, SIGQUIT or SIGTSTP from the kernel) goes to the group that
 * the guest has put in the foreground.
 */
pid_t target_group(const struct pty *pty, pid_t group, const struct delivered_signal *delivered);

/*
 * Delivers a process-group signal to the processes that have no deputy because they were forked remotely. The
 * group is the one to which `process` belonged when it started running on this node; for the root,
 * target_group() decides. Except for signals from terminal keys, recipients are limited to those that the
 * user of `process` may signal, because that user controls the deputy and could forge the request.
 */
void signal_group(const struct guest *guest, const struct pty *pty, const struct guest_process *process,
                  const struct delivered_signal *delivered);
