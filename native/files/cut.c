/* Gives files the length back that they had: what was appended since will be appended again. */
#include "files/files.h"
#include "lib/cut-file.h"
#include "lib/errors.h"

#include <grp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

enum { MOST_GROUPS = 1024 };

void become(char *text) {
    char *at = text;
    gid_t groups[MOST_GROUPS];
    size_t count = 0;
    uid_t uid = (uid_t)strtoul(at, &at, 10);
    gid_t gid = *at == ':' ? (gid_t)strtoul(at + 1, &at, 10) : (gid_t)-1;
    while ((*at == ':' || *at == ',') && at[1] != '\0' && count < MOST_GROUPS)
        groups[count++] = (gid_t)strtoul(at + 1, &at, 10);
    if (gid == (gid_t)-1 || (*at != '\0' && at[1] != '\0')) die(EXIT_USAGE, "%s is no user", text);
    int ending = 0;
    pid_t parent = getppid();
    prctl(PR_GET_PDEATHSIG, &ending);
    if (setgroups(count, groups) != 0 || setresgid(gid, gid, gid) != 0 || setresuid(uid, uid, uid) != 0)
        die(EXIT_REFUSED, "cannot become user %u: %m", uid);
    /* Which the kernel forgets with other rights (answer_apart). */
    if (ending != 0 && prctl(PR_SET_PDEATHSIG, ending) == 0 && getppid() != parent) exit(EXIT_REFUSED);
}

void cut_files(char *user, char *const *files) {
    const char *left = NULL, *why = NULL;
    become(user);
    for (; *files != NULL; files++) {
        char *at;
        uint64_t inode = strtoull(*files, &at, 10);
        off_t size = *at == ':' ? (off_t)strtoll(at + 1, &at, 10) : -1;
        if (*at != ':' || size < 0) die(EXIT_USAGE, "%s is not INODE:SIZE:FILE", *files);
        const char *reason = cut_back(at + 1, inode, size, 0);
        if (reason == NULL) continue;
        left = at + 1;
        why = reason;
    }
    if (left != NULL) die(EXIT_REFUSED, "%s has some of its lines twice: %s", left, why);
}
