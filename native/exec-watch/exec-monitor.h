/* What the files of krg-exec-watch know of each other. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include <sys/user.h>

/* agent.c: what krg-exec-watch and the agent say to each other, in lines. krg-exec-watch never waits for the
 * agent. */

enum { AGENT_LINE_BYTES = 256 };

/* From now on nothing that is said or heard blocks. */
void open_agent_pipe(void);

/* Says a line at once, with what was put aside before it. What the agent does not take in time is lost. */
void send_to_agent(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* Puts a line aside until the next tell_agent or flush_agent. */
void queue_for_agent(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* Whether something was put aside. */
bool has_queued_lines(void);

void flush_agent_pipe(void);

/* Hands every line that has come to `take`. False when the agent is gone. */
bool receive_from_agent(void (*handle_line)(const char *line));

/* agent.c: which programs, by name, the agent wants to be asked about. */

enum { NAME_BYTES = 64 };

/* What the agent said of this name; true for one it has said nothing of. */
bool should_query_agent(const char *name);

void set_query_policy(const char *name, bool should_query);

void clear_query_policies(void);

/* execve-call.c: what a program that is stopped before its first instruction needs to execute krgrun instead.
 */

/* Writes the arguments below its stack, where nothing is yet, and makes `registers` those of the call:
 * `krgrun --distant FILE -- ARGUMENTS`, with the strings and the environment it has. The instruction is
 * the kernel's own, of the vdso. False after fail(). */
bool prepare_krgrun_execve(pid_t pid, bool is_script, const char *krgrun, struct user_regs_struct *registers);

/* guard.c: ends krg-exec-watch when it does not answer. */

/* Starts the guard. What comes over the descriptor it returns wants an answer (answer_guard). -1 with
 * errno. */
int start_watchdog(void);

/* Answers what the guard has asked. */
void answer_watchdog(int watchdog_fd);

/* lives.c: what programs have computed when they end: a pidfd for each that was let go. */

/* Watches the process, which now becomes the program `name`; its end is noted for the agent, or told at
 * once. `epoll` gets `tag` | index as data. */
void track_process(int epoll_fd, uint64_t tag, pid_t pid, const char *name, bool report_immediately);

/* The process becomes the deputy of its program, of which nothing more is seen here. Returns the
 * milliseconds since it began, -1 if it is not known. */
long mark_process_remote(pid_t pid);

/* Whether the process is watched. */
bool is_tracked(pid_t pid);

/* The most that one of this name that has not ended yet has computed, in milliseconds. */
long max_cpu_time_ms(const char *name);

/* The process with that index has ended. */
void report_process_exit(uint32_t index);

/* look.c: looks into the memory of a process that is in execve(2) for what it is to run. */

enum file_kind { KIND_PROGRAM, KIND_SCRIPT, KIND_OTHER };

/* Whether it may go elsewhere, for all that is in its memory. Adds to the name of a shell or interpreter what
 * it is to run: "dash" becomes "dash:gcc". */
bool inspect_execve(pid_t pid, enum file_kind kind, char name[NAME_BYTES]);

/* Whether a program of that name runs what its arguments say. */
bool is_interpreter(const char *name);

/* reader.c: looks into the memory of users' processes, which may keep whoever reads it waiting. */

/* Starts the process that does so, which is soon ready. */
void start_memory_reader(void);

/* The same as look_into. False as well when it is not known in time. */
bool inspect_user_execve(uid_t user, pid_t pid, enum file_kind kind, char name[NAME_BYTES]);

/* main.c: all programs of the node wait for krg-exec-watch: it comes before them, as the agent does. */
void raise_priority(void);

/* look.c: whose process it is. False when it has ended. */
bool read_process_uid(pid_t pid, uid_t *user);

/* Whether it has one thread only. */
bool is_single_threaded(pid_t pid);

/* look.c: looks at a process that is about to execute a file, and at that file. */

/* Whether the process may have what it executes born elsewhere: DISTANT_FORK is in force for it, and it is
 * not locked. */
bool has_distant_fork(pid_t pid);

/* Whether what executes is krgrun, which has had its place already. */
bool is_krgrun(pid_t pid);

/* What the file is called. */
void read_file_name(int fd, char name[NAME_BYTES]);

/* KIND_OTHER: nothing the kernel executes by itself, code for another kind of CPU, or a program that
 * changes its user. */
enum file_kind classify_executable(int fd);

/* Names are words of a line: what is none of it is replaced, what is too long left out. */
void append_to_name(char name[NAME_BYTES], const char *text, size_t length);

/* What comes after the last slash. */
const char *base_name(const char *path);

/* mounts.c: asks the kernel to be told of every program that is executed from a mount of this node. It marks
 * mounts, not file systems, which others share. */

/* Marks all mounts of this mount namespace from which programs can be executed; again after they have
 * changed. Returns how many. */
int mark_mounts(int fanotify);

/* send-away.c: processes that wait in execve(2) until the agent has said where, and those that are on their
 * way to krgrun. None waits for long. */

struct pending_exec {
    pid_t pid;
    int event; /* the descriptor of its event, which is its name in the answer */
    bool is_script;
    char name[NAME_BYTES];
};

/* Asks the agent about it. False: it shall go on at once, since the agent is silent or too many wait
 * already. */
bool request_placement(const struct pending_exec *exec);

/* The agent's answer to question `id`; `answer` lets the execve of an event go on, and `begin` is told of
 * who stays. */
void resolve_placement(unsigned long id, bool runs_remotely, void (*allow_exec)(int event),
                       void (*start_tracking)(pid_t pid, const char *name));

/* Lets go of whoever has waited too long. */
void expire_pending_execs(void (*allow_exec)(int event), void (*start_tracking)(pid_t pid, const char *name));

/* Whether somebody waits. */
bool has_pending_execs(void);

/* Takes what wait(2) has to tell of processes on their way. */
void poll_redirects(const char *krgrun);

/* send-away.c: a process that has just become a program becomes krgrun with that program for its command,
 * before an instruction of it has run. */

struct redirect {
    pid_t pid; /* 0: nobody */
    bool is_script;
    enum { STEP_AWAIT_EXEC, STEP_AWAIT_EXEC_RETURN, STEP_AWAIT_KRGRUN_CALL, STEP_AWAIT_KRGRUN_EXEC } step;
    int stop_signal; /* one that came in between, for afterwards */
    struct user_regs_struct registers;
};

enum redirect_result { REDIRECT_PENDING, REDIRECT_DONE, REDIRECT_FAILED };

/* To be called while its execve(2) waits for an answer. False after fail(): nothing has changed. */
bool start_redirect(struct redirect *redirect, pid_t pid, bool is_script);

/* After wait(2) has told `status` of it. PROGRESS_KEPT, after fail(): it runs as if nothing had been
 * tried, or has ended. Our own death at any time leaves it as it is just then: the program, or krgrun. */
enum redirect_result advance_redirect(struct redirect *redirect, int status, const char *krgrun);

/* It was not seen to execute anything: stops it, so that it can be let go. */
void interrupt_redirect(const struct redirect *redirect);
