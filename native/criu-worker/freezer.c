/* Gives CRIU access to the cgroup in which a process tree is frozen. See freezer.h. */
#include "criu-worker/freezer.h"

#include "lib/detached-mounts.h"
#include "lib/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MAX_OPEN_DIRECTORIES = 8, FD_PATH_BYTES = 32 };

/* Each of these files is a symbolic link in the substitute, and leads to an O_PATH descriptor of CRIU's. */
static const char *const LINKED_FILES[] = {"cgroup.freeze", "cgroup.events"};
enum { LINK_COUNT = sizeof LINKED_FILES / sizeof *LINKED_FILES, FIRST_LINKED_FD = FREEZER - LINK_COUNT };

static int substitute = -1;
static FILE *thread_list;               /* the substitute's cgroup.threads */
static bool (*visit_thread)(pid_t tid); /* the argument of visit_cgroup() */

static const char *descriptor_path(char path[FD_PATH_BYTES], int fd) {
    snprintf(path, FD_PATH_BYTES, "/proc/self/fd/%d", fd);
    return path;
}

void open_freezer(const char *cgroup) {
    const int fd = open_detached(cgroup);
    if (fd < 0 || dup2(fd, FREEZER) != FREEZER) die(EXIT_REFUSED, "cannot open %s: %m", cgroup);
    close(fd);
}

void create_freezer_substitute(void) {
    char path[FD_PATH_BYTES];
    substitute = create_detached_tmpfs(0, 0, 0);
    const int list = openat(substitute, "cgroup.threads", O_WRONLY | O_CREAT | O_CLOEXEC, 0);
    bool ok = list >= 0 && (thread_list = fdopen(list, "w")) != NULL && fchmod(list, 0444) == 0 &&
              fchmodat(substitute, ".", 0555, 0) == 0;
    for (int i = 0; ok && i < LINK_COUNT; i++)
        ok = symlinkat(descriptor_path(path, FIRST_LINKED_FD + i), substitute, LINKED_FILES[i]) == 0;
    if (!ok) die(EXIT_REFUSED, "cannot create the substitute for the freezer cgroup: %m");
}

void inherit_freezer(void) {
    fcntl(FREEZER, F_SETFD, 0);
    if (substitute < 0) return;
    for (int i = 0; i < LINK_COUNT; i++)
        if (dup2(openat(FREEZER, LINKED_FILES[i], O_PATH | O_CLOEXEC), FIRST_LINKED_FD + i) < 0)
            die(EXIT_REFUSED, "cannot open the freezer's %s", LINKED_FILES[i]);
    if (dup2(substitute, FREEZER) < 0) die(EXIT_REFUSED, "cannot replace the freezer cgroup: %m");
}

static bool list_thread(pid_t tid) {
    return fprintf(thread_list, "%d\n", tid) > 0;
}

bool fill_freezer_substitute(void) {
    char path[FD_PATH_BYTES];
    if (substitute < 0) return true;
    return for_each_frozen_thread(descriptor_path(path, FREEZER), list_thread) &&
           (fflush(thread_list) == 0 || fail("cannot store the list of frozen threads: %m"));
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
