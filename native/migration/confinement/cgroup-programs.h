/*
 * Compares the BPF programs that apply to two cgroups. systemd implements IPAddressDeny=, DeviceAllow=,
 * SocketBindDeny= and RestrictNetworkInterfaces= with such programs, and /proc does not show them.
 */
#pragma once
#include <stdbool.h>

/*
 * Returns whether a program applies to the cgroup directory `path` but not to `reference_path`. Returns false
 * if the kernel lacks cgroup programs. Exits with `error_status` if a cgroup cannot be queried.
 */
bool has_added_cgroup_program(const char *path, const char *reference_path, int error_status);
