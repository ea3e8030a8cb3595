/*
 * Sets up write tracking for krg-precopy, to find the pages that a running process modifies. Only the process
 * itself can create a userfaultfd for its memory, so one of its threads is stopped with ptrace and runs a
 * small stub. The stub ends by restoring the thread's registers and jumping back, so the thread recovers even
 * if krg-precopy is killed midway.
 */
#include "migration/precopy/tracker.h"

#include "base/files/read-line.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "migration/memory/mappings.h"
#include "migration/memory/page-flags.h"
#include "migration/tracing/short-transfers.h"
#include "migration/tracing/traced-process.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/ptrace.h>
#include <sys/user.h>
#include <sys/wait.h>
#include <unistd.h>

/* Definitions from linux/userfaultfd.h. Older headers lack the features WP_UNPOPULATED and WP_ASYNC. */
struct uffd_api {
    uint64_t api, features, ioctls;
};
struct uffd_registration {
    uint64_t start, length, mode, ioctls;
};
#define UFFDIO_API _IOWR(0xAA, 0x3F, struct uffd_api)
struct uffd_range {
    uint64_t start, length;
};
#define UFFDIO_REGISTER _IOWR(0xAA, 0x00, struct uffd_registration)
#define UFFDIO_UNREGISTER _IOR(0xAA, 0x01, struct uffd_range)
enum { REGISTER_MODE_WP = 2, WP_UNPOPULATED = 1 << 13, WP_ASYNC = 1 << 15 };

/*
 * The stub. It creates a userfaultfd with O_CLOEXEC, O_NONBLOCK and UFFD_USER_MODE_ONLY (which needs no
 * privilege), and closes it again. It then restores the signal mask and registers from the struct
 * saved_context at track_before, and jumps back. The stub does not touch the stack.
 */
__asm__(".pushsection .rodata\n"
        "track_start:\n"
        "    mov $0x80801, %edi\n"
        "    mov $323, %eax\n" /* userfaultfd */
        "    syscall\n"
        "    mov %eax, %edi\n"
        "    mov $3, %eax\n" /* close */
        "    syscall\n"
        "    mov $2, %edi\n" /* SIG_SETMASK */
        "    lea track_before(%rip), %rsi\n"
        "    xor %edx, %edx\n"
        "    mov $8, %r10d\n"
        "    mov $14, %eax\n" /* rt_sigprocmask */
        "    syscall\n"
        "    mov track_before+8(%rip), %rdi\n"
        "    mov track_before+16(%rip), %rsi\n"
        "    mov track_before+24(%rip), %rdx\n"
        "    mov track_before+32(%rip), %r10\n"
        "    mov track_before+40(%rip), %rcx\n"
        "    mov track_before+48(%rip), %r11\n"
        "    mov track_before+72(%rip), %eax\n"
        "    add $127, %al\n" /* restores the overflow flag */
        "    sahf\n"
        "    mov track_before+56(%rip), %rax\n"
        "    jmp *track_before+64(%rip)\n"
        "    .balign 8\n"
        "track_before:\n"
        "track_end:\n"
        ".popsection\n");
extern const unsigned char track_start[], track_end[];
enum { STUB_SYSCALLS = 3, MAX_STUB_BYTES = 256 };

struct saved_context {
    uint64_t mask, rdi, rsi, rdx, r10, rcx, r11, rax, rip;
    uint8_t overflow, flags; /* loaded into al and ah */
};

/*
 * Kernel-internal error codes, from ERESTARTSYS to ERESTART_RESTARTBLOCK (linux/errno.h). They appear as the
 * result of an interrupted system call and determine how the call is restarted.
 */
enum { RESTART_FIRST = 512, RESTART_NOHAND = 514, RESTART_BLOCK = 516 };
enum { CALL_SEMOP = 65, CALL_RESTART = 219, CALL_EPOLL_WAIT = 232, CALL_EPOLL_PWAIT = 281 };
static const long TRACE_OPTIONS = PTRACE_O_TRACESYSGOOD | PTRACE_O_TRACEEXEC;
static const unsigned INJECT_TIMEOUT_S = 3;

