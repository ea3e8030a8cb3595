/*
 * Stops all threads of a process with ptrace, runs injected code in the process, and temporarily patches the
 * process's memory. krg-inject, for example, uses these functions after a migration to make the original
 * process execute the deputy, the small relay program that stays on the home node.
 */
#include "migration/tracing/traced-process.h"

#include "base/files/read-line.h"
#include "base/process/proc.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "migration/memory/mappings.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/rseq.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/*
 * Seccomp stays in force, because any process that shares the tracee's memory can replace the injected code.
 * The filters with which a process may migrate allow the injected system calls.
 */
static const long TRACE_OPTIONS = PTRACE_O_TRACEEXEC | PTRACE_O_TRACESYSGOOD;
static const uint64_t ALL_SIGNALS = ~0ULL;
static const unsigned long CODE_SEGMENT_64 = 0x33;

static long trace(int request, pid_t tid, unsigned long address, const void *data) {
    return ptrace(request, tid, (void *)address, (void *)data);
}

long control_thread(int request, pid_t tid, const void *data) {
    siginfo_t stop;
    if (trace(PTRACE_GETSIGINFO, tid, 0, &stop) != 0) return -1;
    if (stop.si_code != (SIGTRAP | PTRACE_EVENT_EXEC << 8)) return trace(request, tid, 0, data);
    errno = ESRCH;
    return -1;
}

static bool is_event(int status, int event) {
    return WIFSTOPPED(status) && status >> 16 == event;
}

/*
 * Requeues a signal that ptrace intercepted, so that the signal stays pending for the program that runs next
 * in this process. The kernel does not allow forging the sender of a kill(2), so such a signal appears to
 * come from the tracer.
 */
static void requeue_signal(pid_t pid, pid_t tid, int signal_number) {
    siginfo_t info;
    memset(&info, 0, sizeof info);
    if (trace(PTRACE_GETSIGINFO, tid, 0, &info) == 0 && info.si_code < 0 &&
        syscall(SYS_rt_sigqueueinfo, pid, signal_number, &info) == 0)
        return;
    kill(pid, signal_number);
}

/*
 * Waits for the stop requested by PTRACE_INTERRUPT. Sets `stopped` if a stop signal had already stopped the
 * process. If `mask` is not NULL, stores the thread's signal mask as of the first stop.
 */
static bool wait_for_stop(pid_t pid, pid_t tid, uint64_t *mask, bool *stopped) {
    for (;;) {
        int status;
        if (waitpid(tid, &status, __WALL) < 0)
            return fail("thread %d did not stop: %s", tid, errno == EINTR ? "timed out" : strerror(errno));
        if (!WIFSTOPPED(status)) return fail("thread %d exited", tid);
        if (mask != NULL && trace(PTRACE_GETSIGMASK, tid, sizeof *mask, mask) != 0)
            return fail("cannot read the signal mask of thread %d: %m", tid);
        mask = NULL;
        if (is_event(status, PTRACE_EVENT_STOP)) {
            *stopped = WSTOPSIG(status) != SIGTRAP;
            return true;
        }
        if (trace(PTRACE_SETSIGMASK, tid, sizeof ALL_SIGNALS, &ALL_SIGNALS) != 0)
            return fail("cannot block signals in thread %d: %m", tid);
        if (WSTOPSIG(status) != SIGTRAP) requeue_signal(pid, tid, WSTOPSIG(status));
        if (control_thread(PTRACE_CONT, tid, NULL) != 0) return fail("cannot continue thread %d: %m", tid);
    }
}

static struct thread *add_thread(struct tracee *tracee, pid_t tid) {
    if (tracee->count == tracee->capacity) {
        int capacity = tracee->capacity * 2 + 16;
        struct thread *grown = realloc(tracee->threads, (size_t)capacity * sizeof *grown);
        if (grown == NULL) return NULL;
        tracee->threads = grown;
        tracee->capacity = capacity;
    }
    struct thread *thread = &tracee->threads[tracee->count++];
    *thread = (struct thread){.tid = tid};
    return thread;
}

static bool seize_thread(struct tracee *tracee, pid_t tid) {
    if (trace(PTRACE_SEIZE, tid, 0, (void *)TRACE_OPTIONS) != 0)
        return fail("cannot trace thread %d of process %d: %m", tid, tracee->pid);
    /* Another process may have taken the ID since the listing. That process is released when the caller
     * exits. */
    if (syscall(SYS_tgkill, tracee->pid, tid, 0) != 0) return fail("thread %d exited", tid);
    struct thread *thread = add_thread(tracee, tid);
    if (thread == NULL) return fail("out of memory");
    if (trace(PTRACE_INTERRUPT, tid, 0, NULL) != 0) return fail("cannot stop thread %d: %m", tid);
    if (!wait_for_stop(tracee->pid, tid, &thread->mask, &tracee->stopped)) return false;
    if (trace(PTRACE_GETREGS, tid, 0, &thread->registers) != 0)
        return fail("cannot read the registers of thread %d: %m", tid);
    if (thread->registers.cs != CODE_SEGMENT_64) return fail("process %d runs 32-bit code", tracee->pid);
    return true;
}

