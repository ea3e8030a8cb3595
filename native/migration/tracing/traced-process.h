/*
 * Stops all threads of a process with ptrace, runs injected code in the process, and temporarily patches the
 * process's memory. krg-inject, for example, uses these functions after a migration to make the original
 * process execute the deputy, the small relay program that stays on the home node.
 */
#pragma once
#include "base/process/process-handle.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include <sys/user.h>

struct thread {
    pid_t tid;
    struct user_regs_struct registers; /* original registers */
    uint64_t mask;                     /* original signal mask */
};

struct tracee {
    pid_t pid;
    int count;
    int capacity;
    bool stopped;           /* stopped by a signal; stays stopped after detaching */
    struct thread *threads; /* the thread group leader comes first */
};

/*
 * Like ptrace(2), for every request that resumes a thread or sets its registers. Fails with ESRCH if the
 * thread has executed another program, which only PTRACE_DETACH then starts. Needs PTRACE_O_TRACEEXEC.
 *
 * The user can replace injected code with the execution of a setuid program, which gets its privileges
 * because the tracer is root. Restoring the user's registers would then give the user control of that
 * program.
 */
long control_thread(int request, pid_t tid, const void *data);

/*
 * Unless noted otherwise, these functions return false after recording a reason with fail(). To bound their
 * waits, the caller must arrange for SIGALRM to interrupt system calls; EINTR is reported as a timeout.
 */

/*
 * Seizes and stops every thread, and saves the registers and signal masks. After a failure, `tracee` contains
 * the threads seized so far.
 */
bool seize_all(struct tracee *tracee, pid_t pid);

/* Like seize_all(), but fails unless the stopped process is the expected one (base/process/process-handle.h).
 */
bool seize_verified(struct tracee *tracee, struct process_ref ref);

/* Sets the module's default ptrace options plus `extra_options` (PTRACE_O_ flags) on a stopped thread. */
bool set_trace_options(pid_t tid, long extra_options);

/* Blocks every signal in every thread. */
bool block_signals(const struct tracee *tracee);

bool set_registers(pid_t tid, const struct user_regs_struct *registers);

/*
 * If the thread has stopped inside a restartable sequence (rseq(2)), points `registers` at the abort handler,
 * as the kernel would when it resumes the thread. Call before the thread runs injected code, because the
 * kernel then forgets the sequence. The thread would later commit a result from stale per-CPU data.
 */
bool abort_rseq(pid_t tid, struct user_regs_struct *registers);

/*
 * The result of run_leader(): the leader executed a new program, entered pause(2), or was lost (exit, timeout
 * or ptrace error).
 */
enum outcome { OUTCOME_EXECUTED, OUTCOME_IDLE, OUTCOME_LOST };

/*
 * Runs the thread group leader until it has executed a new program or enters pause(2), and leaves the leader
 * stopped. A SIGSTOP that arrives meanwhile is suppressed and sets `stop_pending`. Also reaps the other
 * threads when execve kills them.
 */
enum outcome run_leader(const struct tracee *tracee, bool *stop_pending);

/*
 * Runs the leader, which has executed a new program, until it enters ppoll(2) and has therefore finished
 * initializing. Fails if the leader exits, or at `deadline_ms`, a now_ms() time. Afterwards the caller must
 * only detach, because control_thread() no longer recognizes the new program.
 *
 * The number of system calls has no limit. A deputy makes one call for each pending signal and each zombie
 * child of the original process.
 */
bool run_until_ppoll(const struct tracee *tracee, long long deadline_ms, bool *stop_pending);

/*
 * Moves a thread from the entry of pause(2) into a PTRACE_INTERRUPT stop, like the initial stop, so that its
 * registers can be set.
 */
bool stop_again(pid_t pid, pid_t tid);

/*
 * Returns whether all threads of the process are stopped under ptrace. The PID then cannot pass to another
 * process before the tracer's next wait, so the tracer may use the PID, for example in cgroup.procs. A traced
 * main thread alone is not enough, because execve(2) in an untraced thread releases the main thread.
 */
bool is_pid_pinned(const struct tracee *tracee);

/* Restores the original registers and signal masks of all threads. */
bool restore_threads(const struct tracee *tracee);

void detach_all(const struct tracee *tracee);

/* Temporary patches of a stopped process's memory, which can be reverted. */

/* An overwritten region of the tracee's memory, with the original contents. */
struct memory_patch {
    unsigned long address;
    size_t size;
    unsigned char *original; /* NULL if no patch is active */
};

/* Opens /proc/PID/mem for reading and writing. Returns -1 after fail(). */
int open_memory(pid_t pid);

/*
 * Writes `size` bytes of `code` into a private executable mapping that no other process can change, and saves
 * the original bytes in `patch`.
 */
bool patch_code(int memory, pid_t pid, const unsigned char *code, size_t size, struct memory_patch *patch);

/*
 * Reserves `size` bytes of private writable memory by saving their contents in `patch`. The memory is not
 * changed until write_patch().
 */
bool reserve_data_patch(int memory, pid_t pid, size_t size, struct memory_patch *patch);

/* Overwrites the whole reserved region with `data`. */
bool write_patch(int memory, const struct memory_patch *patch, const void *data);

/* Restores the original bytes. Returns false, without calling fail(), if the memory cannot be written. */
bool revert_patch(int memory, struct memory_patch *patch);
