/*
 * Fuzzes the code in `criu restore` that reads krg's additions to the images: the list of prctl(2) calls, and
 * the status in a zombie's name. The kernel is simulated. A list may cause only the four known calls, and
 * only in the thread that CRIU is resuming. The input is a u8 of `enum flag`, a u8 ordinal of the system call
 * that fails, and the list, which also serves as the name.
 *
 * Covers: migration/preload/prctl-settings.c migration/preload/zombies.c
 */
#include "base/system/no-libc.h"
#include "isolation.h"

#include <stdlib.h>

static long simulate_call(long number, const long *arguments);
#define preload_syscall6 simulate_call
#define preload_syscall(number, ...) simulate_call(number, (const long[6]){__VA_ARGS__})
#define preload_syscall5 preload_syscall
#include "migration/preload/prctl-settings.c"

#define prctl preloaded_prctl
#define kill preloaded_kill
#include "migration/preload/zombies.c"

enum flag { IS_COMPAT = 1, IS_OLD_KERNEL = 2 };
enum { THREAD = 1 };

static uint8_t flags;
static int calls_until_failure;
static struct reader list;
static struct user_regs_struct thread;

int criu_get_image_dir(void) {
    return 0;
}

/* The thread may only enter rt_sigreturn(2) again, or make a known call. */
static void run_thread(void) {
    const bool is_compat = (flags & IS_COMPAT) != 0;
    const unsigned long option = is_compat ? thread.rbx : thread.rdi;
    if (thread.orig_rax == (is_compat ? COMPAT_RT_SIGRETURN : SYS_rt_sigreturn)) {
        thread.rax = -ENOSYS;
        return;
    }
    REQUIRE(thread.orig_rax == (is_compat ? CALL_PRCTL.compat : CALL_PRCTL.native));
    REQUIRE(option == PR_SET_TIMERSLACK || option == PR_SET_SPECULATION_CTRL || option == PR_SET_MDWE ||
            option == PR_SET_MEMORY_MERGE);
    thread.rax = (flags & IS_OLD_KERNEL) != 0 ? -EINVAL : 0;
}

static long simulate_ptrace(long request, long tid, void *data) {
    const struct __ptrace_syscall_info entry = {.op = PTRACE_SYSCALL_INFO_ENTRY,
                                                .arch = (flags & IS_COMPAT) != 0 ? AUDIT_ARCH_I386
                                                                                 : AUDIT_ARCH_X86_64};
    REQUIRE(tid == THREAD);
    switch (request) {
    case PTRACE_GETREGS: memcpy(data, &thread, sizeof thread); return 0;
    case PTRACE_SETREGS: memcpy(&thread, data, sizeof thread); return 0;
    case PTRACE_GET_SYSCALL_INFO: memcpy(data, &entry, sizeof entry); return sizeof entry;
    default: run_thread(); return 0;
    }
}

static long simulate_call(long number, const long *arguments) {
    if (--calls_until_failure == 0) return -ENOENT;
    switch (number) {
    case SYS_lseek: return bytes_left(&list);
    case SYS_mmap:
        return arguments[1] <= 0 ? -EINVAL : (long)memcpy(malloc(arguments[1]), list.pos, arguments[1]);
    case SYS_ptrace: return simulate_ptrace(arguments[0], arguments[1], (void *)arguments[3]);
    case SYS_wait4: *(int *)arguments[1] = W_STOPCODE(SIGTRAP | 0x80); return THREAD;
    case SYS_prctl: return arguments[0] == PR_SET_NAME ? strlen((const char *)arguments[1]) : 0;
    default: return 0;
    }
}

static void play(struct reader input) {
    flags = read_u8(&input);
    calls_until_failure = read_u8(&input);
    list = input;
    thread.cs = (flags & IS_COMPAT) != 0 ? COMPAT_CODE_SEGMENT : 0;
    thread.orig_rax = (flags & IS_COMPAT) != 0 ? COMPAT_RT_SIGRETURN : SYS_rt_sigreturn;
    run_thread();
    if (restore_prctl_settings(PTRACE_SEIZE, THREAD) && restore_prctl_settings(PTRACE_SYSCALL, THREAD))
        REQUIRE(is_entering_sigreturn(&thread));
    char *name = calloc(bytes_left(&input) + 1, 1);
    read_field(&input, name, bytes_left(&input));
    preloaded_prctl(PR_SET_NAME, name, 0L, 0L, 0L);
    preloaded_kill(THREAD, SIGKILL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
