/*
 * Commands of krg-user-files that convert LMDB's locks when a process migrates away from its home node.
 *
 * LMDB is an embedded database library. Every process with an open database read-locks the first byte of the
 * database's lock file. A process that has begun a read transaction also write-locks the byte whose offset is
 * its PID (mdb_env_setup_locks, mdb_reader_pid). These POSIX locks belong to the process. No other process
 * could take them over without a gap, during which LMDB would consider the database unused. The locks are
 * therefore converted to open file description (OFD) locks, which can be passed on by copying the descriptor.
 */
#include "lib/errors.h"
#include "lib/proc.h"
#include "lib/seccomp-filter.h"
#include "lib/traced-process.h"
#include "user-files/user-files.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { MAX_ENVIRONMENTS = 256, DEADLINE_SECONDS = 2 };
/*
 * An offset at which LMDB locks nothing. A read lock here marks a descriptor as having the database open,
 * even though another descriptor holds the lock on the first byte.
 */
static const off_t OPEN_MARKER_OFFSET = 1LL << 40;

/* x86-64 code that makes the prepared fcntl call, stores the result in rbx, and then loops in pause(2). */
static const unsigned char FCNTL_CODE[] = {0x0f, 0x05, 0x48, 0x89, 0xc3, 0xb8, SYS_pause,
                                           0,    0,    0,    0x0f, 0x05, 0xeb, 0xf7};

struct lmdb_descriptor {
    pid_t pid, outer_pid; /* the PID that the process sees, and the PID in this namespace */
    struct process_ref process;
    int number, fd; /* the process's descriptor number, and a local copy */
};

static void on_alarm(int signal_number) {
    (void)signal_number;
}

static struct flock byte_at(short type, off_t offset) {
    return (struct flock){.l_type = type, .l_whence = SEEK_SET, .l_start = offset, .l_len = 1};
}

static bool set_ofd_lock(const struct lmdb_descriptor *descriptor, short type, off_t offset) {
    struct flock range = byte_at(type, offset);
    return fcntl(descriptor->fd, F_OFD_SETLK, &range) == 0;
}

static bool inject_fcntl(const struct tracee *tracee, int memory, const struct lmdb_descriptor *descriptor,
                         const struct flock *range) {
    struct memory_patch code = {0}, data = {0};
    struct user_regs_struct registers = tracee->threads[0].registers;
    bool ignored, ok = patch_code(memory, descriptor->outer_pid, FCNTL_CODE, sizeof FCNTL_CODE, &code) &&
                       reserve_data_patch(memory, descriptor->outer_pid, sizeof *range, &data) &&
                       write_patch(memory, &data, range);
    registers.orig_rax = ~0ULL; /* prevents a restart of the interrupted system call */
    registers.rip = code.address;
    registers.rax = SYS_fcntl;
    registers.rdi = (unsigned long long)descriptor->number;
    registers.rsi = F_SETLK;
    registers.rdx = data.address;
    ok = ok && set_registers(descriptor->outer_pid, &registers) &&
         run_leader(tracee, &ignored) == OUTCOME_IDLE &&
         ptrace(PTRACE_GETREGS, descriptor->outer_pid, NULL, &registers) == 0 &&
         (registers.rbx == 0 || fail("cannot change the database lock: %s", strerror((int)-registers.rbx)));
    revert_patch(memory, &data);
    revert_patch(memory, &code);
    return ok;
}

/* Returns the number of seccomp filters, or -1 for strict mode or a process that has exited. */
static long count_seccomp_filters(pid_t pid) {
    static char status[16384];
    if (read_proc(pid, "status", status, sizeof status) <= 0 || strstr(status, "\nSeccomp:\t1") != NULL)
        return -1;
    const char *line = strstr(status, "\nSeccomp_filters:");
    return line == NULL ? 0 : atol(line + strlen("\nSeccomp_filters:"));
}

/*
 * A process can join the tree or install a filter after the preflight. Such a filter stays in force, and
 * could kill the process for an injected call.
 */
