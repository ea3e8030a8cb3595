/*
 * Internal declarations of krg-user-files, the helper that accesses users' files and processes on behalf of
 * the agent (krgd). See main.c for the command line. Commands report a failure by exiting with a message.
 *
 * Every command argument that names a local process ends with "@START_TICKS/UID" (lib/process-handle.h).
 */
#pragma once
#include "lib/control.h"
#include "lib/process-handle.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

/* Executes a command line of krg-user-files (see main.c). */
typedef void command_runner(int argc, char **argv);

/*
 * Answers queries from standard input until the input ends (see proto/native/control.proto). If a file
 * system hangs, only this process blocks, and the agent kills the process. `runner` executes the command
 * line of QUERY_RUN.
 */
void serve_queries(command_runner *runner);

/*
 * These functions read the fdinfo file `info_path` of a process, store up to MAX_WATCHED values for the field
 * `watched` of OpenDescriptor, and return the number of values.
 */
enum { MAX_WATCHED = 32 };
struct process_handle;
size_t list_watched_devices(const struct process_handle *process, const char *info_path, uint64_t *devices);
size_t list_closed_targets(const struct process_handle *process, const char *info_path, uint64_t *inodes);

/* Returns the state of a pty that CRIU would not restore, or 0. `listed` is the status of the descriptor's
 * file. */
struct stat;
TerminalState read_terminal_state(const struct process_handle *process, int number,
                                  const struct stat *listed);

/* Query handlers, which reply with print_result(). The schema describes the requests and the results. */
void query_same_files(const DescriptorGroups *query);
void query_descriptors(const DescriptorsQuery *query);
void query_paths(const PathsQuery *query);
void query_boot_id(void);
void query_proc_files(const ProcFilesQuery *query);
void query_terminal(const ExpectedDescriptor *query);
void query_timespecs(const MemoryAddresses *query);
void query_lock_numbers(const ExpectedDescriptors *query);
void query_resident_ranges(const ExpectedProcesses *query);
void query_socket_files(const SocketFilesQuery *query);
void query_unix_sockets(const ExpectedProcess *query);
void query_socket_options(const ExpectedDescriptors *query);
void query_watches(const WatchesQuery *query);

/*
 * Permanently switches to the user; does nothing if this process is not root. All IDs are changed, because a
 * user's FUSE file system checks more than the file system UID.
 */
bool become_user(const User *user);

/*
 * Passes lock descriptors to the krg-homefs file server at address `to`, for processes that migrate to that
 * server's remote node. Each lock is PID:NUMBER, held by the file server at `from`, with a NUMBER from
 * query_lock_numbers(). If `from` is empty, each lock is PID:DESCRIPTOR:HOLDER:KIND, held by the local
 * process HOLDER. If `to` is empty, the process migrates home. The call then only makes the server give
 * up the mapped files to which the locks belong, so that the process can lock the files at home.
 *
 * For a restricted server, `--writable` and the absolute paths of the writable exports precede the locks.
 */
void hand_over_locks(const char *to, const char *from, char *const *locks);

/*
 * Clears the robust futex lists of frozen processes that will be killed but continue as copies elsewhere.
 * Their mutexes in shared memory then stay locked, and other processes get no EOWNERDEAD.
 */
void clear_robust_lists(char *const *processes);

/*
 * Prints one of `pids` (",1,2,3,") to standard error if that process was the last to change a semaphore in
 * one of the System V `sets`.
 */
void find_semaphore_user(const char *pids, char *const *sets);

/* Prints to stderr which kind of object the IPC namespace of a process contains, unless it is empty. */
void print_ipc_object(const char *pid);

/*
 * Passes the sockets of a frozen process tree to the krg-netproxy at address `to`, so that the sockets stay
 * open on the home node. Each socket is PID:DESCRIPTOR. A connection to a service in /run adds ":INODE", the
 * inode of the peer socket.
 *
 * If the tree leaves or arrives at a remote node, `to` is the proxy's remote end and `waits_for_home` is set.
 * The call then waits until the home end has received the pending data.
 */
void hand_over_sockets(const char *to, uint32_t tree_pid, char *const *sockets, bool waits_for_home);

/* Moves a tree's sockets from the krg-netproxy that serves one remote node to the proxy for the next node. */
void forward_sockets(const char *from, const char *to, uint32_t tree_pid);

/* Disconnects syslog sockets, each given as PID:DESCRIPTOR. */
void disconnect_sockets(char *const *sockets, size_t count);

/*
 * Copies the socket that every `stride`th of `count` arguments names as PID:DESCRIPTOR, so that the command
 * can drop its privileges before it parses the other arguments. The caller frees the array.
 */
int *copy_sockets(char *const *args, size_t count, size_t stride);

/*
 * Reconnects sockets that CRIU has recreated. Each socket takes three arguments: PID:DESCRIPTOR, the local
 * address and the remote address. The first argument may have a suffix:
 * - ":w": the process had shut the socket down for writing
 * - ":r": the peer was left behind, so the connection is reset
 * - ":p": a ping socket, whose port is the ICMP identifier
 *
 * Fails unless all sockets belong to the network namespace of `sandbox_holder` (lib/sandbox.h).
 */
