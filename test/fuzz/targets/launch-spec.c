/*
 * Fuzzes the launch specification of a remote exec. The input serves as both the privileged and the
 * unprivileged part. Files are really opened, but the calls that would change the process are skipped.
 *
 * Links: shim
 * Covers: lib/launch-spec.c shim/launch.c
 */
#include "isolation.h"
#include "lib/linux-calls.h"
#include "lib/seccomp-filter.h"

#include <sys/personality.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <unistd.h>

/* Evaluates the arguments of a system call, without making the call. */
static int skip_call(long first, ...) {
    return 0;
}

#define syscall skip_call
#define prctl skip_call
#define personality skip_call
#define setitimer skip_call
#define setpriority skip_call
#define setrlimit skip_call
#define dup2 skip_call
#define close_at_exec_from skip_call
#define join_new_keyring() 0
#define install_seccomp_filter() true
#include "lib/launch-spec.c"
#include "shim/launch.c"

static void play(struct reader input) {
    static const struct plan PLAN = {.channel_count = 1};
    static struct ends ends;
    struct launch_spec spec;
    char **environment = environ;
    int kept = ends.guest_ends[0].fd = open("a", O_RDWR | O_CREAT, 0600);
    if (!parse_launch_spec(&spec, (const char *)input.pos, bytes_left(&input))) return;
    apply_privileged_state(&spec);
    apply_credentials(&spec);
    apply_cwd_and_umask(&spec);
    place_descriptors(&spec, &PLAN, &ends, &kept);
    apply_unprivileged_state(&spec, &spec);
    apply_deferred_state(&spec);
    environ = environment;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
