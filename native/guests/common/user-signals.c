/* Sends signals on behalf of a user. See user-signals.h. */
#include "guests/common/user-signals.h"

#include "base/process/proc.h"
#include "base/system/linux-calls.h"

#include <stdio.h>
#include <string.h>

bool may_user_signal(uid_t user, pid_t pid) {
    char text[4096];
    uid_t real, saved;
    if (user == 0) return true;
    if (read_proc(pid, "status", text, sizeof text) <= 0) return false;
    const char *users = strstr(text, "\nUid:");
    return users != NULL && sscanf(users, "\nUid: %u %*u %u", &real, &saved) == 2 &&
           (user == real || user == saved);
}

/*
 * The kernel reports the real user ID in si_uid. With that ID, the sender can stop the caller between any
 * check and the signal, while the recipient executes a setuid program. If the sender is the authority, the
 * caller therefore gives up root's effective ID, and the kernel checks. Otherwise the authority cannot stop
 * the caller.
 */
bool send_user_signal(int pidfd, const struct user_signal *signal) {
    const bool kernel_checks = signal->sender == signal->authority;
    return syscall(SYS_setresuid, signal->sender, kernel_checks ? signal->sender : 0, 0) == 0 &&
           (kernel_checks || may_user_signal(signal->authority, signal->pid)) &&
           signal_pidfd(pidfd, signal->number, signal->to_thread);
}