static bool is_seized(const struct tracee *tracee, pid_t tid) {
    for (int i = 0; i < tracee->count; i++)
        if (tracee->threads[i].tid == tid) return true;
    return false;
}

/* Seizes the threads in /proc/PID/task that are not traced yet, and adds their number to `new_threads`. */
static bool seize_pass(struct tracee *tracee, int *new_threads) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/task", tracee->pid);
    DIR *tasks = opendir(path);
    if (tasks == NULL) return fail("process %d does not exist", tracee->pid);
    bool ok = true;
    for (struct dirent *entry; ok && (entry = readdir(tasks)) != NULL;) {
        pid_t tid = atoi(entry->d_name);
        if (tid <= 0 || is_seized(tracee, tid)) continue;
        ok = seize_thread(tracee, tid);
        (*new_threads)++;
    }
    closedir(tasks);
    return ok;
}

bool seize_verified(struct tracee *tracee, struct process_ref ref) {
    struct process_handle process;
    *tracee = (struct tracee){.pid = ref.pid};
    if (!open_process(&process, ref)) return false;
    bool ok = seize_all(tracee, ref.pid) && verify_process(&process);
    close_process(&process);
    return ok;
}

bool set_trace_options(pid_t tid, long extra_options) {
    return trace(PTRACE_SETOPTIONS, tid, 0, (void *)(TRACE_OPTIONS | extra_options)) == 0 ||
           fail("cannot trace thread %d: %m", tid);
}

bool seize_all(struct tracee *tracee, pid_t pid) {
    int new_threads = 0;
    *tracee = (struct tracee){.pid = pid};
    if (!seize_thread(tracee, pid)) return false;
    /* A thread can create more threads until it is stopped, so repeat until a pass finds no new thread. */
    do {
        new_threads = 0;
        if (!seize_pass(tracee, &new_threads)) return false;
    } while (new_threads > 0);
    return true;
}

bool block_signals(const struct tracee *tracee) {
    for (int i = 0; i < tracee->count; i++)
        if (trace(PTRACE_SETSIGMASK, tracee->threads[i].tid, sizeof ALL_SIGNALS, &ALL_SIGNALS) != 0)
            return fail("cannot block signals in thread %d: %m", tracee->threads[i].tid);
    return true;
}

bool set_registers(pid_t tid, const struct user_regs_struct *registers) {
    if (control_thread(PTRACE_SETREGS, tid, registers) == 0) return true;
    return fail("cannot set the registers of thread %d: %m", tid);
}

/* Sets errno on failure, and otherwise leaves errno unchanged, unlike the C library's wrapper. */
static uint64_t peek(pid_t tid, uint64_t address) {
    uint64_t word = 0;
    syscall(SYS_ptrace, PTRACE_PEEKDATA, tid, address, &word);
    return word;
}

bool abort_rseq(pid_t tid, struct user_regs_struct *registers) {
    struct __ptrace_rseq_configuration rseq;
    if ((int)registers->orig_rax >= 0) return true; /* a sequence contains no system call */
    if (trace(PTRACE_GET_RSEQ_CONFIGURATION, tid, sizeof rseq, &rseq) <= 0 || rseq.rseq_abi_pointer == 0)
        return true;
    errno = 0;
    const uint64_t sequence = peek(tid, rseq.rseq_abi_pointer + offsetof(struct rseq, rseq_cs));
    if (sequence != 0 && registers->rip - peek(tid, sequence + offsetof(struct rseq_cs, start_ip)) <
                             peek(tid, sequence + offsetof(struct rseq_cs, post_commit_offset))) {
        const uint64_t handler = peek(tid, sequence + offsetof(struct rseq_cs, abort_ip));
        if ((uint32_t)peek(tid, handler - sizeof rseq.signature) != rseq.signature) errno = EINVAL;
        if (errno == 0) registers->rip = handler;
    }
    return errno == 0 || fail("cannot abort the restartable sequence of thread %d: %m", tid);
}

bool stop_again(pid_t pid, pid_t tid) {
    if (trace(PTRACE_INTERRUPT, tid, 0, NULL) != 0 || control_thread(PTRACE_CONT, tid, NULL) != 0)
        return fail("cannot stop thread %d again: %m", tid);
    bool ignored;
    return wait_for_stop(pid, tid, NULL, &ignored);
}

