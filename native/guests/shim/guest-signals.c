/*
 * Delivers signals that were relayed from the home node to the guest (a migrated process tree), preserving
 * the sender's PID and user. This code runs in the shim, the guest's parent on the remote node.
 *
 * The kernel lets a process forge the sender only for signals in the style of sigqueue(3). Other signals are
 * therefore sent, where possible, from a short-lived child that has the sender's PID and real user ID.
 */
#include "guests/shim/guest-signals.h"

#include "base/system/linux-calls.h"
#include "guests/common/user-signals.h"
#include "guests/shim/guest-proc.h"
#include "guests/shim/monitor-calls.h"
#include "guests/shim/stand-in.h"

#include <errno.h>
#include <signal.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

/*
 * Sends the signal from a process with the sender's PID. Returns false if that PID is unavailable: the sender
 * was outside the PID namespace (PID 0), the PID is out of range, or the PID is in use on this node.
 */
static bool send_as_sender(pid_t sender_pid, int pidfd, const struct user_signal *signal) {
    int status;
    if (sender_pid <= 1) return false;
    if (signal_from_stand_in(sender_pid, pidfd, signal)) return true;
    /* The child has no exit signal, so that the shim gets no SIGCHLD as it does when the guest exits. */
    struct clone_args args = {.set_tid = (uint64_t)(uintptr_t)&sender_pid, .set_tid_size = 1};
    pid_t child = clone3(&args);
    if (child < 0) return false;
    while (child == 0) syscall(SYS_exit_group, send_user_signal(pidfd, signal) ? 0 : 1);
    /* The child takes the sender's user ID, so that user can stop the child, and must not block the shim. */
    for (;;) {
        if (wait4(child, &status, __WALL | WUNTRACED, NULL) < 0) {
            if (errno != EINTR) return false;
        } else if (WIFSTOPPED(status)) {
            kill(child, SIGKILL);
        } else {
            break;
        }
    }
    return WIFEXITED(status) && WEXITSTATUS(status) == 0;
}

static bool send_queued(int pidfd, const struct delivered_signal *delivered) {
    siginfo_t info;
    memset(&info, 0, sizeof info);
    info.si_signo = (int)delivered->number;
    info.si_code = delivered->code;
    info.si_pid = (pid_t)delivered->sender;
    info.si_uid = delivered->user;
    info.si_value.sival_ptr = (void *)delivered->value;
    return syscall(SYS_pidfd_send_signal, pidfd, delivered->number, &info, 0) == 0;
}

/* The kernel sends the signals of terminal keys (such as Ctrl-C) with SI_KERNEL. */
static bool is_keyboard_signal(const struct delivered_signal *delivered) {
    return delivered->code == SI_KERNEL &&
           (delivered->number == SIGINT || delivered->number == SIGQUIT || delivered->number == SIGTSTP);
}

static bool has_terminal(const struct plan *plan) {
    for (int i = 0; i < plan->channel_count; i++)
        if (plan->channels[i].kind == KIND_TTY) return true;
    return false;
}

/*
 * Returns the user who must be allowed to signal the recipient, or 0 if the signal needs no permission.
 *
 * The guest's user controls the deputies, and can forge any sender. A guest that has become another user
 * through a setuid program therefore gets only the signals that the user could cause locally: SIGCONT, and
 * those of a terminal's keys and hangup.
 */
static uid_t authority_for(const struct plan *plan, const struct delivered_signal *delivered) {
    bool is_hangup = delivered->code == SI_KERNEL && delivered->number == SIGHUP;
    if (plan->criu.is_root || delivered->number == SIGCONT) return 0;
    if ((is_keyboard_signal(delivered) || is_hangup) && has_terminal(plan)) return 0;
    if (plan->mapped_uid != 0) return plan->mapped_uid;
    return plan->is_launch ? plan->privileged->credentials->uids->real : plan->criu.user->uid;
}

static void deliver_to_pidfd(int pidfd, const struct user_signal *signal,
                             const struct delivered_signal *delivered) {
    const bool plain = delivered->code == SI_USER || delivered->code == SI_TKILL;
    if (!may_user_signal(signal->authority, signal->pid)) return;
    const bool is_sent = plain ? send_as_sender((pid_t)delivered->sender, pidfd, signal)
                               : delivered->code < 0 && send_queued(pidfd, delivered);
    /* The user decides how long a failed attempt takes, so the permission is checked again. */
    if (!is_sent && may_user_signal(signal->authority, signal->pid))
        signal_pidfd(pidfd, signal->number, false);
}

