/*
 * Part of krg-ctty.so, which is preloaded into `criu restore`. Keeps the POSIX locks on mapped files.
 *
 * A restored process takes its locks, and then maps each file through a temporary descriptor. Closing that
 * descriptor releases all of the process's POSIX locks on the file. By then, the process runs only CRIU's
 * restorer code, which calls no library. Each process therefore records its locks, and CRIU's main process
 * makes the processes take the locks again, before CRIU reports that the tree is restored. The file server
 * still holds its copies at that point, so no other process can take a lock in between.
 *
 * In a sandbox, the file server ignores the close (sandbox/homefs/home/incoming-locks.h), and nothing is
 * recorded.
 */
#include "migration/preload/posix-locks.h"

#include "base/system/no-libc.h"
#include "migration/preload/terminal-queues.h"

#include <errno.h>
#include <signal.h>
#include <stdbool.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/user.h>
#include <sys/wait.h>
#include <unistd.h>

__attribute__((visibility("default"))) ssize_t write(int fd, const void *data, size_t size);

enum { MAX_LOCKS = 65536, RED_ZONE_BYTES = 128, SYSCALL_INSTRUCTION_BYTES = 2, MAX_NOTIFICATION_BYTES = 64 };

struct taken_lock {
    int pid, fd;
    union {
        struct flock range;
        long words[sizeof(struct flock) / sizeof(long)];
    };
};

/* Shared by CRIU and the processes that it creates. The restorer code unmaps the table. */
static struct lock_table {
    unsigned count;
    struct taken_lock locks[MAX_LOCKS];
} *table;

__attribute__((constructor)) static void create_table(void) {
    const long arguments[6] = {
        0, sizeof *table, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0};
    long address = preload_syscall6(SYS_mmap, arguments);
    if (address > 0) table = (struct lock_table *)address;
}

long record_posix_lock(int fd, const struct flock *range) {
    if (preload_getenv("KRG_SANDBOX=") != NULL) return 0;
    unsigned index = table == NULL ? MAX_LOCKS : __atomic_fetch_add(&table->count, 1, __ATOMIC_SEQ_CST);
    if (index >= MAX_LOCKS) return -ENOLCK;
    table->locks[index] =
        (struct taken_lock){.pid = (int)preload_syscall(SYS_getpid, 0, 0, 0, 0), .fd = fd, .range = *range};
    return 0;
}

static bool trace(int request, int pid, long address, long data) {
    return preload_syscall(SYS_ptrace, request, pid, address, data) == 0;
}

/* Runs a traced process until it enters or leaves a system call. Signals are passed on. */
static bool await_syscall_stop(int pid, struct user_regs_struct *registers) {
    for (;;) {
        int status = 0;
        long result = preload_syscall(SYS_wait4, pid, (long)&status, __WALL, 0);
        if (result == -EINTR) continue;
        if (result < 0 || !WIFSTOPPED(status)) return false;
        int signal_number = status >> 16 == 0 ? WSTOPSIG(status) : 0;
        if (signal_number == SIGTRAP) return trace(PTRACE_GETREGS, pid, 0, (long)registers);
        if (!trace(PTRACE_SYSCALL, pid, 0, signal_number)) return false;
    }
}

/*
 * The process waits in futex(2) for the next stage of the restore. Interrupts that call, replaces its
 * repetition with fcntl(2), and then lets the process repeat the call.
 */
static bool take_again(const struct taken_lock *lock) {
    struct user_regs_struct waiting, call;
    const int pid = lock->pid;
    bool was_traced = !trace(PTRACE_SEIZE, pid, 0, 0); /* CRIU already traces the root of the tree */
    if (!trace(PTRACE_INTERRUPT, pid, 0, 0) || !await_syscall_stop(pid, &waiting)) return false;
    call = waiting;
    call.orig_rax = SYS_fcntl;
    call.rdi = (unsigned)lock->fd;
    call.rsi = F_SETLK;
    call.rdx = waiting.rsp - RED_ZONE_BYTES - sizeof lock->words;
    for (size_t i = 0; i < sizeof lock->words / sizeof(long); i++)
        if (!trace(PTRACE_POKEDATA, pid, (long)(call.rdx + i * sizeof(long)), lock->words[i])) return false;
    if (!trace(PTRACE_SETREGS, pid, 0, (long)&call) || !trace(PTRACE_SYSCALL, pid, 0, 0) ||
        !await_syscall_stop(pid, &call))
        return false;
    waiting.rax = waiting.orig_rax;
    waiting.rip -= SYSCALL_INSTRUCTION_BYTES;
    return trace(PTRACE_SETREGS, pid, 0, (long)&waiting) &&
           trace(was_traced ? PTRACE_CONT : PTRACE_DETACH, pid, 0, 0) && call.rax == 0;
}

/* Whether the data is CRIU's RPC notification of the stage post-restore. */
static bool announces_post_restore(const char *data, size_t size) {
    static const char STAGE[] = "\x0a\x0cpost-restore"; /* field 1 of criu_notify, and its length */
    const size_t length = sizeof STAGE - 1;
    for (size_t start = 0; size <= MAX_NOTIFICATION_BYTES && start + length <= size; start++) {
        size_t matched = 0;
        while (matched < length && data[start + matched] == STAGE[matched]) matched++;
        if (matched == length) return true;
    }
    return false;
}

/* Blocks SIGCHLD, because CRIU's handler would collect the stops and report them as failures. */
static bool take_all_again(void) {
    const unsigned long child_signal = 1UL << (SIGCHLD - 1);
    unsigned long mask = 0;
    bool ok = true;
    preload_syscall(SYS_rt_sigprocmask, SIG_BLOCK, (long)&child_signal, (long)&mask, sizeof mask);
    for (unsigned i = 0; ok && i < table->count && i < MAX_LOCKS; i++) ok = take_again(&table->locks[i]);
    preload_syscall(SYS_rt_sigprocmask, SIG_SETMASK, (long)&mask, 0, sizeof mask);
    return ok;
}

/* A notification that cannot be sent makes CRIU undo the restore. */
ssize_t write(int fd, const void *data, size_t size) {
    if (table != NULL && announces_post_restore(data, size) && table->count > 0 && !take_all_again())
        return preload_set_errno(-ENOLCK);
    return preload_set_errno(write_verbatim(fd, data, size));
}