static bool is_in_syscall(pid_t pid, unsigned long syscall_number) {
    struct user_regs_struct registers;
    return trace(PTRACE_GETREGS, pid, 0, &registers) == 0 && registers.orig_rax == syscall_number;
}

enum outcome run_leader(const struct tracee *tracee, bool *stop_pending) {
    pid_t pid = tracee->pid;
    for (;;) {
        int status;
        if (control_thread(PTRACE_SYSCALL, pid, NULL) != 0) {
            fail("process %d no longer exists: %m", pid);
            return OUTCOME_LOST;
        }
        pid_t reported;
        do reported = waitpid(-1, &status, __WALL);
        while (reported >= 0 && reported != pid);
        if (reported < 0) {
            fail("process %d did not finish the injected code: %s", pid,
                 errno == EINTR ? "timed out" : strerror(errno));
            return OUTCOME_LOST;
        }
        if (!WIFSTOPPED(status)) {
            fail("process %d exited", pid);
            return OUTCOME_LOST;
        }
        if (is_event(status, PTRACE_EVENT_EXEC)) return OUTCOME_EXECUTED;
        if (WSTOPSIG(status) == (SIGTRAP | 0x80) && is_in_syscall(pid, SYS_pause))
            return stop_again(pid, pid) ? OUTCOME_IDLE : OUTCOME_LOST;
        if (WSTOPSIG(status) == SIGSTOP && status >> 16 == 0) *stop_pending = true;
    }
}

bool run_until_ppoll(const struct tracee *tracee, long long deadline_ms, bool *stop_pending) {
    pid_t pid = tracee->pid;
    /* SIGALRM does not bound this loop, because the signal can arrive between two waits. */
    while (now_ms() < deadline_ms) {
        int status;
        if (trace(PTRACE_SYSCALL, pid, 0, NULL) != 0 || waitpid(pid, &status, __WALL) != pid)
            return fail("process %d did not finish starting: %s", pid,
                        errno == EINTR ? "timed out" : strerror(errno));
        if (!WIFSTOPPED(status)) return fail("process %d exited while starting", pid);
        if (WSTOPSIG(status) == (SIGTRAP | 0x80) && is_in_syscall(pid, SYS_ppoll)) return true;
        if (WSTOPSIG(status) == SIGSTOP && status >> 16 == 0) *stop_pending = true;
    }
    return fail("process %d did not finish starting: timed out", pid);
}

/* Returns the number of threads of a process, or 0 if the process does not exist. */
static int count_threads(pid_t pid) {
    enum { FIELDS_BEFORE_THREADS = 17 }; /* from the state on; see proc_pid_stat(5) */
    char text[1024];
    const char *field = read_stat(pid, text, sizeof text);
    for (int i = 0; i < FIELDS_BEFORE_THREADS && field != NULL; i++) field = strchr(field + 1, ' ');
    return field == NULL ? 0 : atoi(field);
}

static bool are_threads_stopped(const struct tracee *tracee) {
    unsigned long unused;
    for (int i = 0; i < tracee->count; i++) {
        const pid_t tid = tracee->threads[i].tid;
        /* The injected code can end a thread, and give the ID to a traced process. */
        if (trace(PTRACE_GETEVENTMSG, tid, 0, &unused) != 0 || syscall(SYS_tgkill, tracee->pid, tid, 0) != 0)
            return false;
    }
    return true;
}

bool is_pid_pinned(const struct tracee *tracee) {
    /* If the known threads are stopped both before and after the count, the count proves that there is no
     * other. */
    return are_threads_stopped(tracee) && count_threads(tracee->pid) == tracee->count &&
           are_threads_stopped(tracee);
}

bool restore_threads(const struct tracee *tracee) {
    bool ok = true;
    for (int i = 0; i < tracee->count; i++) {
        const struct thread *thread = &tracee->threads[i];
        /* the registers were never read, so the thread is unchanged */
        if (thread->registers.cs == 0) continue;
        ok &= set_registers(thread->tid, &thread->registers) &&
              trace(PTRACE_SETSIGMASK, thread->tid, sizeof thread->mask, &thread->mask) == 0;
    }
    return ok;
}

void detach_all(const struct tracee *tracee) {
    for (int i = 0; i < tracee->count; i++) trace(PTRACE_DETACH, tracee->threads[i].tid, 0, NULL);
}

/* Temporary patches of a stopped process's memory, which can be reverted. */

typedef bool mapping_filter(const struct mapping *mapping);

