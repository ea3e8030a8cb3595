/*
 * Fuzzes the launch specification of a remote exec. The input is a LaunchSpecification message.
 * Files are really opened, but the calls that would change the process are skipped.
 *
 * Links: shim
 * Covers: guests/common/launch-spec.c guests/shim/launch.c
 */
#include "base/files/text-files.h"
#include "base/system/linux-calls.h"
#include "isolation.h"
#include "migration/common/seccomp-filter.h"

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
#define personality(persona) skip_call(persona)
#define setitimer skip_call
#define setpriority skip_call
#define setrlimit skip_call
#define dup2 skip_call
#define close_at_exec_from skip_call
#define join_new_keyring() 0
#define write_text(path, text) 0
#define install_seccomp_filter() true
#include "guests/common/launch-spec.c"
#include "guests/shim/launch.c"

static void play(struct reader input) {
    static struct ends ends;
    const struct frame frame = {.payload = input.pos, .size = bytes_left(&input)};
    const LaunchSpecification *spec = UNPACK(launch_specification, &frame);
    if (spec == NULL) return;
    static struct plan plan = {.channel_count = 1};
    plan.privileged = spec->privileged;
    plan.program = (char *)spec->program.data;
    plan.program_size = spec->program.len;
    char **environment = environ;
    int kept = ends.guest_ends[0].fd = open("a", O_RDWR | O_CREAT, 0600);
    apply_privileged_resources(spec->privileged->resources);
    apply_credentials(spec->privileged->credentials);
    const ProgramState *program = prepare_program(&plan, &ends, &kept);
    if (program != NULL) apply_deferred_state(program);
    environ = environment;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
