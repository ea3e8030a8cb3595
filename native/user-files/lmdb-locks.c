/* LMDB's databases that a program has open when it leaves home. Whoever has one open has a lock for reading
 * on the first byte of its lock file, and a process with a reader one for writing on the byte of its number
 * (mdb_env_setup_locks, mdb_reader_pid). These belong to a process: no other can take them over without a
 * moment in which somebody would take the database for unused. So they become locks of its open file, which
 * have copies. */
#include "lib/errors.h"
#include "lib/traced-process.h"
#include "user-files/user-files.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { MAX_ENVIRONMENTS = 256, DEADLINE_SECONDS = 2 };
/* Where LMDB locks nothing: tells who has it open while somebody else has the first byte. */
static const off_t OPEN_MARKER_OFFSET = 1LL << 40;

/* fcntl, its result into rbx, then pause(2) for ever. */
static const unsigned char FCNTL_CODE[] = {0x0f, 0x05, 0x48, 0x89, 0xc3, 0xb8, SYS_pause,
                                           0,    0,    0,    0x0f, 0x05, 0xeb, 0xf7};

struct lmdb_descriptor {
    pid_t pid, outer_pid; /* as the program knows itself, and here */
    int number, fd;       /* its descriptor, and a copy */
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
    registers.orig_rax = ~0ULL; /* the call that it is in is not begun again here */
    registers.rip = code.address;
    registers.rax = SYS_fcntl;
    registers.rdi = (unsigned long)descriptor->number;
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

/* Only the process itself can change its own locks: it is stopped, and does so. */
static bool set_process_lock(const struct lmdb_descriptor *descriptor, short type, off_t offset) {
    const struct flock range = byte_at(type, offset);
    struct tracee tracee;
    alarm(DEADLINE_SECONDS);
    bool ok = seize_all(&tracee, descriptor->outer_pid) && block_signals(&tracee);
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

/* The first has it for all of them. At no time has nobody a lock on the first byte. */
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
        if (sscanf(*args, "%d:%d:%d", &descriptor->pid, &descriptor->outer_pid, &descriptor->number) != 3)
            die(EXIT_USAGE, "%s: expected PID:OUTER_PID:FD", *args);
        descriptor->fd = copy_descriptor(descriptor->outer_pid, descriptor->number);
        if (descriptor->fd < 0) die(EXIT_REFUSED, "the database's lock file is closed");
    }
    /* Nothing may end this half-way, and nothing hold it for ever. */
    sigfillset(&blocked);
    sigdelset(&blocked, SIGALRM);
    sigprocmask(SIG_SETMASK, &blocked, NULL);
    sigaction(SIGALRM, &action, NULL);
    if (exclusive) lock_exclusively(descriptors, count);
    for (int i = 0; !exclusive && i < count; i++) set_ofd_lock(&descriptors[i], F_RDLCK, 0);
}