int open_memory(pid_t pid) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/mem", pid);
    int fd = open(path, O_RDWR | O_CLOEXEC);
    if (fd < 0) fail("cannot open %s: %m", path);
    return fd;
}

/*
 * Saves the original bytes and writes `data`. If `data` is NULL, writes the original bytes back, to verify
 * that the memory is writable.
 */
static bool patch_memory(int memory, unsigned long address, size_t size, const void *data,
                         struct memory_patch *patch) {
    unsigned char *original = malloc(size);
    if (original == NULL) return false;
    if (pread(memory, original, size, (off_t)address) != (ssize_t)size ||
        pwrite(memory, data == NULL ? original : data, size, (off_t)address) != (ssize_t)size) {
        free(original);
        return false;
    }
    *patch = (struct memory_patch){.address = address, .size = size, .original = original};
    return true;
}

/* Patches the start of the first mapping that passes `filter`, is large enough and can be written. */
static bool patch_first_mapping(int memory, pid_t pid, mapping_filter *filter, const void *data, size_t size,
                                struct memory_patch *patch) {
    char path[64], line[4608];
    struct mapping mapping;
    bool done = false;
    snprintf(path, sizeof path, "/proc/%d/maps", pid);
    FILE *maps = fopen(path, "re");
    if (maps == NULL) return false;
    while (!done && read_line(line, sizeof line, maps)) {
        if (!parse_mapping(line, &mapping) || !filter(&mapping) || mapping.end - mapping.start < size)
            continue;
        done = patch_memory(memory, mapping.start, size, data, patch);
    }
    fclose(maps);
    return done;
}

static unsigned long executable_code; /* the argument of is_executable_code() */

/*
 * File-backed code is the preferred place for a patch, because a concurrent transfer of the process's private
 * memory never reads those pages. Only the executed file qualifies, which the kernel keeps from being
 * written. A user with write access to a library can discard a patch by truncating the
 * library, and then supply other code.
 */
static bool is_executable_code(const struct mapping *mapping) {
    return strcmp(mapping->permissions, "r-xp") == 0 && mapping->start <= executable_code &&
           executable_code < mapping->end;
}

/* Returns whether the mapping is private code without a backing file, which includes the vDSO. */
static bool is_anonymous_code(const struct mapping *mapping) {
    return mapping->permissions[2] == 'x' && mapping->permissions[3] == 'p' &&
           is_anonymous_mapping(mapping) && strcmp(mapping->name, "[vsyscall]") != 0;
}

/*
 * The data of a patch names the program to execute, so the data must never be in a mapping of a file. The
 * file's owner could replace even a private page, by truncating and rewriting the file.
 */
static bool is_anonymous_data(const struct mapping *mapping) {
    return strncmp(mapping->permissions, "rw", 2) == 0 && mapping->permissions[3] == 'p' &&
           is_anonymous_mapping(mapping);
}

static bool is_stack(const struct mapping *mapping) {
    return is_anonymous_data(mapping) && strcmp(mapping->name, "[stack]") == 0;
}

static bool is_heap(const struct mapping *mapping) {
    return is_anonymous_data(mapping) && strcmp(mapping->name, "[heap]") == 0;
}

bool patch_code(int memory, pid_t pid, const unsigned char *code, size_t size, struct memory_patch *patch) {
    static mapping_filter *const preferred[] = {is_executable_code, is_anonymous_code};
    executable_code = (unsigned long)read_code_address(pid);
    for (size_t i = 0; i < sizeof preferred / sizeof *preferred; i++)
        if (patch_first_mapping(memory, pid, preferred[i], code, size, patch)) return true;
    return fail("process %d has no private executable mapping for code injection", pid);
}

bool reserve_data_patch(int memory, pid_t pid, size_t size, struct memory_patch *patch) {
    static mapping_filter *const preferred[] = {is_stack, is_heap, is_anonymous_data};
    for (size_t i = 0; i < sizeof preferred / sizeof *preferred; i++)
        if (patch_first_mapping(memory, pid, preferred[i], NULL, size, patch)) return true;
    return fail("process %d has no anonymous writable mapping of at least %zu bytes", pid, size);
}

bool write_patch(int memory, const struct memory_patch *patch, const void *data) {
    if (pwrite(memory, data, patch->size, (off_t)patch->address) == (ssize_t)patch->size) return true;
    return fail("cannot write into the program's memory: %m");
}

bool revert_patch(int memory, struct memory_patch *patch) {
    if (patch->original == NULL) return true;
    bool ok = pwrite(memory, patch->original, patch->size, (off_t)patch->address) == (ssize_t)patch->size;
    free(patch->original);
    patch->original = NULL;
    return ok;
}
