/* Becomes the user of a program, with the few capabilities that CRIU needs to restore it. None of them opens
 * what the user may not open. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

enum { MAX_GROUPS = 1024 };

struct user_credentials {
    uid_t uid;
    gid_t gid;
    uint64_t bounding; /* capabilities that it can come to by executing files */
    gid_t groups[MAX_GROUPS];
    size_t group_count;
};

/* Reads "UID:GID:BOUNDING:GROUP,GROUP..." of anybody but root. Returns false if `text` is anything else. */
bool parse_user_credentials(const char *text, struct user_credentials *credentials);

/* Becomes him, with nothing beyond his rights. Returns false with errno. */
bool switch_to_user(const struct user_credentials *credentials);

/* For good, and for what is executed next too. `enters_room`: with what it takes to enter one, until it has
 * (preload/enter-room.c). Returns false with errno. */
bool switch_to_criu_user(const struct user_credentials *credentials, bool enters_sandbox);

/* Gives a thread that was restored, and has not run, what only root can give: "TID:NICE:POLICY:PRIORITY:OOM",
 * with the numbers of sched(7) and an oom_score_adj, which counts if it is below 0. What this root cannot
 * give either is not given. */
void apply_sched_attributes(const char *text);

/* A CRIU with a user's rights, as a PLAN says it (docs/native-protocol.md). */
struct criu_context {
    const char *user;       /* NULL: it is root's */
    const char *images_dir; /* the directory of the images, where the user cannot come */
    const char
        *clock_offsets;  /* of the program, as far as they are from those of the kernel; NULL: it has them */
    bool seccomp_filter; /* it has krgrun's (lib/call-filter.h), which a user's CRIU cannot give */
    const char *sandbox_pid; /* PID of a process in the room where the program lives; NULL: in none */
};

/* Takes the rights and all that goes with them, in the process that will be CRIU. Returns NULL, or what could
 * not be done, with errno. */
const char *enter_criu_context(const struct criu_context *criu);
