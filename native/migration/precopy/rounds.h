/*
 * The copy rounds of krg-precopy. Each round copies the pages that a running process has written since the
 * previous round, so that CRIU has little to dump once the process is frozen.
 */
#pragma once
#include "base/process/process-handle.h"
#include "migration/memory/ranges.h"
#include "migration/precopy/hashes.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/*
 * Limits each maps or smaps file, and the copies of all smaps files together. Enough for the 65,530 mappings
 * that the kernel allows a process by default, unless the mapped files have very long paths.
 */
enum { MAX_PROC_FILE_BYTES = 64 << 20 };

/*
 * Replaces a file offset for a page that was not copied, because the page is unchanged since the previous
 * checkpoint.
 */
#define UNCHANGED_PAGE (1ULL << 63)

struct round {
    int pages;             /* descriptor of the round's pages-PID.img */
    uint64_t bytes;        /* size of that file */
    struct ranges written; /* each range's `source` is its file offset, or UNCHANGED_PAGE | address */
};

struct tracked_process {
    uint32_t pid; /* PID in CRIU's images */
    struct process_ref ref;
    int tracker; /* userfaultfd; -1: not tracked, CRIU dumps all memory */
    int memory;  /* /proc/PID/mem of the tracked address space */
    int maps;    /* /proc/PID/maps of a tracked process, for stop_tracking() after the loss of /proc */
    struct hashes previous;
    bool keeps_first_round; /* the first round is not merged into the images, but stays as their parent */
    struct round *rounds;
    int count;
    char *smaps;          /* last snapshot of /proc/PID/smaps; NULL: none */
    struct ranges copied; /* pages that are in at least one round */
    struct ranges
        precopied; /* after the freeze: pages unchanged since they were copied, which CRIU can skip */
};

/*
 * Copies the pages written since the last round into the subdirectory `number` of `dir_fd`, with a pagemap
 * image whose parent is the previous round. Returns false on error, with the reason in failure().
 */
bool round_copy(struct tracked_process *process, int dir_fd, int number);

/*
 * Computes `process->precopied`. The process must be frozen. Returns false on error, with the reason in
 * failure().
 */
bool round_finish(struct tracked_process *process);

/* Opens `process->maps`. Call once the process is tracked. */
void open_maps(struct tracked_process *process);

/* Removes the write protection from a running process and closes its userfaultfd. */
void stop_tracking(struct tracked_process *process);

/*
 * Receives one part of a range from for_each_part(), with the index of the round that holds the part (-1:
 * none) and the offset in that round's file. Returns false to stop the iteration.
 */
typedef bool part_handler(void *context, uint64_t start, uint64_t end, int round, uint64_t file_offset);
/*
 * Splits [start, end) by the latest round that holds each page, searching backwards from `round`, and calls
 * `handler` for each part in address order. Returns false as soon as the handler does.
 */
bool for_each_part(const struct tracked_process *process, int round, uint64_t start, uint64_t end,
                   part_handler *handler, void *context);

/*
 * Returns the contents of /proc/PID/`file` as a string that the caller frees. Returns NULL on error, with the
 * reason in failure().
 */
char *read_proc_file(pid_t pid, const char *file);
