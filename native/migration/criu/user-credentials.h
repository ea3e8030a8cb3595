/*
 * Switches a root process to the user of a migrating program, keeping only the few Linux capabilities that
 * CRIU needs to dump or restore that program. Apart from the capabilities that CRIU drops right after
 * entering a sandbox, none gives access to files that the user may not open.
 */
#pragma once
#include "base/agent/control.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

enum { MAX_GROUPS = 1024 };

struct user_credentials {
    uid_t uid;
    gid_t gid;
    uint64_t bounding; /* capability bounding set */
    bool no_new_privs;
    gid_t groups[MAX_GROUPS];
    size_t group_count;
};

/* Switches to the user, without any capabilities or the session keyring. Returns false with errno. */
bool switch_to_user(const struct user_credentials *credentials);

/*
 * Switches to the user permanently, keeping CRIU's capabilities as ambient capabilities that survive execve.
 * `enters_sandbox` adds the capabilities for entering a sandbox (the namespaces with the home node's files),
 * which migration/preload/enter-sandbox.c drops after entering. Returns false with errno.
 */
bool switch_to_criu_user(const struct user_credentials *credentials, bool enters_sandbox);

/*
 * Sets the scheduling attributes that need root on a restored thread that has not run yet. Settings that even
 * root cannot apply, for example in a container, are skipped.
 *
 * Does nothing unless `is_restored` accepts the thread, and the same thread still has the ID afterwards. A
 * user's CRIU can make that check slow, and pass the ID to another user's thread meanwhile.
 */
void apply_sched_attributes(const PrivilegedScheduling *thread, bool (*is_restored)(pid_t, const void *),
                            const void *context);

/*
 * The user and environment in which CRIU runs, as given for example by a PLAN frame
 * (docs/reference/native-protocol.md).
 */
struct criu_context {
    /* A context with neither `is_root` nor `user` is invalid; it does not mean root. */
    bool is_root;
    const struct user_credentials *user; /* NULL for root */
    const CriuUser *restore;             /* the settings of a user's restore; NULL for root and for a dump */
    const char *images_dir;              /* the images directory, which the user cannot reach by path */
    const char *clocks_of;               /* for a dump: the PID for join_time_namespace(), or NULL */
    const char *sandbox_holder; /* identifies the program's sandbox (sandbox/common/sandbox.h), or NULL */
};

/*
 * Joins the time namespace of the process to be dumped, if `clocks_of` is set. enter_criu_context() includes
 * this step. CRIU treats a process in a different time namespace as a container, which an unprivileged CRIU
 * cannot restore. From inside the same namespace, CRIU sees no difference. Errors (the process has exited, or
 * the kernel has no time namespaces) are ignored, because CRIU reports any real problem.
 */
void join_time_namespace(const struct criu_context *criu);

/*
 * Fills in the owner, the settings and the images directory of a restore. `plan` must outlive `criu`, and a
 * process can have only one such context. Returns false after fail().
 */
bool read_criu_context(struct criu_context *criu, const CriuPlan *plan);

/*
 * The first step of a user's restore, in the process that will execute CRIU. Creates the program's time
 * namespace, and starts the guard (migration/criu/criu-guard.h). Call before joining a cgroup that the user
 * controls or that belongs to the program. Does nothing for root. The result is as for enter_criu_context().
 */
const char *guard_user_restore(const struct criu_context *criu, int timeout_ms);

/*
 * Creates the log of a user's restore: a pipe, so that the user cannot fill a file system. `ends[1]` must
 * become CRIU's standard error, to which restore.log is a link. `ends[0]` does not block. Returns false with
 * errno.
 */
bool open_criu_log(const struct criu_context *criu, int ends[2]);

/*
 * Applies `criu` to the calling process, which is about to execute CRIU. Returns NULL on success, or a
 * description of the failed step, with errno set if a system call failed.
 */
const char *enter_criu_context(const struct criu_context *criu);