static bool allows_injected_calls(pid_t pid) {
    return count_seccomp_filters(pid) == count_seccomp_filters(getpid()) || has_only_krgrun_filter(pid) ||
           fail("cannot convert the LMDB lock of process %d: the process has a seccomp filter of its own",
                pid);
}

/*
 * Only a process itself can change its POSIX locks, so this stops the process with ptrace and injects the
 * fcntl call.
 */
static bool set_process_lock(const struct lmdb_descriptor *descriptor, short type, off_t offset) {
    const struct flock range = byte_at(type, offset);
    struct tracee tracee;
    alarm(DEADLINE_SECONDS);
    bool ok = seize_verified(&tracee, descriptor->process) && allows_injected_calls(descriptor->outer_pid) &&
              block_signals(&tracee);
    int memory = ok ? open_memory(descriptor->outer_pid) : -1;
    ok = memory >= 0 && inject_fcntl(&tracee, memory, descriptor, &range);
    if (memory >= 0) close(memory);
    restore_threads(&tracee);
    detach_all(&tracee);
    return ok;
}

static bool is_locked_by(const struct lmdb_descriptor *descriptor, off_t offset) {
    struct flock range = byte_at(F_WRLCK, offset);
    return fcntl(descriptor->fd, F_OFD_GETLK, &range) == 0 && range.l_type != F_UNLCK &&
           range.l_pid == descriptor->outer_pid;
}

static void restore_shared_locks(const struct lmdb_descriptor *descriptors, int count) {
    for (int i = 0; i < count; i++) set_process_lock(&descriptors[i], F_RDLCK, 0);
    set_ofd_lock(descriptors, F_UNLCK, 0);
}

/*
 * Replaces the processes' read locks with one OFD write lock, which the first descriptor holds for all of
 * them. The first byte is never unlocked in between.
 */
static void lock_exclusively(const struct lmdb_descriptor *descriptors, int count) {
    bool ok = set_ofd_lock(descriptors, F_RDLCK, 0);
    for (int i = 0; i < count; i++) ok = ok && set_process_lock(&descriptors[i], F_UNLCK, 0);
    if (!ok || !set_ofd_lock(descriptors, F_WRLCK, 0)) {
        restore_shared_locks(descriptors, count);
        die(EXIT_REFUSED, "%s", ok ? "another process has the database open" : failure());
    }
    for (int i = 0; i < count; i++) {
        set_ofd_lock(&descriptors[i], F_RDLCK, OPEN_MARKER_OFFSET);
        if (is_locked_by(&descriptors[i], descriptors[i].pid) &&
            set_process_lock(&descriptors[i], F_UNLCK, descriptors[i].pid))
            set_ofd_lock(&descriptors[i], F_WRLCK, descriptors[i].pid);
    }
}

void set_lmdb_exclusive(bool exclusive, char *const *args) {
    static struct lmdb_descriptor descriptors[MAX_ENVIRONMENTS];
    struct sigaction action = {.sa_handler = on_alarm};
    sigset_t blocked;
    int count = 0;
    for (; *args != NULL && count < MAX_ENVIRONMENTS; args++, count++) {
        struct lmdb_descriptor *descriptor = &descriptors[count];
        if (sscanf(*args, "%d:%d:%d", &descriptor->pid, &descriptor->outer_pid, &descriptor->number) != 3 ||
            !parse_process_ref(descriptor->outer_pid, *args, &descriptor->process))
            die(EXIT_USAGE, "%s: expected PID:OUTER_PID:FD@START_TICKS/UID", *args);
        descriptor->fd = copy_verified_descriptor(descriptor->outer_pid, descriptor->number, *args);
        if (descriptor->fd < 0) die(EXIT_REFUSED, "the database's lock file is closed");
    }
    /*
     * Block all signals, so that the conversion is not aborted halfway. Only the SIGALRM timeout may
     * interrupt a wait.
     */
    sigfillset(&blocked);
    sigdelset(&blocked, SIGALRM);
    sigprocmask(SIG_SETMASK, &blocked, NULL);
    sigaction(SIGALRM, &action, NULL);
    if (exclusive) lock_exclusively(descriptors, count);
    for (int i = 0; !exclusive && i < count; i++) set_ofd_lock(&descriptors[i], F_RDLCK, 0);
}
