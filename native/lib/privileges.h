/*
 * Privilege dropping for krg-homefs and krg-netproxy, which start as root: changes of user, capability sets,
 * and a seccomp filter.
 */
#pragma once
#include "control.pb-c.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

enum { MAX_USER_GROUPS = 1024 };

/*
 * The user that krg-homefs and krg-netproxy run as on the remote node. Not `nobody`: other services run as
 * `nobody` and could kill the FUSE server, cutting every user's migrated processes off from their files.
 * Distributions leave this UID unassigned.
 */
enum { UNPRIVILEGED_UID = 65533 };

struct user {
    uid_t uid;
    gid_t gid;
    gid_t groups[MAX_USER_GROUPS];
    size_t group_count;
};

/* Copies the credentials from the agent. Returns false after fail() if the kernel would not accept them. */
bool read_user(const User *message, struct user *user);

/*
 * Permanently switches to exactly this user and these groups, keeping only the capabilities in the bit mask.
 * Also makes the process non-dumpable, so that the user cannot inspect or trace the process. Returns false
 * with errno.
 */
bool switch_credentials(const struct user *user, uint64_t capabilities);

/* Drops all capabilities outside the bit mask. Returns false with errno. */
bool keep_capabilities(uint64_t capabilities);

/*
 * Installs a seccomp filter that denies exec, the inspection of other processes, and a few other risky system
 * calls. socket(2) and connect(2) are denied too, unless `allow_connect` is set. Returns false with errno.
 */
bool restrict_syscalls(bool allow_connect);
