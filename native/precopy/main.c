/*
 * krg-precopy: copies the memory of running processes, in rounds, into CRIU's images, so that little is left
 * for the time in which they stand still. It ends with its input; what it began does no harm then.
 *   krg-precopy DIRECTORY SKIPFILE [BEFORE] < ORDERS
 *   krg-precopy check      whether the kernel can do that
 * BEFORE: the number of the directory there that has the save before; 0: there is none. Rounds have the next
 * ones. Each order is answered by "ok NUMBER", or by "failed SENTENCE" and its end (docs/native-protocol.md).
 */
#include "lib/byte-queue.h"
#include "lib/errors.h"
#include "precopy/images.h"
#include "precopy/rounds.h"
#include "precopy/skipped.h"
#include "precopy/tracker.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MIN_SEPARATE_BASE_BYTES = 16 << 20 }; /* less is soon written twice */
static int dir_fd;
static const char *skip_file;
static struct tracked_process *processes;
static int process_count, first_round, round_count;

/* Children come and go while the others are copied: who has ended will not be dumped. */
static bool drop_if_exited(int index) {
    struct tracked_process *process = &processes[index];
    if (kill(process->outer_pid, 0) == 0 || errno != ESRCH) return false;
    if (process->tracker >= 0) close(process->tracker);
    *process = processes[--process_count];
    return true;
}

/* member PID HOSTPID TID ASLEEP_MS: one that will be dumped. TID: the thread by which its memory is watched;
 * 0: that is not worth it. */
static bool add_process(const char *args) {
    unsigned pid;
    int outer_pid, tid;
    long asleep_ms;
    if (sscanf(args, "%u %d %d %ld", &pid, &outer_pid, &tid, &asleep_ms) != 4)
        return fail("invalid process description: %.60s", args);
    processes = realloc(processes, (size_t)(process_count + 1) * sizeof *processes);
    if (processes == NULL) kill_self();
    struct tracked_process *process = &processes[process_count++];
    *process = (struct tracked_process){.pid = pid, .outer_pid = outer_pid, .tracker = -1};
    hashes_read(&process->previous, dir_fd, round_count, pid);
    if (tid != 0) process->tracker = tracker_open(outer_pid, tid, asleep_ms);
    return tid == 0 || process->tracker >= 0 || drop_if_exited(process_count - 1);
}

/* round: copies what was written since the last one. The number of bytes. */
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

/* look: they are about to be frozen. */
static bool snapshot_all_smaps(void) {
    for (int i = 0; i < process_count;)
        if (skipped_snapshot_smaps(&processes[i], skip_file)) i++;
        else if (!drop_if_exited(i)) return false;
    return true;
}

/* frozen [wipe]: writes the file of krg-skip.so. The number of bytes that CRIU need not write. */
static bool finish_rounds(const char *args, uint64_t *bytes) {
    FILE *to = fopen(skip_file, "we");
    bool ok = to != NULL || fail("cannot write %s: %m", skip_file);
    for (int i = 0; i < process_count;)
        if (!drop_if_exited(i)) i++;
    for (int i = 0; i < process_count && ok; i++) {
        struct tracked_process *process = &processes[i];
        ok = (process->count == 0 || round_finish(process)) &&
             skipped_write(process, skip_file, to, strcmp(args, "wipe") == 0);
        *bytes += process->precopied.bytes;
    }
    if (to != NULL && fclose(to) != 0) ok = fail("cannot write %s: %m", skip_file);
    return ok;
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

/* refer: CRIU has written its images. They are frozen, and watched until they have gone or run on. */
static bool link_parents(void) {
    for (int i = 0; i < process_count; i++)
        if (processes[i].precopied.count > 0 && !images_link_parent(&processes[i], dir_fd)) return false;
    return true;
}

/* complete [apart]: the same, but they need no rounds any more; with `apart` a large first one may stay as
 * what they build on, if nothing is there for that. The number of bytes that are not in the images
 * themselves. */
static bool merge_rounds(const char *args, uint64_t *parent_bytes) {
    stop_all_tracking();
    for (int i = 0; i < process_count; i++) {
        struct tracked_process *process = &processes[i];
        if (process->precopied.count == 0) continue;
        process->keeps_first_round = first_round == 1 && strcmp(args, "separate-base") == 0 &&
                                     process->rounds[0].bytes >= MIN_SEPARATE_BASE_BYTES;
        if (!images_merge(process, dir_fd, parent_bytes)) return false;
    }
    remove_rounds();
    return true;
}

static bool run_command(char *line, uint64_t *result) {
    const char *command = strsep(&line, " "), *args = line == NULL ? "" : line;
    if (strcmp(command, "process") == 0) return add_process(args);
    if (strcmp(command, "round") == 0) return copy_round(result);
    if (strcmp(command, "smaps") == 0) return snapshot_all_smaps();
    if (strcmp(command, "frozen") == 0) return finish_rounds(args, result);
    if (strcmp(command, "link-parents") == 0) return link_parents();
    if (strcmp(command, "complete") == 0) return merge_rounds(args, result);
    return fail("unknown command %.20s", command);
}

int main(int argc, char **argv) {
    char line[256];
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
    while (fgets(line, sizeof line, stdin) != NULL) {
        uint64_t result = 0;
        line[strcspn(line, "\n")] = '\0';
        bool ok = run_command(line, &result);
        if (ok) printf("ok %llu\n", (unsigned long long)result);
        else printf("failed %s\n", failure());
        fflush(stdout);
        if (!ok) return EXIT_REFUSED; /* whom it may still trace goes on by that */
    }
    stop_all_tracking();
    return 0;
}
