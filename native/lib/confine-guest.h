/*
 * Confines the restore of a tainted process tree: a tree that has run on an untrusted node, and whose images
 * that node may have forged. The restrictions apply to CRIU, and all restored processes inherit them. They
 * complete the tree's sandbox (homefs/remote/sandbox.h), which shares the PID namespace and the user ID with
 * the user's other guests. Both functions require root.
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
 * Denies this process and its descendants access to all other processes and to the kernel's keyrings.
 * `sandbox_holder` is as in lib/sandbox.h. Returns NULL, or a description of the failed step with errno.
 */
const char *confine_guest(const char *sandbox_holder);
