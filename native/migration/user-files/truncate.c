/*
 * The `truncate` command of krg-user-files, which truncates a file to its length at a checkpoint, because
 * the restarted process appends the same data again. Also defines drop_to_user(), which other commands share.
 */
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "migration/common/truncate-file.h"
#include "migration/user-files/user-files.h"

#include <grp.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

enum { MAX_GROUPS = 1024 };

void drop_to_user(const User *user) {
    const uid_t uid = user->uid;
    const gid_t gid = user->gid;
    /* For setresuid(2) and setresgid(2), -1 means "unchanged". */
    if (uid == (uid_t)-1 || gid == (gid_t)-1 || user->n_groups > MAX_GROUPS)
        die(EXIT_USAGE, "invalid user credentials %u:%u with %zu groups", uid, gid, user->n_groups);
    int death_signal = 0;
    pid_t parent = getppid();
    prctl(PR_GET_PDEATHSIG, &death_signal);
    join_new_keyring();
    if (setgroups(user->n_groups, user->groups) != 0 || setresgid(gid, gid, gid) != 0 ||
        setresuid(uid, uid, uid) != 0)
        die(EXIT_REFUSED, "cannot switch to user %u: %m", uid);
    /*
     * A credential change clears the parent-death signal that fork_and_wait() set, so set the signal again.
     */
    if (death_signal != 0 && prctl(PR_SET_PDEATHSIG, death_signal) == 0 && getppid() != parent)
        exit(EXIT_REFUSED);
    confine_command(USER_FILES);
}

void truncate_file(const TruncateRequest *request) {
    const off_t size = request->size_bytes > INT64_MAX ? INT64_MAX : (off_t)request->size_bytes;
    drop_to_user(request->user);
    const char *reason = truncate_if_unchanged(request->path, request->inode, size, 0, false);
    if (reason != NULL) die(EXIT_REFUSED, "%s may contain duplicate output: %s", request->path, reason);
}
