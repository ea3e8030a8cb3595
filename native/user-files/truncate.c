/*
 * The `truncate` command of krg-user-files, which truncates files to their length at a checkpoint, because
 * the restarted process appends the same data again. Also defines drop_to_user(), which other commands share.
 */
#include "lib/errors.h"
#include "lib/linux-calls.h"
#include "lib/truncate-file.h"
#include "user-files/user-files.h"

#include <grp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

enum { MAX_GROUPS = 1024 };

void drop_to_user(char *text) {
    char *at = text;
    gid_t groups[MAX_GROUPS];
    size_t count = 0;
    uid_t uid = (uid_t)strtoul(at, &at, 10);
    gid_t gid = *at == ':' ? (gid_t)strtoul(at + 1, &at, 10) : (gid_t)-1;
    while ((*at == ':' || *at == ',') && at[1] != '\0' && count < MAX_GROUPS)
        groups[count++] = (gid_t)strtoul(at + 1, &at, 10);
    if (gid == (gid_t)-1 || (*at != '\0' && at[1] != '\0'))
        die(EXIT_USAGE, "invalid user credentials %s", text);
    int death_signal = 0;
    pid_t parent = getppid();
    prctl(PR_GET_PDEATHSIG, &death_signal);
    join_new_keyring();
    if (setgroups(count, groups) != 0 || setresgid(gid, gid, gid) != 0 || setresuid(uid, uid, uid) != 0)
        die(EXIT_REFUSED, "cannot switch to user %u: %m", uid);
    /*
     * A credential change clears the parent-death signal that fork_and_wait() set, so set the signal again.
     */
    if (death_signal != 0 && prctl(PR_SET_PDEATHSIG, death_signal) == 0 && getppid() != parent)
        exit(EXIT_REFUSED);
    confine_command(USER_FILES);
}

void truncate_files(char *user, char *const *files) {
    const char *failed_path = NULL, *failed_reason = NULL;
    drop_to_user(user);
    for (; *files != NULL; files++) {
        char *at;
        uint64_t inode = strtoull(*files, &at, 10);
        off_t size = *at == ':' ? (off_t)strtoll(at + 1, &at, 10) : -1;
        if (*at != ':' || size < 0) die(EXIT_USAGE, "%s: expected INODE:SIZE:FILE", *files);
        const char *reason = truncate_if_unchanged(at + 1, inode, size, 0, false);
        if (reason == NULL) continue;
        failed_path = at + 1;
        failed_reason = reason;
    }
    if (failed_path != NULL)
        die(EXIT_REFUSED, "%s may contain duplicate output: %s", failed_path, failed_reason);
}