struct seized_thread {
    pid_t pid, tid;
    struct user_regs_struct registers; /* the registers to resume with */
    uint64_t mask;
    int memory;
    unsigned long code;
};

static void on_alarm(int number) {
    (void)number; /* the signal only interrupts waitpid(2) */
}

static bool wait_for_stop(const struct seized_thread *seized, int *status) {
    if (waitpid(seized->tid, status, __WALL) < 0)
        return fail("thread %d did not stop: %s", seized->tid,
                    errno == EINTR ? "timed out" : strerror(errno));
    return WIFSTOPPED(*status) || fail("thread %d exited", seized->tid);
}

/*
 * Stops the thread with PTRACE_INTERRUPT and waits for that stop. Signals that arrive in the meantime are
 * delivered normally.
 */
static bool interrupt(const struct seized_thread *seized, bool is_stopped) {
    int status;
    if (ptrace(PTRACE_INTERRUPT, seized->tid, NULL, NULL) != 0 ||
        (is_stopped && control_thread(PTRACE_CONT, seized->tid, NULL) != 0))
        return fail("cannot stop thread %d: %m", seized->tid);
    while (wait_for_stop(seized, &status)) {
        if (status >> 16 == PTRACE_EVENT_STOP)
            return is_stopped || WSTOPSIG(status) == SIGTRAP || fail("process %d is stopped", seized->pid);
        if (control_thread(PTRACE_CONT, seized->tid, (void *)(long)WSTOPSIG(status)) != 0)
            return fail("cannot continue thread %d: %m", seized->tid);
    }
    return false;
}

/*
 * A ptrace stop makes epoll_wait, epoll_pwait and semop fail with EINTR, although no signal has arrived.
 * Restart such a call instead, with its timeout reduced by the `asleep_ms` that the thread has already
 * waited.
 */
static void restart_interrupted_wait(struct user_regs_struct *registers, long asleep_ms) {
    bool polls = registers->orig_rax == CALL_EPOLL_WAIT || registers->orig_rax == CALL_EPOLL_PWAIT;
    int timeout = (int)registers->r10;
    if ((long)registers->rax != -EINTR || (!polls && registers->orig_rax != CALL_SEMOP)) return;
    registers->rax = (unsigned long)-RESTART_NOHAND;
    if (polls && timeout > 0) registers->r10 = timeout > asleep_ms ? (unsigned long)(timeout - asleep_ms) : 0;
}

static bool seize_thread(struct seized_thread *seized, long asleep_ms) {
    /*
     * Seccomp stays in force, because the other threads keep running and can replace the stub. The filters
     * of processes that may migrate allow the stub's calls.
     */
    if (ptrace(PTRACE_SEIZE, seized->tid, NULL, (void *)TRACE_OPTIONS) != 0)
        return fail("cannot trace thread %d of process %d: %m", seized->tid, seized->pid);
    if (!interrupt(seized, false)) return false;
    if (ptrace(PTRACE_GETREGS, seized->tid, NULL, &seized->registers) != 0 ||
        ptrace(PTRACE_GETSIGMASK, seized->tid, (void *)sizeof seized->mask, &seized->mask) != 0)
        return fail("cannot read the registers of thread %d: %m", seized->tid);
    if (seized->registers.cs != 0x33) return fail("process %d runs 32-bit code", seized->pid);
    restart_interrupted_wait(&seized->registers, asleep_ms);
    return true;
}

/*
 * Computes the state in which the kernel would return the thread to user space. For an interrupted system
 * call that must restart, the thread resumes at the syscall instruction.
 */
static struct saved_context save_context(const struct seized_thread *seized) {
    const struct user_regs_struct *registers = &seized->registers;
    struct saved_context saved_context = {.mask = seized->mask,
                                          .rdi = registers->rdi,
                                          .rsi = registers->rsi,
                                          .rdx = registers->rdx,
                                          .r10 = registers->r10,
                                          .rcx = registers->rcx,
                                          .r11 = registers->r11,
                                          .rax = registers->rax,
                                          .rip = registers->rip};
    long result = -(long)registers->rax;
    if ((long)registers->orig_rax >= 0 && result >= RESTART_FIRST && result <= RESTART_BLOCK) {
        saved_context.rax = result == RESTART_BLOCK ? CALL_RESTART : registers->orig_rax;
        saved_context.rip -= 2;
    }
    saved_context.flags = (uint8_t)(registers->eflags | 2);
    saved_context.overflow = (registers->eflags >> 11 & 1) != 0;
    return saved_context;
}

