/* What the files of krg-user-files know of each other. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

/* Answers questions about files that belong to users until its input ends (docs/native-protocol.md): what
 * hangs, hangs here, and the agent ends this process. */
void serve_queries(void);

/* One question each, read up to its end; the answer is written without its end. */
void query_same_files(void);
void query_descriptors(void);
void query_files(void);
void query_root_opened_files(void);
void query_boot_id(void);
void query_proc_files(void);
void query_terminals(void);
void query_timespecs(void);
void query_lock_numbers(void);
void query_resident_ranges(void);
void query_socket_files(void);
void query_unix_sockets(void);
void query_socket_options(void);

/* Hands copies of locks to the krg-homefs at `to`, for programs that come into its room. Each lock is
 * PID:NUMBER of the krg-homefs at `from`; where that is empty PID:DESCRIPTOR:HOLDER:WHOLE, held by a process.
 * Where `to` is empty the program comes home, and only need be let into its databases. */
void hand_over_locks(const char *to, const char *from, char *const *locks);

/* Processes that have one LMDB database open, PID:HOLDER:DESCRIPTOR of its lock file each. It `takes` the
 * database for them alone, with locks of their open files, or shares it again with others here. */
void set_lmdb_exclusive(bool exclusive, char *const *args);

/* For frozen processes that will be killed, and live on as other copies: what they hold in memory that they
 * share with others stays theirs. */
void clear_robust_lists(char *const *processes);

/* Lends sockets of a frozen unit to the krg-netproxy at `to`, which keeps them at home. Each is
 * PID:DESCRIPTOR, behind which that of a service in /run has `:` and the inode of the one that it was
 * connected with. Where the unit leaves a host or comes there `to` is the host's end, and it `awaits` that
 * the home has what there was to say. */
void hand_over_sockets(const char *to, uint32_t tree_pid, char *const *sockets, bool waits_for_home);

/* From the krg-netproxy that has kept them for one host to that for the next. */
void forward_sockets(const char *from, const char *to, uint32_t tree_pid);

/* Sockets that lead to a log do so no more. */
void disconnect_sockets(char *const *sockets);

/* Connects the sockets that CRIU has made anew as they were, in three words each: PID:DESCRIPTOR, local and
 * remote address. Behind the first may stand `:w`, the program has closed it for writing, `:c`, it was not
 * connected yet, `:r`, its other end was left behind, or `:p`, it is one of ping(8), whose port is its
 * number. */
void reconnect_sockets(char *const *args, size_t count);

/* Gives sockets that CRIU has made anew options that it forgets, in two words each: PID:DESCRIPTOR, and what
 * tell_socket_options() has said. */
void set_socket_options(char *const *args, size_t count);

/* Gives files the length back that they had, "INODE:SIZE:FILE" each, with the rights of this user. */
void truncate_files(char *user, char *const *files);

/* Takes the rights of "UID:GID:GROUP,GROUP...", for good. */
void drop_to_user(char *user);

/* keep.c: copies files of this user into a directory of root's. Refuses when one is not there any more, nor
 * among the temporary files in that directory. */
void back_up_files(char *user, const char *directory, char *const *files);

/* The same for a program that stands still, "SIZE:FILE" each: so much at most, and without waiting for the
 * disk. Refuses when one cannot be copied. */
void snapshot_files(char *user, const char *directory, char *const *files);

/* Makes those again, "MODE:SIZE:FILE" each and in the same order, that are not there and were at least so
 * long. */
void recreate_files(char *user, const char *directory, char *const *files);

/* Writes the temporary files that this user has made since then (ms since 1970) into an archive of root's.
 * `words`: directories, then NAME=VALUE of the job's environment, whose TMPDIR is one more. */
void archive_temp_files(char *user, const char *archive, int64_t since_ms, char *const *args);

/* Makes those again that are gone, and of which the program in these images knows. Refuses when one is
 * another user's by now, or cannot be made. */
void restore_temp_files(char *user, const char *archive, const char *images);

/* Reads what its input names, "OFFSET LENGTH PATH" each, with the rights of that user and where this process
 * finds it. What cannot be read is left out. */
void prefetch_files(long sandbox_pid, unsigned uid, unsigned gid);

/* A copy of a descriptor of that process; -1 with errno. */
int copy_descriptor(long pid, long number);

/* What a socket is: `text` has " tcp STATE LOCAL REMOTE" or " udp 0 LOCAL " of one that has a port, in the
 * kernel's numbers of states; `traffic` what has gone over a connection. One is idle that is of TCP, UDP or
 * ping, neither bound nor connected, with nothing left to read: any other is as good. */
struct socket_summary {
    long traffic;
    bool is_idle;
    char text[160];
};
void inspect_socket(int fd, struct socket_summary *summary);

/* Takes the rights of a process's owner, for good, with what root may see of processes: not all show
 * themselves to their users. `process`: what stat(2) says of its directory in /proc. */
bool become_owner(const struct stat *process);

/* The next string of the question that is being read; NULL at its end. Good until the next call. */
const char *next_arg(void);

/* All that are left, and NULL behind them; the caller frees each, and the list. */
char **read_args(size_t *count);

/* Returns true in a child that gives the answer and exits; false in the caller, when that is done: `status`
 * is then the child's, as wait(2) has it. For who takes other rights, or may fail. */
bool fork_and_wait(int *status);

/* A command line of krg-user-files (main.c). */
void run_command(int argc, char **argv);
