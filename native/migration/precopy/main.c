/*
 * krg-precopy copies the memory of running processes into CRIU images, in rounds, so that little remains to
 * be dumped while the processes are frozen. The agent (krgd) runs it on the source node of a migration, and
 * for checkpoints. The program exits at the end of its input, and the processes are not harmed if it stops
 * early. See docs/design/memory-transfer.md.
 *
 *   krg-precopy DIRECTORY SKIPFILE [PREVIOUS_ROUNDS] < REQUESTS
 *   krg-precopy check      exits with 0 if the kernel supports write tracking
 *
 * SKIPFILE receives the address ranges that the preloaded library krg-skip.so hides from CRIU's dump.
 * PREVIOUS_ROUNDS is the number of the subdirectory of DIRECTORY that holds the previous checkpoint, or 0 for
 * none. The rounds go into the subdirectories with the following numbers.
 *
 * proto/native/control.proto defines the requests on standard input and the replies on standard output.
 */
#include "base/agent/control.h"
#include "base/io/byte-queue.h"
#include "base/privileges/privileges.h"
#include "base/privileges/syscall-filter.h"
#include "base/system/errors.h"
#include "migration/precopy/images.h"
#include "migration/precopy/rounds.h"
#include "migration/precopy/skipped.h"
#include "migration/precopy/tracker.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/userfaultfd.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MIN_SEPARATE_BASE_BYTES = 16 << 20 }; /* merge_rounds() does not keep a smaller first round */
static int dir_fd;
static const char *skip_file;
static struct tracked_process *processes;
static int process_count, first_round, round_count;
static bool is_confined;

/*
 * Removes the process from the list if it has exited, and returns true in that case. Child processes come and
 * go during the rounds, and an exited process will not be dumped.
 */
static bool drop_if_exited(int index) {
    struct tracked_process *process = &processes[index];
    if (kill(process->ref.pid, 0) == 0 || errno != ESRCH) return false;
    if (process->tracker >= 0) close(process->tracker);
    if (process->tracker >= 0) close(process->memory);
    if (process->maps >= 0) close(process->maps);
    *process = processes[--process_count];
    return true;
}

static bool add_process(const PrecopyProcess *request) {
    uint32_t pid = request->pid;
    pid_t outer_pid = request->outer_pid, tid = request->tid;
    processes = realloc(processes, (size_t)(process_count + 1) * sizeof *processes);
    if (processes == NULL) kill_self();
    struct tracked_process *process = &processes[process_count++];
    const struct process_ref ref = {outer_pid, request->start_ticks, request->uid};
    *process = (struct tracked_process){.pid = pid, .ref = ref, .tracker = -1, .maps = -1};
    hashes_read(&process->previous, dir_fd, round_count, pid);
    if (tid != 0) process->tracker = tracker_open(ref, tid, request->asleep_ms, &process->memory);
    if (process->tracker >= 0) open_maps(process);
    return tid == 0 || process->tracker >= 0 || drop_if_exited(process_count - 1);
}

/* Copies the pages written since the last round. The result is their size in bytes. */
static bool copy_round(uint64_t *bytes) {
    char name[16];
    snprintf(name, sizeof name, "%d", ++round_count);
    if (mkdirat(dir_fd, name, 0700) != 0) return fail("cannot create directory %s: %m", name);
    for (int i = 0; i < process_count;) {
        struct tracked_process *process = &processes[i];
        bool ok = process->tracker < 0 || round_copy(process, dir_fd, round_count);
        if (!ok && drop_if_exited(i)) continue;
        if (!ok) return false;
        if (process->tracker >= 0) *bytes += process->rounds[process->count - 1].written.bytes;
        i++;
    }
    return true;
}

/* Copies the smaps files just before the freeze. CRIU reads the files that exceed the limit itself. */
static bool snapshot_all_smaps(void) {
    size_t free_bytes = MAX_PROC_FILE_BYTES;
    for (int i = 0; i < process_count;)
        if (skipped_snapshot_smaps(&processes[i], skip_file, &free_bytes)) i++;
        else if (!drop_if_exited(i)) return false;
    return true;
}

/*
 * Writes SKIPFILE, once the processes are frozen. With `wipes`, MADV_WIPEONFORK
 * memory is hidden from CRIU too. The result is the number of pre-copied bytes that CRIU need not dump.
 */
static bool finish_rounds(bool wipes, uint64_t *bytes) {
    FILE *to = fopen(skip_file, "we");
    bool ok = to != NULL || fail("cannot write %s: %m", skip_file);
    for (int i = 0; i < process_count;)
        if (!drop_if_exited(i)) i++;
    for (int i = 0; i < process_count && ok; i++) {
        struct tracked_process *process = &processes[i];
        ok = (process->count == 0 || round_finish(process)) && skipped_write(process, skip_file, to, wipes);
        *bytes += process->precopied.bytes;
    }
    if (to != NULL && fclose(to) != 0) ok = fail("cannot write %s: %m", skip_file);
    return ok;
}

/*
 * Gives up everything except the files in the directory, because the remaining requests parse images from a
 * CRIU that the user may control. The user may own those images, which takes CAP_DAC_OVERRIDE.
 */
