/*
 * Internal declarations of krg-user-files, the helper that accesses users' files and processes on behalf of
 * the agent (krgd). Commands report a failure by exiting with a message. proto/native/control.proto
 * describes their requests and replies.
 */
#pragma once
#include "base/agent/control.h"
#include "base/process/process-handle.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

/* Executes the command `name`. If `request` is NULL, the command reads its request from standard input. */
typedef void command_runner(const char *name, const struct frame *request);

/*
 * Answers queries from standard input until the input ends (see proto/native/control.proto). If a file
 * system hangs, only this process blocks, and the agent kills the process. `runner` executes the command
 * of QUERY_RUN.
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

/* Passes lock descriptors to a krg-homefs file server. */
void hand_over_locks(const LockHandover *request);

/* shared-files.c */
void share_files(const SharedFiles *request);

/*
 * Clears the robust futex lists of frozen processes that will be killed but continue as copies elsewhere.
 * Their mutexes in shared memory then stay locked, and other processes get no EOWNERDEAD.
 */
void clear_robust_lists(const ExpectedProcesses *request);

/* Searches for a use of semaphore sets, and replies only if it finds one. */
void find_semaphore_user(const SemaphoreSearch *request);

/*
 * Passes the sockets of a frozen process tree to krg-netproxy. If the tree leaves or arrives at a remote
 * node, the request names the proxy's remote end and `waits_for_home` is set. The call then waits until the
 * home end has received the pending data.
 */
void hand_over_sockets(const SocketHandover *request, bool waits_for_home);

/* Moves a tree's sockets from the krg-netproxy that serves one remote node to the proxy for the next node. */
void forward_sockets(const SocketForwarding *request);

/* Disconnects syslog sockets. */
void disconnect_sockets(const ExpectedDescriptors *request);

/*
 * Returns an array for the copies of `count` sockets, and raises the descriptor limit. A command copies all
 * sockets first, so that it can drop its privileges before it uses another node's values. The caller frees
 * the array.
 */
int *allocate_sockets(size_t count);

/* Reconnects sockets that CRIU has recreated. Fails unless all sockets belong to the sandbox's network. */
void reconnect_sockets(const SocketReconnection *request);

/* Sets options from query_socket_options() on recreated sockets. Ignores all other options. */
void set_socket_options(const SocketSettings *request);

/* Truncates a file with the user's credentials. */
void truncate_file(const TruncateRequest *request);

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

/* Permanently switches to the user's credentials, and to the profile USER_FILES. */
void drop_to_user(const User *user);

/*
 * Copies the user's files into the batch's directory. Does not wait for the disk. Fails if a file no longer
 * exists. A file that is too large or unreadable gets an empty copy.
 */
void back_up_files(const FileBackup *request);

/*
 * Copies files into the batch's directory while their process is frozen. Does not wait for the disk. Fails if
 * a file cannot be copied, is locked, has another size, or changes during the copy.
 */
void snapshot_files(const SizedFiles *request);

/* Recreates missing files from their copies. */
void recreate_files(const FileRecreation *request);

/* Waits until the files' data is on disk. Skips a file that cannot be opened, such as a renamed file. */
void flush_files(const FileFlush *request);

/*
 * Fails if a file is shorter than `size_bytes`, or if its first `size_bytes` differ from its copy. Skips
 * missing files, and copies shorter than `size_bytes`. A file without a copy is checked only for its size.
 */
void verify_files(const SizedFiles *request);

/* Reads the PrefetchRanges that follow on standard input into the page cache. Skips unreadable ranges. */
void prefetch_files(const PrefetchTarget *target);

/* Duplicates a descriptor of a verified process (base/process/process-handle.h). Returns -1 with errno on
 * failure. */
int copy_expected_descriptor(const ExpectedDescriptor *expected);

/* Makes the next copy of a descriptor verify the process anew. Call after each query. */
void forget_verified_process(void);

/* Like copy_expected_descriptor(), but exits on failure. */
int copy_socket(const ExpectedDescriptor *expected);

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

/* Exits if a command's list has no entries. */
void require_entries(size_t count);

/*
 * Forks, for handlers that change credentials or may exit. Returns true in the child, which must exit.
 * Returns false in the parent once the child has exited, with the wait(2) status in `status`. The child must
 * not print results.
 */
bool fork_and_wait(int *status);

/*
 * Like fork_and_wait(), for a child that prints results. The parent exits if the child fails, with a message
 * that names `action`. A user may kill the child inside a frame, and the agent would then take the contents
 * of later frames, which users can choose, for frames of their own.
 */
bool fork_for_results(const char *action);
