/* Gives a process a signal that was sent to its deputy, with the origin it had there. */
#pragma once
#include "shim/guest.h"
#include "shim/plan.h"
#include "shim/terminal.h"

#include <stdbool.h>
#include <stdint.h>

/* As signalfd(2) told it at home; `user` is the real user of the sender. */
struct delivered_signal {
    uint32_t number;
    int32_t code;
    uint32_t sender, user;
    uint64_t value;
};

/* Sends it to process `pid` of this namespace. One whose origin cannot be had comes from this process, as
 * by kill(2). */
void deliver_signal(uint32_t pid, const struct delivered_signal *delivered);

/* Signals for a whole process group at home: they reach those of it who were born here, for whom there is no
 * deputy. */

/* The group that a signal for the root's is meant for: a key (SIGINT, SIGQUIT, SIGTSTP from the kernel) is
 * for the one that the body has put into the foreground. */
pid_t target_group(const struct pty *pty, pid_t group, const struct delivered_signal *delivered);

/* Gives it to those without a deputy in the group that the member was in when it came here, as far as the
 * member's user may signal them: a deputy says what its user wants. */
void signal_group(const struct guest *guest, const struct plan *plan, const struct pty *pty,
                  const struct guest_process *process, const struct delivered_signal *delivered);