/*
 * Translates the sender's UID at home into a UID of this node. A mapped user can forge any sender, and must
 * not make a helper assume the UID of a local account, so every sender but root counts as that user.
 */
static struct delivered_signal with_local_sender(const struct plan *plan, struct delivered_signal delivered) {
    if (plan->mapped_uid != 0 && delivered.user != 0) delivered.user = plan->mapped_uid;
    return delivered;
}

bool deliver_signal(const struct plan *plan, uint32_t pid, const struct delivered_signal *from_home) {
    const struct delivered_signal local = with_local_sender(plan, *from_home), *delivered = &local;
    const struct user_signal signal = {.pid = (pid_t)pid,
                                       .number = (int)delivered->number,
                                       .to_thread = delivered->code == SI_TKILL,
                                       .sender = delivered->user,
                                       .authority = authority_for(plan, delivered)};
    /* The pidfd comes first, so that the checks cannot describe an earlier holder of the PID. */
    const int pidfd = pidfd_open(signal.pid);
    const bool is_guest = is_guest_process(plan, pid);
    if (pidfd < 0) return is_guest;
    if (is_guest) deliver_to_pidfd(pidfd, &signal, delivered);
    close(pidfd);
    return is_guest;
}

/*
 * Selects the recipients of a signal that was sent to a whole process group at home. Processes with a deputy
 * (a relay at home under the same PID) get the signal through that deputy, so the recipients are the group's
 * processes that were forked remotely.
 */

struct group_delivery {
    const struct guest *guest;
    const struct plan *plan;
    const struct group_recipients *recipients;
    const struct delivered_signal *delivered;
};

static bool has_deputy(const struct group_delivery *delivery, pid_t process) {
    for (int i = 0; i < delivery->guest->count; i++)
        if (delivery->guest->processes[i].pid == (uint32_t)process)
            return delivery->recipients->has_deputy[i] != 0;
    return false;
}

static bool signal_if_recipient(void *context, const struct thread *thread) {
    const struct group_delivery *delivery = context;
    const struct group_recipients *recipients = delivery->recipients;
    bool is_recipient =
        thread->id == thread->process && getpgid(thread->process) == recipients->group &&
        !has_deputy(delivery, thread->process) &&
        (recipients->from_terminal != 0 || may_user_signal(recipients->user, thread->process));
    if (is_recipient) deliver_signal(delivery->plan, (uint32_t)thread->process, delivery->delivered);
    return false;
}

void deliver_to_group(const struct guest *guest, const struct plan *plan,
                      const struct group_recipients *recipients, const struct delivered_signal *delivered) {
    struct group_delivery delivery = {
        .guest = guest, .plan = plan, .recipients = recipients, .delivered = delivered};
    if (recipients->group > 0) visit_threads(plan, signal_if_recipient, &delivery);
}

static pid_t foreground_group(const struct pty *pty) {
    return pty->channel == NULL || pty->channel->io.fd < 0 ? -1 : tcgetpgrp(pty->channel->io.fd);
}

pid_t target_group(const struct pty *pty, pid_t group, const struct delivered_signal *delivered) {
    pid_t foreground_pgid = is_keyboard_signal(delivered) ? foreground_group(pty) : -1;
    /* The shim's own group holds the terminal while the program is in the background at home. */
    return foreground_pgid > 0 && foreground_pgid != getpgrp() ? foreground_pgid : group;
}

void signal_group(const struct guest *guest, const struct pty *pty, const struct guest_process *process,
                  const struct delivered_signal *delivered) {
    bool is_root = process == &guest->processes[0];
    struct group_recipients recipients = {
        .group = is_root ? target_group(pty, process->group, delivered) : process->group,
        .user = process->user,
        .from_terminal = is_keyboard_signal(delivered) && foreground_group(pty) > 0,
    };
    for (int i = 0; i < guest->count; i++) recipients.has_deputy[i] = guest->processes[i].has_deputy;
    monitor_signal_group(&recipients, delivered);
}
