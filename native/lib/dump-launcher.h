/*
 * krg-dump-launch, the launcher that starts the dumps of a tainted tree (lib/confine-guest.h). A tree can
 * take over the CRIU that dumps it, so that CRIU needs a Landlock domain that contains no other guest. The
 * domain must enclose the tree's own domain, and a domain can only be inherited. The restore therefore leaves
 * this process of root's behind in such a domain.
 *
 * krg-criu-worker has the launcher execute a copy of the worker, and only waits for that copy. The launcher
 * listens in the sandbox's network namespace, where no other user can take or flood the address.
 */
#pragma once
#include "lib/sandbox.h"

#include <stdbool.h>
#include <sys/types.h>

/*
 * Puts the caller, which is about to restore the tree, into the enclosing domain, and starts the launcher.
 * The launcher stays in the caller's cgroup and IPC namespace, and exits with `shim`. The caller then enters
 * the tree's own domain. Returns NULL, or a description of the failed step with errno.
 */
const char *enter_domain_with_launcher(const char *address, const char *sandbox_holder, pid_t shim);

/*
 * Has the launcher run this program again, with the same arguments, environment, umask and standard streams.
 * Returns the copy's exit status, or -1 with errno if the launcher is unreachable.
 */
int run_copy_in_domain(const char *address, const char *sandbox_holder);

/*
 * Returns NULL unless this process is such a copy. Otherwise ties the copy's life to the original, and
 * returns the sandbox's namespaces as from open_sandbox_namespaces(), which fails inside the domain.
 */
const int *attach_to_original(void);

/* The last step of a copy. A copy that exits without this call counts as failed. */
void report_to_original(int exit_status);
