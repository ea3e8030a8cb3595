/*
 * Confines the restore of a tainted process tree: a tree that has run on an untrusted node, and whose images
 * that node may have forged. The restrictions apply to CRIU, and all restored processes inherit them. They
 * complete the tree's sandbox (homefs/remote/sandbox.h), which shares the PID namespace and the user ID with
 * the user's other guests. Both functions require root. See also install_confinement_filter()
 * (lib/seccomp-filter.h), and lib/dump-launcher.h for dumps.
 */
#pragma once
#include <stdbool.h>

/*
 * Replaces the working directory with a detached bind mount of that directory, in which ".." leads nowhere.
 * CRIU keeps its image directory open inside the sandbox, and a forged image could otherwise reach this
 * node's files through a path such as /proc/self/cwd/../.. Returns false with errno.
 */
bool detach_working_directory(void);

/*
 * Denies this process and its future descendants access to all other processes. `sandbox_root` is the
 * sandbox's root directory. Returns false with errno.
 */
bool enter_landlock_domain(int sandbox_root);
