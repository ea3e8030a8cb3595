/* Whose rights a process of a room has. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

enum { MAX_USER_GROUPS = 1024 };

/* Who answers the kernel. Not `nobody`, as whom others run: they could kill it, and everybody's files with
 * it. Distributions give this number to none. */
enum { UNPRIVILEGED_UID = 65533 };

struct user {
    uid_t uid;
    gid_t gid;
    gid_t groups[MAX_USER_GROUPS];
    size_t group_count;
};

/* Reads "UID:GID" or "UID:GID:GROUP,GROUP...". */
bool parse_user(const char *text, struct user *user);

/* For good: these users and groups and no others, and of the capabilities only `kept` (a set of bits). Nobody
 * can look into the process. False with errno. */
bool switch_credentials(const struct user *user, uint64_t capabilities);

/* No more capabilities than these. */
bool keep_capabilities(uint64_t capabilities);

/* Refuses to execute anything and to look into other processes; with `reaches` it can still connect. */
bool restrict_syscalls(bool allow_connect);