void reconnect_sockets(const char *sandbox_holder, char *const *args, size_t count);

/*
 * Sets the options that CRIU does not restore on recreated sockets. Each socket takes two arguments:
 * PID:DESCRIPTOR, and options from query_socket_options() in the form "LEVEL.NAME=VALUE,...".
 */
void set_socket_options(char *const *args, size_t count);

/* Truncates files, each given as "INODE:SIZE:FILE", with the user's credentials. */
void truncate_files(char *user, char *const *files);

/* What a confined command can still do. */
enum command_profile {
    USER_FILES,       /* access files; root's jobs keep the capabilities for other users' files */
    OPEN_DESCRIPTORS, /* configure the sockets and files that are already open, without capabilities */
    SOCKET_REPAIR,    /* also use TCP_REPAIR and privileged ports */
    HANDOVER,         /* copy descriptors, and exchange them over connections that are already open */
    SEMAPHORES,       /* read who last changed a System V semaphore */
};

/* Drops the capabilities and the system calls that the profile does not need. */
void confine_command(enum command_profile profile);

/* Lets later children call confine_command() without compiling a filter while a process is frozen. */
void compile_allowlists(void);

/* Permanently switches to the credentials "UID:GID:GROUP,GROUP...", and to the profile USER_FILES. */
void drop_to_user(char *user);

/*
 * Copies the user's files into `directory`, which root owns. Does not wait for the disk. Fails if a file no
 * longer exists. A file that is too large or unreadable gets an empty copy. Accepts up to 64 files, and
 * numbers their copies from `first`.
 */
void back_up_files(char *user, const char *directory, size_t first, char *const *files);

/*
 * Copies files, each given as "SIZE:FILE", into `directory` while their process is frozen. Does not wait for
 * the disk. Fails if a file cannot be copied, is locked, has another size, or changes during the copy.
 */
void snapshot_files(char *user, const char *directory, char *const *files);

/*
 * Recreates missing files from their copies in `directory`. Each file is "MODE:SIZE:FILE", in the same order
 * as for the backup. Copies shorter than SIZE are skipped.
 */
void recreate_files(char *user, const char *directory, size_t first, char *const *files);

/* Waits until the files' data is on disk. Skips a file that cannot be opened, such as a renamed file. */
void flush_files(char *user, char *const *files);

/*
 * Fails if a file is shorter than SIZE, or if its first SIZE bytes differ from its copy in `directory`. Each
 * file is "SIZE:FILE", in the same order as for the backup. Skips missing files, and copies shorter than
 * SIZE. A file without a copy is checked only for its size.
 */
void verify_files(char *user, const char *directory, size_t first, char *const *files);

/*
 * Reads the ranges "OFFSET LENGTH PATH" listed on standard input into the page cache. Uses the given
 * credentials, and resolves paths in the root directory of `sandbox_holder`. Skips unreadable ranges.
 */
void prefetch_files(const char *sandbox_holder, unsigned uid, unsigned gid);

/* Duplicates a descriptor of a verified process (lib/process-handle.h). Returns -1 with errno on failure. */
int copy_expected_descriptor(const ExpectedDescriptor *expected);

/*
 * Like copy_expected_descriptor(), for a command. `argument` ends with "@START_TICKS/UID", by which the
 * process is verified.
 */
int copy_verified_descriptor(long pid, long number, const char *argument);

/* Makes the next copy of a descriptor verify the process anew. Call after each query. */
void forget_verified_process(void);

/* Calls copy_verified_descriptor() for an argument that starts with PID:DESCRIPTOR. Exits on failure. */
int copy_socket(const char *argument);

/*
 * Description of a socket.
 * - `traffic`: the bytes transferred over a TCP connection, plus a penalty for small segments, which are
 *   costly to relay through the home node.
 * - `is_idle`: a UDP or ping socket, or a closed TCP socket with no unread data. If `local` is empty too, a
 *   new socket can replace this socket.
 * - `tcp_state`, `local` and `remote`: as in BoundSocket. `local` is empty unless the socket has a port.
 */
struct socket_summary {
    long traffic;
    bool is_idle;
    int tcp_state;
    char local[64], remote[64];
    SocketState state;              /* 0: none of these states */
    const char *unsupported_option; /* the name of an option that a migration cannot preserve, or NULL */
};
void inspect_socket(int fd, struct socket_summary *summary);

/*
 * Permanently switches to the credentials of a process's owner. Keeps CAP_SYS_PTRACE, because not every
 * process can be inspected by its own user. `process` is the stat(2) result of /proc/PID.
 */
bool become_owner(const struct stat *process);

/* Calls open_process() for a process that a query names. */
bool open_expected_process(struct process_handle *process, const ExpectedProcess *expected);

/* Appends a result of the current query to the buffer of standard output. */
void print_result(const void *message);

/*
 * Forks, for handlers that change credentials or may exit. Returns true in the child, which must exit.
 * Returns false in the parent once the child has exited, with the wait(2) status in `status`. If the child
 * prints results, the parent must exit on a nonzero status, because the last frame may be incomplete.
 */
bool fork_and_wait(int *status);
