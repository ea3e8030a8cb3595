/*
 * Privilege dropping for programs that start as root: changes of user and of capability sets. See also
 * base/privileges/syscall-filter.h.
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
 * Also leaves the agent's session keyring, and makes the process non-dumpable, so that the user cannot
 * inspect or trace the process. Returns false with errno.
 */
bool switch_credentials(const struct user *user, uint64_t capabilities);

/*
 * Drops all capabilities outside the bit mask, and makes the process non-dumpable. Otherwise a confined
 * service with UID 0 and the same capabilities could leave its mount namespace through /proc/PID/root.
 * Returns false with errno.
 */
bool keep_capabilities(uint64_t capabilities);

/*
 * Call as root before creating a user namespace, and call seteuid(0) afterward. Changes the effective UID to
 * an unassigned one, and keeps the capabilities. The creator's effective UID owns the namespace, and every
 * process with that UID has all capabilities there. If root were the owner, a confined service with UID 0
 * could enter the namespace and override the permissions of all mapped IDs. Returns false with errno.
 */
bool become_namespace_owner(void);
