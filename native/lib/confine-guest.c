/*
 * Confines the restore of a tainted process tree with Landlock. A process in a Landlock domain
 * fails every ptrace access check against processes outside the domain. That check also guards
 * /proc/PID/{mem,root,cwd,fd,environ}, process_vm_readv(2) and pidfd_getfd(2).
 */
#include "lib/confine-guest.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <unistd.h>

/* From <linux/landlock.h> and <linux/mount.h>, which may be older than the running kernel. */
enum {
    QUERY_VERSION = 1,
    RULE_PATH_BENEATH = 1,
    ACCESS_REFER = 1 << 13,
    REFER_VERSION = 2, /* Linux 5.19 */
    SCOPE_SIGNAL = 1 << 1,
    SCOPE_VERSION = 6, /* Linux 6.12 */
    CLONE_TREE = 1
};

struct ruleset_attributes {
    uint64_t handled_access_fs, handled_access_net, scoped;
};

struct path_rule {
    uint64_t allowed_access;
    int32_t parent_fd;
} __attribute__((packed));

bool detach_working_directory(void) {
    int mount = (int)syscall(SYS_open_tree, AT_FDCWD, ".", CLONE_TREE | O_CLOEXEC);
    return mount >= 0 && fchdir(mount) == 0 && close(mount) == 0;
}

/*
 * A ruleset must handle at least one kind of access. The file server already decides on file access, so the
 * ruleset handles only renames between directories, and allows those everywhere in the sandbox. Landlock's
 * first version cannot allow such renames.
 */
bool enter_landlock_domain(int sandbox_root) {
    long version = syscall(SYS_landlock_create_ruleset, NULL, 0, QUERY_VERSION);
    if (version >= 0 && version < REFER_VERSION) errno = EOPNOTSUPP;
    if (version < REFER_VERSION) return false;
    struct ruleset_attributes attributes = {.handled_access_fs = ACCESS_REFER,
                                            .scoped = version >= SCOPE_VERSION ? SCOPE_SIGNAL : 0};
    struct path_rule rule = {ACCESS_REFER, sandbox_root};
    int ruleset = (int)syscall(SYS_landlock_create_ruleset, &attributes, sizeof attributes, 0);
    return ruleset >= 0 && syscall(SYS_landlock_add_rule, ruleset, RULE_PATH_BENEATH, &rule, 0) == 0 &&
           syscall(SYS_landlock_restrict_self, ruleset, 0) == 0 && close(ruleset) == 0;
}
