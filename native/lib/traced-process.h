/* All threads of one process, stopped under ptrace. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include <sys/user.h>

struct thread {
    pid_t tid;
    struct user_regs_struct registers; /* as they were */
    uint64_t mask;                     /* blocked signals as they were */
};

struct tracee {
    pid_t pid;
    int count;
    int capacity;
    bool stopped;           /* by a stop signal: goes on being so when it is let go */
    struct thread *threads; /* the leader comes first */
};

/* All functions return false after fail() with a sentence. None waits for ever: SIGALRM must be set up to
 * interrupt, and is taken for "too late". */

/* Seizes and stops every thread and keeps its registers and mask. What was seized before a failure is in
 * `tracee`. */
bool seize_all(struct tracee *tracee, pid_t pid);

/* Traces a stopped thread as all are traced, and with `more` (PTRACE_O_...). */
bool set_trace_options(pid_t tid, long extra_options);

/* Blocks every signal in every thread. */
bool block_signals(const struct tracee *tracee);

/* Sets a thread's registers. */
bool set_registers(pid_t tid, const struct user_regs_struct *registers);

/* What became of the leader after it was continued. */
enum outcome { OUTCOME_EXECUTED, OUTCOME_IDLE, OUTCOME_LOST };

/* Lets the leader run until it has executed a new program or enters pause(2), then stopped again. A
 * SIGSTOP that arrives meanwhile is kept back and `stop_wanted` set. Reaps the other threads as exec kills
 * them. */
enum outcome run_leader(const struct tracee *tracee, bool *stop_pending);

/* Lets the leader, which has executed a new program, run until it enters poll(2): it is set up then. Gives
 * up silently when it does not within a moment. */
void run_until_ppoll(const struct tracee *tracee, bool *stop_pending);

/* A thread at the entry of pause(2): stops it as it was stopped first, so that its registers may be set. */
bool stop_again(pid_t pid, pid_t tid);

/* Puts registers and masks back. */
bool restore_threads(const struct tracee *tracee);

void detach_all(const struct tracee *tracee);

/* Borrowed places in a stopped program's memory, given back as they were. */

/* A stretch of the program's memory that was overwritten. */
struct memory_patch {
    unsigned long address;
    size_t size;
    unsigned char *original; /* NULL: nothing borrowed */
};

/* Opens /proc/PID/mem; -1 after fail(). */
int open_memory(pid_t pid);

/* Borrows private executable memory for `size` bytes of code and writes them there. False after fail(). */
bool patch_code(int memory, pid_t pid, const unsigned char *code, size_t size, struct memory_patch *patch);

/* Borrows private writable memory of `size` bytes; nothing is written yet. False after fail(). */
bool reserve_data_patch(int memory, pid_t pid, size_t size, struct memory_patch *patch);

/* Overwrites the loan from its first byte on. */
bool write_patch(int memory, const struct memory_patch *patch, const void *data);

/* Gives the loan back; false if the program's memory could not be written. */
bool revert_patch(int memory, struct memory_patch *patch);
