/*
 * Part of krg-ctty.so, which is preloaded into `criu restore`. Restores the personality (setarch) and the
 * machine check policy (PR_MCE_KILL), which CRIU drops.
 *
 * The agent stores both in the unused bits of the umask (agent/platform/criu/image-process-flags.ts). Each
 * restored process sets its umask before it creates its threads, which inherit the settings.
 */
#include "base/system/no-libc.h"

#include <linux/prctl.h>
#include <sys/syscall.h>
#include <sys/types.h>

__attribute__((visibility("default"))) mode_t umask(mode_t mask);

enum {
    DOMAIN_SHIFT = 9, /* the lowest byte of the personality, such as PER_LINUX32 */
    DOMAIN_MASK = 0xff,
    PERSONALITY_FLAGS = 0x0ffe0000, /* UNAME26 to ADDR_LIMIT_3GB, at their usual positions */
    HAS_MCE_POLICY = 1 << 28,
    IS_MCE_EARLY = 1 << 29,
};

mode_t umask(mode_t mask) {
    const long personality = (mask & PERSONALITY_FLAGS) | (mask >> DOMAIN_SHIFT & DOMAIN_MASK);
    const long policy = (mask & IS_MCE_EARLY) != 0 ? PR_MCE_KILL_EARLY : PR_MCE_KILL_LATE;
    if (personality != 0) preload_syscall(SYS_personality, personality, 0, 0, 0);
    if ((mask & HAS_MCE_POLICY) != 0) preload_syscall(SYS_prctl, PR_MCE_KILL, PR_MCE_KILL_SET, policy, 0);
    return (mode_t)preload_syscall(SYS_umask, mask, 0, 0, 0); /* the kernel ignores the upper bits */
}
