/*
 * The root broker of `krg-pages fetch`. The worker, which reads from the network, is confined, and asks the
 * broker for the four operations that need root. The broker acts only on the directory and the guest that the
 * agent named, and has no descriptor of the network except for the moment of a request.
 *
 * The functions that return a descriptor or `false` report a failure through fail().
 */
#pragma once
#include <stdbool.h>

/*
 * Forks the broker, and closes `directory` in the caller. `id` is the transfer's ID from the command line,
 * PID.GENERATION.MIGRATION. The broker exits when the worker and its guard have exited. With
 * `stores_checkpoint`, the broker opens only the names of CRIU's images.
 */
bool start_fetch_broker(int directory, const char *id, bool stores_checkpoint);

/* Opens an image file in the directory for writing, and creates the file if necessary. Returns -1 on error.
 */
int broker_open_image(const char *name, bool truncate);

enum cgroup_file { CGROUP_KILL, CGROUP_EVENTS };

/* Opens a file of the guest's cgroup, whose name must be PID.GENERATION. Returns -1 on error. */
int broker_open_cgroup_file(const char *cgroup, enum cgroup_file file);

/* Enables the events of a userfaultfd, of which fork events need CAP_SYS_PTRACE. */
bool broker_enable_uffd_events(int uffd);

/* Enlarges the receive buffer of a TCP socket beyond the system's limit. Errors are ignored. */
void broker_widen_receive_window(int socket);
