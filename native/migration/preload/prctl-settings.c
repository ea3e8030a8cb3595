/*
 * Part of krg-ctty.so, which is preloaded into `criu restore`. Restores the settings of prctl(2) that CRIU
 * drops, from the list that agent/platform/criu/image-prctl.ts has added to the images.
 *
 * Each thread makes its calls just before the rt_sigreturn(2) that ends its restore. PR_SET_MDWE cannot come
 * earlier, because CRIU maps writable and executable memory until then.
 */
#include "migration/preload/prctl-settings.h"

#include "base/system/prctl-options.h"
#include "migration/preload/injected-calls.h"

#include <fcntl.h>
#include <stdint.h>
#include <sys/mman.h>
#include <unistd.h>

/* CRIU's log function. The level 1 is an error. */
__attribute__((weak, visibility("default"))) void print_on_level(unsigned level, const char *format, ...);

enum { COMPAT_CODE_SEGMENT = 0x23, COMPAT_RT_SIGRETURN = 173 };
enum { DEFAULT_TIMER_SLACK_NS = 50000 };

static const struct setting {
    unsigned long tid, arguments[3];
} *settings;
static size_t setting_count;

/*
 * The list omits the default timer slack, which the threads inherit from CRIU. CRIU itself descends from the
 * agent, which has no slack because of its real-time policy.
 */
__attribute__((constructor)) static void set_default_timer_slack(void) {
    preload_syscall(SYS_prctl, PR_SET_TIMERSLACK, DEFAULT_TIMER_SLACK_NS, 0, 0);
}

static bool load_settings(int directory) {
    const long fd = preload_syscall(SYS_openat, directory, (long)"krg-prctl.img",
                                    O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0);
    if (fd < 0) return fd == -ENOENT;
    const long size = preload_syscall(SYS_lseek, fd, 0, SEEK_END, 0);
    const long address = preload_syscall6(SYS_mmap, (const long[6]){0, size, PROT_READ, MAP_PRIVATE, fd, 0});
    preload_syscall(SYS_close, fd, 0, 0, 0);
    if (address < 0) return false;
    settings = (const struct setting *)address;
    setting_count = (size_t)size / sizeof *settings;
    return true;
}

/* The calls come after the commit, so a kernel that lacks PR_SET_MDWE must be noticed now. */
static bool is_confinement_supported(void) {
    for (size_t i = 0; i < setting_count; i++) {
        if (settings[i].arguments[0] != PR_SET_MDWE) continue;
        if (preload_syscall(SYS_prctl, PR_GET_MDWE, 0, 0, 0) >= 0) return true;
        if (print_on_level != NULL)
            print_on_level(1, "Error (krg-ctty.so): the process uses PR_SET_MDWE, which needs Linux 6.3\n");
        return false;
    }
    return true;
}

/* The list comes from an image, which the user's process can influence. */
static bool is_known_option(unsigned long option) {
    return option == PR_SET_TIMERSLACK || option == PR_SET_SPECULATION_CTRL || option == PR_SET_MDWE ||
           option == PR_SET_MEMORY_MERGE;
}

static bool is_entering_sigreturn(const struct user_regs_struct *registers) {
    const unsigned long number =
        registers->cs == COMPAT_CODE_SEGMENT ? COMPAT_RT_SIGRETURN : SYS_rt_sigreturn;
    return registers->orig_rax == number && (int)registers->rax == -ENOSYS;
}

/*
 * Makes the call instead of rt_sigreturn, and lets the thread enter rt_sigreturn again. The result is ignored
 * because a machine may have no KSM, and may control the mitigations of speculation only globally.
 */
static bool apply(const struct setting *setting, struct user_regs_struct *entry) {
    const long tid = (long)setting->tid;
    struct user_regs_struct again = *entry;
    long result = 0;
    rewind_call(&again);
    if (!replace_call(tid, CALL_PRCTL, setting->arguments, &result)) return false;
    /* Linux 6.3 to 6.5 lack the flag PR_MDWE_NO_INHERIT. The stricter setting is the safe substitute. */
    if (result != 0 && setting->arguments[0] == PR_SET_MDWE &&
        !(run_to_syscall_stop(tid, &again) &&
          replace_call(tid, CALL_PRCTL, (const unsigned long[3]){PR_SET_MDWE, 1, 0}, &result)))
        return false;
    return run_to_syscall_stop(tid, &again);
}

bool restore_prctl_settings(int request, long tid) {
    static bool is_loaded;
    struct user_regs_struct entry = {0};
    /* CRIU's first request for the tree attaches to the root process, long before the commit. */
    if (!is_loaded && request == PTRACE_SEIZE && criu_get_image_dir != NULL && criu_get_image_dir() >= 0) {
        is_loaded = true;
        return load_settings(criu_get_image_dir()) && is_confinement_supported();
    }
    if (setting_count == 0 || request != PTRACE_SYSCALL || !access_registers(PTRACE_GETREGS, tid, &entry) ||
        !is_entering_sigreturn(&entry))
        return true;
    for (size_t i = 0; i < setting_count; i++)
        if (settings[i].tid == (unsigned long)tid && is_known_option(settings[i].arguments[0]) &&
            !apply(&settings[i], &entry))
            return false;
    return true;
}
