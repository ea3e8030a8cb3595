/* Gives CRIU access to the cgroup in which a process tree is frozen. See freezer.h. */
#include "migration/criu-worker/freezer.h"

#include "base/system/errors.h"
#include "migration/criu/detached-mounts.h"

#include <errno.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MAX_OPEN_DIRECTORIES = 8 };

static bool (*visit_thread)(pid_t tid); /* the argument of visit_cgroup() */

void open_freezer(const char *cgroup) {
    const int fd = open_detached(cgroup);
    if (fd < 0 || dup2(fd, FREEZER) != FREEZER) die(EXIT_REFUSED, "cannot open %s: %m", cgroup);
    close(fd);
}

static int visit_cgroup(const char *directory, const struct stat *info, int type) {
    char path[PATH_MAX + NAME_MAX];
    (void)info;
    if (type != FTW_D) return 0;
    snprintf(path, sizeof path, "%s/cgroup.threads", directory);
    FILE *list = fopen(path, "re");
    if (list == NULL) return errno != ENOENT;
    bool ok = true;
    for (pid_t tid; ok && fscanf(list, "%d", &tid) == 1;) ok = visit_thread(tid);
    fclose(list);
    return !ok;
}

bool for_each_frozen_thread(const char *cgroup, bool (*visit)(pid_t tid)) {
    visit_thread = visit;
    return ftw(cgroup, visit_cgroup, MAX_OPEN_DIRECTORIES) == 0 || fail("cannot list the frozen threads: %m");
}
