/* Denies writes to the programs that guests execute. See busy-programs.h. */
#include "sandbox/homefs/home/busy-programs.h"

#include "base/io/passed-descriptor.h"
#include "base/process/daemon.h"
#include "sandbox/homefs/common/mapping-helper.h"
#include "sandbox/homefs/common/syscalls.h"
#include "sandbox/homefs/home/proc-path.h"

#include <errno.h>
#include <fcntl.h>
#include <link.h>
#include <linux/capability.h>
#include <poll.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* Holders are outside the limits of the user's cgroup. */
enum { MAX_HOLDERS = 256 };
enum { HOLDER_TIMEOUT_MS = 30000, BUSY_PAUSE_MS = 5, MAX_BUSY_ATTEMPTS = 200 };
enum { PAGE_BYTES = 4096 };
#define HELPER_NAME "krg-busy"

/* ---- the helper, which assumes that the server is compromised ---- */

/* AddressSanitizer would report the padding between global variables. */
__attribute__((no_sanitize("address"))) static void copy_words(long *to, const volatile long *from,
                                                               size_t bytes) {
    for (size_t i = 0; i < bytes / sizeof *to; i++) to[i] = from[i];
}

/*
 * Replaces the mappings of this program with anonymous copies, because the kernel changes /proc/PID/exe only
 * when the previous file is no longer mapped. A callback of dl_iterate_phdr(3), whose first object is the
 * program. Returns 1, or -1 on failure.
 */
static int detach_from_program(struct dl_phdr_info *program, size_t size, void *unused) {
    (void)size, (void)unused;
    for (const Elf64_Phdr *at = program->dlpi_phdr; at < program->dlpi_phdr + program->dlpi_phnum; at++) {
        uintptr_t start = program->dlpi_addr + at->p_vaddr, end = start + at->p_filesz;
        void *first = (void *)(start / PAGE_BYTES * PAGE_BYTES);
        size_t bytes = (end + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES - (uintptr_t)first;
        if (at->p_type == PT_GNU_RELRO)
            mprotect(first, end / PAGE_BYTES * PAGE_BYTES - (uintptr_t)first, PROT_READ);
        if (at->p_type != PT_LOAD) continue;
        int access = PROT_READ | (at->p_flags & PF_W ? PROT_WRITE : 0) | (at->p_flags & PF_X ? PROT_EXEC : 0);
        void *copy = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        if (copy == MAP_FAILED) return -1;
        copy_words(copy, first, bytes);
        if (mprotect(copy, bytes, access) != 0 ||
            mremap(copy, bytes, bytes, MREMAP_MAYMOVE | MREMAP_FIXED, first) == MAP_FAILED)
            return -1;
    }
    return 1;
}

/* The helper keeps each holder's descriptors, so that it can replace a holder that is killed. */
static struct holder {
    pid_t pid;
    int hold, file;
} holders[MAX_HOLDERS];
static size_t holder_count;

/* Replies on `hold` with an errno value, and exits when the server closes `hold`. */
static _Noreturn void run_holder(int hold, int file) {
    char title[] = HELPER_NAME;
    /* The call also sets the bounds of the memory areas, of which only the command line matters here. */
    const uint64_t start = (uintptr_t)title, end = start + sizeof title;
    struct prctl_mm_map map = {start,        end,           end, end, end, end,
                               end,          start,         end, end, end, .exe_fd = (uint32_t)file,
                               .auxv = NULL, .auxv_size = 0};
    int error = prctl(PR_SET_MM, PR_SET_MM_MAP, &map, sizeof map, 0) == 0 ? 0 : errno;
    close(file);
    send_with_fd(hold, &error, sizeof error, -1); /* the server reads only the first holder's reply */
    while (error == 0 && poll(&(struct pollfd){.fd = hold, .events = POLLIN}, 1, -1) < 0) continue;
    _exit(0);
}

static void close_holder(const struct holder *holder) {
    close(holder->hold);
    close(holder->file);
}

/* Takes over the descriptors of `holder`. The table must have a free entry. */
static void fork_holder(int server, struct holder holder) {
    holder.pid = fork();
    if (holder.pid == 0) {
        close(server);
        for (size_t i = 0; i < holder_count; i++) close_holder(&holders[i]);
        run_holder(holder.hold, holder.file);
    }
    if (holder.pid > 0) holders[holder_count++] = holder;
    else close_holder(&holder);
}

/* Holders block all signals but SIGKILL. Any other fatal signal is a crash, which would only recur. */
static void reap_holder(int server, pid_t pid, int status) {
    for (size_t i = 0; i < holder_count; i++) {
        const struct holder ended = holders[i];
        if (ended.pid != pid) continue;
        holders[i] = holders[--holder_count];
        if (WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL) fork_holder(server, ended);
        else close_holder(&ended);
        return;
    }
}

/* Receives the file on `hold`. Closing `hold` without a reply tells the server that no holder has started. */
static void accept_request(int server, int hold, size_t max_holders) {
    int file, unused;
    if (holder_count < max_holders && receive_with_fd(hold, &unused, sizeof unused, &file) == 0)
        fork_holder(server, (struct holder){.hold = hold, .file = file});
    else close(hold);
}

static void interrupt_wait(int number) {
    (void)number;
}

static _Noreturn void run_helper(int server, const struct user *user, uint64_t capabilities) {
    sigset_t blocked, waiting;
    set_helper_title(HELPER_NAME);
    close_all_except(STDIN_FILENO, &server, 1);
    sigfillset(&blocked);
    sigprocmask(SIG_SETMASK, &blocked, NULL);
    waiting = blocked;
    sigdelset(&waiting, SIGCHLD);
    signal(SIGCHLD, interrupt_wait);
    /* A security policy can forbid executable anonymous memory, and an exit would end the server. */
    const size_t max_holders = dl_iterate_phdr(detach_from_program, NULL) == 1 ? MAX_HOLDERS : 0;
    if (!switch_credentials(user, capabilities | 1ULL << CAP_CHECKPOINT_RESTORE) ||
        !allow_busy_helper_syscalls())
        _exit(1);
    for (;;) {
        char byte;
        int hold, status;
        int ready = ppoll(&(struct pollfd){.fd = server, .events = POLLIN}, 1, NULL, &waiting);
        for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) reap_holder(server, pid, status);
        if (ready <= 0) continue;
        if (receive_with_fd(server, &byte, 1, &hold) != 0) _exit(0);
        accept_request(server, hold, max_holders);
    }
}

