/*
 * Privilege dropping for programs that start as root: changes of user and of capability sets. See also
 * base/privileges/syscall-filter.h.
 */
#include "base/privileges/privileges.h"

#include "base/system/errors.h"
#include "base/system/linux-calls.h"

#include <errno.h>
#include <grp.h>
#include <linux/capability.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

bool read_user(const User *message, struct user *user) {
    /* To setresuid(2), -1 means "unchanged", which would be root. */
    if (message->uid == (uid_t)-1 || message->gid == (gid_t)-1) return fail("invalid user or group ID -1");
    if (message->n_groups > MAX_USER_GROUPS) return fail("too many groups (limit %d)", MAX_USER_GROUPS);
    *user = (struct user){.uid = message->uid, .gid = message->gid, .group_count = message->n_groups};
    for (size_t i = 0; i < message->n_groups; i++) user->groups[i] = message->groups[i];
    return true;
}

bool keep_capabilities(uint64_t capabilities) {
    struct __user_cap_header_struct head = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[2];
    if (prctl(PR_SET_DUMPABLE, 0) != 0 || syscall(SYS_capget, &head, sets) != 0) return false;
    for (int half = 0; half < 2; half++) {
        uint32_t bits = sets[half].permitted & (uint32_t)(capabilities >> (32 * half));
        sets[half] = (struct __user_cap_data_struct){.effective = bits, .permitted = bits};
    }
    return syscall(SYS_capset, &head, sets) == 0;
}

bool switch_credentials(const struct user *user, uint64_t capabilities) {
    join_new_keyring();
    return setgroups(user->group_count, user->groups) == 0 &&
           setresgid(user->gid, user->gid, user->gid) == 0 && prctl(PR_SET_KEEPCAPS, 1) == 0 &&
           setresuid(user->uid, user->uid, user->uid) == 0 && keep_capabilities(capabilities);
}

bool become_namespace_owner(void) {
    /* Follows the IDs of mapped users (agent/platform/linux/mapped-users.ts), far above those of accounts. */
    static const uid_t OWNER_UID = 0x78010000;
    static const uid_t CONTAINER_OWNER_UID = 65526; /* for a container that has only 16-bit IDs */
    return (seteuid(OWNER_UID) == 0 || (errno == EINVAL && seteuid(CONTAINER_OWNER_UID) == 0)) &&
           keep_capabilities(UINT64_MAX);
}