static bool confine(void) {
    /* clang-format off */
    const struct syscall_rule rules[] = {
        ALLOW_IF_MASKED(openat, 3, ~0600, 0), /* no setuid files */
        ALLOW(renameat), ALLOW(unlinkat), ALLOW(pread64), ALLOW_IF(ioctl, 1, UFFDIO_UNREGISTER),
        ALLOW_IF(sendto, 0, STDOUT_FILENO), ALLOW_IF(kill, 0, getpid()), ALLOW(fstatfs),
    };
    /* clang-format on */
    if (fchdir(dir_fd) != 0 || chroot(".") != 0 || !keep_capabilities(1ULL << CAP_DAC_OVERRIDE))
        return fail("cannot drop privileges: %m");
    return is_confined = ALLOW_ONLY_SYSCALLS(rules);
}

static void remove_rounds(void) {
    char name[64];
    for (int number = first_round; number <= round_count; number++) {
        for (int i = 0; i < process_count; i++) {
            if (number == first_round && processes[i].keeps_first_round) continue;
            snprintf(name, sizeof name, "%d/pages-%u.img", number, processes[i].pid);
            unlinkat(dir_fd, name, 0);
            snprintf(name, sizeof name, "%d/pagemap-%u.img", number, processes[i].pid);
            unlinkat(dir_fd, name, 0);
        }
        snprintf(name, sizeof name, "%d", number);
        unlinkat(dir_fd, name, AT_REMOVEDIR);
    }
}

static void stop_all_tracking(void) {
    for (int i = 0; i < process_count; i++) stop_tracking(&processes[i]);
}

/*
 * After CRIU's dump, makes the images refer to the rounds for the pre-copied pages.
 * The processes are frozen at this point, and tracking continues until they have migrated or resumed.
 */
static bool link_parents(void) {
    for (int i = 0; i < process_count; i++)
        if (processes[i].precopied.count > 0 && !images_link_parent(&processes[i], dir_fd)) return false;
    return true;
}

/*
 * After CRIU's dump, merges the rounds into the images and deletes the
 * rounds. With `allow_separate_base`, and if no previous checkpoint exists, a large first round is kept as
 * the parent of the images. The result is the number of bytes that the images leave to their parent.
 */
static bool merge_rounds(bool allow_separate_base, uint64_t *parent_bytes) {
    stop_all_tracking();
    for (int i = 0; i < process_count; i++) {
        struct tracked_process *process = &processes[i];
        if (process->precopied.count == 0) continue;
        process->keeps_first_round =
            first_round == 1 && allow_separate_base && process->rounds[0].bytes >= MIN_SEPARATE_BASE_BYTES;
        if (!images_merge(process, dir_fd, parent_bytes)) return false;
    }
    remove_rounds();
    return true;
}

/* The few requests of this short-lived program are not freed. */
static bool handle_request(const struct frame *frame, uint64_t *result) {
    if ((frame->type == FRAME_PRECOPY_LINK || frame->type == FRAME_PRECOPY_COMPLETE) && !is_confined)
        return fail("CRIU's images cannot be read before the processes are frozen");
    switch (frame->type) {
    case FRAME_PRECOPY_PROCESS: return add_process(UNPACK_OR_DIE(precopy_process, frame));
    case FRAME_PRECOPY_ROUND: return copy_round(result);
    case FRAME_PRECOPY_SMAPS: return snapshot_all_smaps();
    case FRAME_PRECOPY_FROZEN: return finish_rounds(UNPACK_OR_DIE(precopy_frozen, frame)->wipes, result);
    case FRAME_PRECOPY_LINK: return link_parents();
    case FRAME_PRECOPY_COMPLETE:
        return merge_rounds(UNPACK_OR_DIE(precopy_complete, frame)->allow_separate_base, result);
    default: return fail("unknown request %d", frame->type);
    }
}

int main(int argc, char **argv) {
    struct frame frame;
    program_name = "krg-precopy";
    if (argc == 2 && strcmp(argv[1], "check") == 0) {
        if (!tracker_check()) die(EXIT_REFUSED, "%s", failure());
        return 0;
    }
    if (argc != 3 && argc != 4)
        die(EXIT_USAGE, "usage: krg-precopy DIRECTORY SKIPFILE [PREVIOUS_ROUNDS], or krg-precopy check");
    dir_fd = open(argv[1], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir_fd < 0) die(EXIT_REFUSED, "cannot open %s: %m", argv[1]);
    skip_file = argv[2];
    if (argc == 4) round_count = atoi(argv[3]);
    first_round = round_count + 1;
    while (receive_frame(STDIN_FILENO, FRAME_MAX_BYTES, &frame)) {
        uint64_t result = 0;
        if (!handle_request(&frame, &result)) {
            send_control(STDOUT_FILENO, FRAME_FATAL, CONTROL(failure, .reason = control_string(failure())));
            return EXIT_REFUSED; /* exiting also releases any thread that is still traced */
        }
        send_control(STDOUT_FILENO, FRAME_PRECOPY_DONE, CONTROL(precopy_done, .bytes = result));
        /* Confining after the reply overlaps with CRIU's dump. */
        if (frame.type == FRAME_PRECOPY_FROZEN && !confine()) die(EXIT_REFUSED, "%s", failure());
    }
    stop_all_tracking();
    return 0;
}