/*
 * Finds `size` zero bytes at the end of a code mapping, in the padding that follows the code and is never
 * executed or read. Stubs left by a killed krg-precopy are skipped, because a thread may still be running
 * them. Returns the address, or 0.
 */
static unsigned long find_padding(int memory, const struct mapping *mapping, size_t size) {
    static const char ZEROS[MAX_STUB_BYTES];
    char existing[MAX_STUB_BYTES];
    unsigned long at = (mapping->end - size) & ~15UL;
    for (; at >= mapping->end - KRG_PAGE_BYTES; at = (at - size) & ~15UL) {
        if (pread(memory, existing, size, (off_t)at) != (ssize_t)size) return 0;
        if (memcmp(existing, ZEROS, size) == 0) return at;
        if (memcmp(existing, track_start, size - sizeof(struct saved_context)) != 0) return 0;
    }
    return 0;
}

static bool find_stub_address(struct seized_thread *seized, size_t size) {
    char path[64], line[4608];
    struct mapping mapping;
    snprintf(path, sizeof path, "/proc/%d/maps", seized->pid);
    FILE *maps = fopen(path, "re");
    while (maps != NULL && seized->code == 0 && read_line(line, sizeof line, maps))
        if (parse_mapping(line, &mapping) && mapping.inode != 0 && strcmp(mapping.permissions, "r-xp") == 0)
            seized->code = find_padding(seized->memory, &mapping, size);
    if (maps != NULL) fclose(maps);
    return seized->code != 0 || fail("process %d has no space for code injection", seized->pid);
}

/* Runs the thread until its next system call returns, and stores the call's result. */
static bool run_syscall(struct seized_thread *seized, long *result) {
    struct user_regs_struct registers;
    for (int stops = 0, status = 0; stops < 2;) {
        /* After the delivery of a SIGSTOP, the kernel stops the thread at the detach, unless a SIGCONT
         * follows. */
        const long delivered = status >> 8 == SIGSTOP ? SIGSTOP : 0;
        if (control_thread(PTRACE_SYSCALL, seized->tid, (void *)delivered) != 0)
            return fail("cannot continue thread %d: %m", seized->tid);
        if (!wait_for_stop(seized, &status)) return false;
        if (WSTOPSIG(status) == (SIGTRAP | 0x80)) stops++;
    }
    if (ptrace(PTRACE_GETREGS, seized->tid, NULL, &registers) != 0)
        return fail("cannot read the registers of thread %d: %m", seized->tid);
    *result = (long)registers.rax;
    return true;
}

static bool enter_stub(struct seized_thread *seized, size_t size) {
    unsigned char code[MAX_STUB_BYTES];
    static const uint64_t ALL_SIGNALS = ~0ULL;
    struct user_regs_struct registers = seized->registers;
    struct saved_context saved_context = save_context(seized);
    memcpy(code, track_start, size - sizeof saved_context);
    memcpy(code + size - sizeof saved_context, &saved_context, sizeof saved_context);
    if (pwrite(seized->memory, code, size, (off_t)seized->code) != (ssize_t)size)
        return fail("cannot write into the program's memory: %m");
    registers.orig_rax = ~0ULL; /* prevents a system call restart */
    registers.rip = seized->code;
    if (control_thread(PTRACE_SETREGS, seized->tid, &registers) != 0)
        return fail("cannot set the registers of thread %d: %m", seized->tid);
    /*
     * Block signals only after the registers point at the stub, which restores the mask even if this process
     * dies.
     */
    return ptrace(PTRACE_SETSIGMASK, seized->tid, (void *)sizeof ALL_SIGNALS, &ALL_SIGNALS) == 0 ||
           fail("cannot block signals in thread %d: %m", seized->tid);
}

/*
 * Runs the stub, and duplicates the userfaultfd with pidfd_getfd(2) before the stub closes it. Returns the
 * duplicate, or -1.
 */
