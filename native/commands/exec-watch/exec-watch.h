/*
 * Internal interface of krg-exec-watch, which intercepts execve calls on the node with fanotify. For a
 * process with krg's DISTANT_FORK capability, krg-exec-watch asks the agent (krgd) whether the program should
 * start on another node. If so, the process is made to execute krgrun, which launches the program remotely.
 * See docs/design/remote-exec.md.
 *
 * "After fail()" means that failure() from base/system/errors.h returns the reason.
 */
#pragma once
#include "base/agent/control.h"

#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include <sys/user.h>

/* agent-pipe.c: the connection to the agent. krg-exec-watch never blocks on the agent. */

enum { AGENT_FD = 3 };

void open_agent_pipe(void);

/*
 * Sends a message immediately, after any queued messages. Messages are dropped if the agent does not read
 * before the buffer fills up.
 */
void send_to_agent(enum frame_type type, const void *message);

/* Queues a message until the next send_to_agent() or flush_agent_pipe(), or until the buffer is half full. */
void queue_for_agent(enum frame_type type, const void *message);

bool has_queued_frames(void);

/* Writes as much queued output as the socket accepts without blocking. */
void flush_agent_pipe(void);

/* Calls `handle` for every complete frame received. Returns false if the agent has disconnected. */
bool receive_from_agent(frame_handler *handle);

/* agent-pipe.c: the program names for which the agent wants placement queries. */

enum { NAME_BYTES = 64 };

/* Returns whether the agent wants a placement query for this program name. Unknown names return true. */
bool should_query_agent(const char *name);

void set_query_policy(const char *name, bool should_query);

void clear_query_policies(void);

/*
 * inject-execve.c: sets up an execve of krgrun in a traced program that is stopped before its first
 * instruction.
 */

/*
 * Writes the argument list `krgrun --distant FILE -- ARGUMENTS` into the unused memory below the tracee's
 * stack pointer, and sets `registers` up for the execve call. The call reuses the tracee's existing argument
 * strings and environment, and a syscall instruction in the vDSO. Returns false after fail_redirect().
 */
bool prepare_krgrun_execve(pid_t pid, bool is_script, const char *krgrun, struct user_regs_struct *registers);

/* watchdog.c: ends the interception if krg-exec-watch hangs. */

/*
 * Starts the watchdog process. Returns a pipe on which pings arrive, or -1 with errno. Call
 * answer_watchdog() whenever the pipe is readable. `*watchdog_pidfd` becomes readable if the watchdog dies.
 */
int start_watchdog(int *watchdog_pidfd);

/* Replies to a pending ping. */
void answer_watchdog(void);

/*
 * exit-accounting.c: reports each tracked program's CPU time when the program exits, using one pidfd per
 * tracked process.
 */

/*
 * Tracks a process that is about to become the program `name`. The process's pidfd is added to `epoll_fd`,
 * with `tag` | slot index as the event data. The exit report is queued for the agent, or is sent at once if
 * `report_immediately` is set.
 */
void track_process(int epoll_fd, uint64_t tag, pid_t pid, const char *name, bool report_immediately);

/*
 * Records that the program was launched on another node. The local process is now only a deputy (a relay for
 * the remote program), so the program's CPU time is not visible here. Returns the milliseconds since tracking
 * began, or -1 if the process is not tracked.
 */
long mark_process_remote(pid_t pid);

bool is_tracked(pid_t pid);

/* The times of a tracked process in milliseconds, as ExecExited in proto/native/control.proto defines them.
 */
struct program_times {
    long cpu_ms, children_cpu_ms, run_queue_ms, age_ms;
};

#define TIMES_FIELDS(times)                                                                                  \
    .cpu_ms = (times).cpu_ms, .has_children_cpu_ms = true, .children_cpu_ms = (times).children_cpu_ms,       \
    .has_run_queue_ms = true, .run_queue_ms = (times).run_queue_ms, .has_age_ms = true,                      \
    .age_ms = (times).age_ms

/*
 * Returns the times of the process with the highest CPU time among a few running local processes with this
 * program name, or zeros if none is running.
 */
struct program_times busiest_times(const char *name);

/* Reports the exit of the process in slot `index` to the agent, and frees the slot. */
void report_process_exit(uint32_t index);

/* inspect.c: reads the arguments and environment of a process that is blocked in execve(2). */

enum file_kind { KIND_UNKNOWN, KIND_PROGRAM, KIND_SCRIPT, KIND_OTHER };

/*
 * Returns whether the program may run on another node, judging by the arguments, the environment and
 * should_query_agent(). For a shell or interpreter, also appends the command or script to `name`: "dash"
 * becomes "dash:gcc".
 */
bool inspect_execve(pid_t pid, enum file_kind kind, char name[NAME_BYTES]);

/* Returns whether `name` is a known shell or interpreter, whose arguments determine the real workload. */
bool is_interpreter(const char *name);

/*
 * memory-reader.c: inspects non-root processes in a helper process, because a read of their memory or files
 * can block indefinitely.
 */

/* Starts the helper process, without waiting for the helper to become ready. */
void start_memory_reader(void);

/* Runs classify_executable() in the helper process. Returns KIND_UNKNOWN if the result is not available in
 * time. */
enum file_kind classify_user_executable(uid_t user, int fd);

/* Runs inspect_execve() in the helper process. Also returns false if the result is not available in time. */
bool inspect_user_execve(uid_t user, pid_t pid, enum file_kind kind, char name[NAME_BYTES]);