/* ---- the server ---- */

static int helper = -1;

bool start_busy_helper(const struct user *user, uint64_t capabilities) {
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) return false;
    pid_t pid = fork();
    if (pid == 0) run_helper(ends[1], user, capabilities);
    close(ends[1]);
    helper = ends[0];
    return pid > 0;
}

int busy_helper_descriptor(void) {
    return helper;
}

static bool has_prefix(const char *text, const char *prefix) {
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

bool is_guarded_program(int file) {
    static const char *const PACKAGED[] = {"/usr/bin/",   "/usr/sbin/",    "/usr/lib/",
                                           "/usr/lib64/", "/usr/libexec/", "/bin/",
                                           "/sbin/",      "/lib/",         "/lib64/"};
    char path[16] = "";
    struct stat status;
    if (fstat(file, &status) != 0 || !S_ISREG(status.st_mode) || (status.st_mode & 0111) == 0) return false;
    if (status.st_uid != 0 || readlink(proc_path(file), path, sizeof path - 1) < 0) return true;
    for (size_t i = 0; i < sizeof PACKAGED / sizeof *PACKAGED; i++)
        if (has_prefix(path, PACKAGED[i])) return false;
    return true;
}

/* Returns the holder's errno value, or EAGAIN if no holder has started. */
static int start_holder(int file, int *hold) {
    int ends[2], error = 0;
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) return EAGAIN;
    bool is_sent =
        send_with_fd(ends[0], &error, sizeof error, file) == 0 && send_with_fd(helper, "", 1, ends[1]) == 0;
    close(ends[1]);
    if (!is_sent || poll(&(struct pollfd){.fd = ends[0], .events = POLLIN}, 1, HOLDER_TIMEOUT_MS) != 1 ||
        read(ends[0], &error, sizeof error) != (ssize_t)sizeof error)
        error = EAGAIN;
    if (error == 0) *hold = ends[0];
    else close(ends[0]);
    return error;
}

int deny_writes(int file, int *hold) {
    char magic[SELFMAG];
    int error, attempts = 0;
    *hold = 0;
    if (helper < 0 || pread(file, magic, SELFMAG, 0) != SELFMAG || memcmp(magic, ELFMAG, SELFMAG) != 0 ||
        faccessat(file, "", X_OK, AT_EMPTY_PATH | AT_EACCESS) != 0)
        return 0;
    /* The user may execute the file, so EACCES means that the file has a writer. */
    do error = start_holder(file, hold);
    while (error == EACCES && await_busy_file(&attempts));
    return error == EACCES ? -ETXTBSY : error == EAGAIN ? 0 : -error;
}

bool await_busy_file(int *attempts) {
    if (++*attempts > MAX_BUSY_ATTEMPTS) return false;
    poll(NULL, 0, BUSY_PAUSE_MS);
    return true;
}