static int run_stub(struct seized_thread *seized, size_t size) {
    long target_fd = -1, ignored;
    if (!enter_stub(seized, size) || !run_syscall(seized, &target_fd)) return -1;
    int pidfd = pidfd_open(seized->pid);
    int local_fd = target_fd < 0 ? -1 : pidfd_getfd(pidfd, (int)target_fd);
    if (target_fd < 0)
        fail("cannot create a userfaultfd in process %d: %s", seized->pid, strerror((int)-target_fd));
    else if (local_fd < 0) fail("cannot get the userfaultfd of process %d: %m", seized->pid);
    close(pidfd);
    bool ok = true;
    for (int call = 1; call < STUB_SYSCALLS && ok; call++) ok = run_syscall(seized, &ignored);
    /*
     * Restore the registers in a PTRACE_INTERRUPT stop. From that kind of stop, the kernel itself restarts
     * the interrupted system call and delivers pending signals.
     */
    if (ok && interrupt(seized, true) &&
        control_thread(PTRACE_SETREGS, seized->tid, &seized->registers) == 0) {
        static const char ZEROS[MAX_STUB_BYTES];
        if (pwrite(seized->memory, ZEROS, size, (off_t)seized->code) != (ssize_t)size) ok = false;
    }
    return local_fd;
}

static bool enable_async_wp(int tracker) {
    struct uffd_api api = {0xAA, WP_ASYNC | WP_UNPOPULATED, 0};
    return ioctl(tracker, UFFDIO_API, &api) == 0 || fail("the kernel does not support dirty page tracking");
}

bool tracker_check(void) {
    int tracker = (int)syscall(SYS_userfaultfd, 0x80801);
    return tracker < 0 ? fail("userfaultfd is unavailable: %m") : enable_async_wp(tracker);
}

/*
 * Opens the memory once the thread is stopped. From then on, the process cannot execute another program
 * without killing the thread. Also aborts a restartable sequence, or continues a transfer, that the stop has
 * cut short.
 */
static bool open_stopped_memory(struct seized_thread *seized, const struct process_handle *process) {
    char thread[32];
    snprintf(thread, sizeof thread, "task/%d", seized->tid);
    if (faccessat(process->directory, thread, F_OK, 0) != 0) return fail("thread %d exited", seized->tid);
    if ((seized->memory = open_process_memory(process, "mem", O_RDWR)) < 0) return false;
    if (!abort_rseq(seized->tid, &seized->registers)) return false;
    continue_short_transfer(seized->tid, &seized->registers);
    return control_thread(PTRACE_SETREGS, seized->tid, &seized->registers) == 0 ||
           fail("cannot set the registers of thread %d: %m", seized->tid);
}

int tracker_open(struct process_ref ref, pid_t tid, long asleep_ms, int *memory) {
    struct sigaction alarm_action = {.sa_handler = on_alarm};
    struct seized_thread seized = {.pid = ref.pid, .tid = tid, .memory = -1};
    struct process_handle process;
    size_t size = (size_t)(track_end - track_start) + sizeof(struct saved_context);
    int tracker = -1;
    if (size > MAX_STUB_BYTES || !open_process(&process, ref)) return -1;
    sigaction(SIGALRM, &alarm_action, NULL);
    alarm(INJECT_TIMEOUT_S);
    if (seize_thread(&seized, asleep_ms) && open_stopped_memory(&seized, &process) &&
        find_stub_address(&seized, size))
        tracker = run_stub(&seized, size);
    ptrace(PTRACE_DETACH, tid, NULL, NULL);
    alarm(0);
    close_process(&process);
    *memory = seized.memory;
    if (tracker >= 0 && enable_async_wp(tracker)) return tracker;
    if (tracker >= 0) close(tracker);
    if (seized.memory >= 0) close(seized.memory);
    return -1;
}

bool tracker_watch(int tracker, uint64_t start, uint64_t end) {
    struct uffd_registration registration = {start, end - start, REGISTER_MODE_WP, 0};
    return ioctl(tracker, UFFDIO_REGISTER, &registration) == 0;
}

void tracker_unwatch(int tracker, uint64_t start, uint64_t end) {
    const struct uffd_range part = {start, end - start};
    ioctl(tracker, UFFDIO_UNREGISTER, &part);
}
