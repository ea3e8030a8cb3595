/* Sends signals on behalf of a user, from a root process that the user may be able to stop. */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

/* Returns whether kill(2) would allow a process with the effective user ID `user` to signal `pid`. */
bool may_user_signal(uid_t user, pid_t pid);

struct user_signal {
    pid_t pid;
    int number;
    bool to_thread;  /* as tgkill(2) for the main thread */
    uid_t sender;    /* for si_uid; not trusted */
    uid_t authority; /* the user who must be allowed to signal the recipient; 0: no check */
};

/*
 * Sends the signal to `pidfd`, which refers to `signal->pid`. The caller must restore its user IDs or exit
 * afterward. Returns false if the signal was not sent.
 */
bool send_user_signal(int pidfd, const struct user_signal *signal);
