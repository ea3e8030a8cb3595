/* Reads the cgroups of guests. See guest-cgroup.h. */
#include "sandbox/common/guest-cgroup.h"

#include "base/files/text-files.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

/* Copies the path of a guest's cgroup into `cgroup`. Returns false if the thread is not a guest's. */
static bool read_guest_cgroup(uint32_t thread, char cgroup[PATH_MAX]) {
    char path[40], text[8192] = "\n";
    snprintf(path, sizeof path, "/proc/%u/cgroup", thread);
    const char *line = read_text(path, text + 1, sizeof text - 1) > 0 ? strstr(text, "\n0::") : NULL;
    if (line == NULL) return false;
    line += strlen("\n0::");
    snprintf(cgroup, PATH_MAX, "%.*s", (int)strcspn(line, "\n"), line);
    return strstr(cgroup, GUEST_CGROUP_PREFIX) != NULL;
}

bool is_guest_thread(uint32_t thread) {
    char cgroup[PATH_MAX];
    return read_guest_cgroup(thread, cgroup);
}

bool is_being_frozen(uint32_t thread) {
    static const char *const MOUNTS[] = {"/sys/fs/cgroup", "/sys/fs/cgroup/unified"};
    char cgroup[PATH_MAX], path[PATH_MAX + 64], state[4];
    if (!read_guest_cgroup(thread, cgroup)) return false;
    for (; strstr(cgroup, GUEST_CGROUP_PREFIX) != NULL; *strrchr(cgroup, '/') = '\0')
        for (size_t i = 0; i < sizeof MOUNTS / sizeof *MOUNTS; i++) {
            snprintf(path, sizeof path, "%s%s/cgroup.freeze", MOUNTS[i], cgroup);
            if (read_text(path, state, sizeof state) > 0 && state[0] == '1') return true;
        }
    return false;
}