/*
 * Gives the calling process real-time priority, as the agent has, because every execve on the node waits for
 * krg-exec-watch. Also raises the descriptor limit. Defined in priority.c.
 */
void raise_priority(void);

/* Gives a new thread the same priority, which threads do not inherit. Defined in priority.c. */
void raise_thread_priority(pthread_t thread);

/* Stores the process's user ID in `user`. Returns false if the process has exited. Defined in inspect.c. */
bool read_process_uid(pid_t pid, uid_t *user);

bool is_single_threaded(pid_t pid);

/* inspect.c: checks on a process that is about to execute a file, and on that file. */

/*
 * Returns whether the process's programs may be launched on another node: the DISTANT_FORK capability is
 * effective, and the process is not locked to its node.
 */
bool has_distant_fork(pid_t pid);

/*
 * Returns whether the process is currently running krgrun, in which case placement has already been decided.
 */
bool is_krgrun(pid_t pid);

/* Stores the sanitized base name of the open file `fd` in `name`. */
void read_file_name(int fd, char name[NAME_BYTES]);

/*
 * Distinguishes x86-64 ELF programs from #! scripts. Returns KIND_OTHER for any other format or architecture,
 * and for a file with setuid, setgid or file capabilities.
 */
enum file_kind classify_executable(int fd);

/*
 * Appends `text` to `name`. A name must be a single token of the line protocol, so spaces and unprintable
 * characters become '_'. Text that does not fit is truncated.
 */
void append_to_name(char name[NAME_BYTES], const char *text, size_t length);

const char *base_name(const char *path);

/*
 * mounts.c: subscribes to fanotify execve events on this node's mounts. Marks are placed on mounts rather
 * than file systems, because other mount namespaces share the file systems.
 */

/*
 * Marks every mount in this mount namespace that can hold executables, except FUSE mounts, and returns the
 * number of marked mounts. Call again whenever the mount table changes.
 */
int mark_mounts(int fanotify);

/* placement.c: tracks processes that wait in execve(2) for the agent's placement decision. */

enum { MAX_PENDING = 128 };

struct pending_exec {
    pid_t pid;
    int pidfd; /* shows whether the process still has the PID */
    int event; /* fanotify event descriptor; identifies the event in the response */
    bool is_script;
    char name[NAME_BYTES];
};

/*
 * Sends a placement query to the agent. Returns false if the execve should continue immediately, because the
 * agent timed out recently or too many queries are pending. Otherwise, takes over `exec->pidfd`.
 */
bool request_placement(const struct pending_exec *exec);

/*
 * Applies the agent's answer to query `id`, and starts a redirect to krgrun if `runs_remotely` is set. In
 * both cases, calls `start_tracking` for the process and then `allow_exec` to let the execve continue.
 */
void resolve_placement(unsigned long id, bool runs_remotely, void (*allow_exec)(int event),
                       void (*start_tracking)(pid_t pid, const char *name));

/* Lets each execve whose query has timed out continue locally, and interrupts overdue redirects. */
void expire_pending_execs(void (*allow_exec)(int event), void (*start_tracking)(pid_t pid, const char *name));

/* Returns whether any query or redirect is in progress. */
bool has_pending_execs(void);

/* tracer.c: one thread for each process that is being redirected to krgrun. */

/* Call once at startup. `krgrun` is the path of the krgrun executable. */
void init_tracers(const char *krgrun);

/*
 * Starts a thread that redirects the process and calls `allow_exec` for the event. Returns false if no thread
 * is available; the caller must then allow the execve. Otherwise, takes over `exec->pidfd`.
 */
bool start_tracer(const struct pending_exec *exec, void (*allow_exec)(int event));

/*
 * Call for each further execve event of a process. Returns true if the process still has a tracer. A tracer
 * that may have attached too late for its own execve is cancelled, so that it cannot redirect the wrong
 * program.
 */
bool cancel_redirect(pid_t pid);

bool has_tracers(void);

/* Reports failed redirects to the agent, frees finished tracers, and interrupts overdue tracers. */
void poll_tracers(void);

/*
 * redirect.c: the state of one redirect. After the process's own execve completes, and before the new
 * program's first instruction, ptrace makes the process execute krgrun with that program as the command.
 */

struct redirect {
    pid_t pid;
    bool is_script;
    _Atomic bool is_cancelled; /* set by the main thread; see cancel_redirect() */
    enum { STEP_AWAIT_EXEC, STEP_AWAIT_EXEC_RETURN, STEP_AWAIT_KRGRUN_CALL, STEP_AWAIT_KRGRUN_EXEC } step;
    int stop_signal; /* stop signal received meanwhile; resent after detaching */
    struct user_regs_struct registers;
};

enum redirect_result { REDIRECT_PENDING, REDIRECT_DONE, REDIRECT_FAILED };

/* Records why the calling tracer thread's program stays on this node. Returns false. */
__attribute__((format(printf, 1, 2))) bool fail_redirect(const char *format, ...);

/*
 * Advances the redirect after waitpid() has reported `status` for the process. Returns REDIRECT_FAILED after
 * fail_redirect(); the process then runs the original program or has exited. If krg-exec-watch dies at any
 * step, the process is left running either the original program or krgrun.
 */
enum redirect_result advance_redirect(struct redirect *redirect, int status, const char *krgrun);
