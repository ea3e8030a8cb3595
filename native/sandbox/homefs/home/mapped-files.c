/* Ownership of files with shared writable mappings. See mapped-files.h. */
#include "sandbox/homefs/home/mapped-files.h"

#include "base/system/clock.h"
#include "sandbox/homefs/common/mapping-helper.h"
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/home/handles.h"
#include "sandbox/homefs/home/incoming-locks.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/lock-owners.h"
#include "sandbox/homefs/home/recalls.h"
#include "sandbox/homefs/home/shadow-locks.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

/*
 * How long a page fault waits for the file. The limit is short because the remote kernel cannot apply an
 * invalidation of the file, or any later invalidation, while the fault waits.
 */
static const long long CLAIM_TIMEOUT_US = 5000000;
/* A scan reads the mappings of every process, so its result is reused for this long. */
static const long long MIN_SCAN_INTERVAL_US = 5000, MAX_SCAN_INTERVAL_US = 1000000;
/* One writeback consists of many requests, and one invalidation suffices for all of them. */
static const long long INVALIDATION_INTERVAL_US = 1000000;

/* A file that is open with O_RDWR in the sandbox. */
struct mappable_file {
    uint32_t node;
    bool is_owned;
    void *marker; /* this server's mapping of the owned file, or NULL */
    /*
     * The tree that had the file open when it migrated, or 0. A migration must not make a process fail, so
     * its faults wait without a timeout.
     */
    uint32_t migrated_tree;
    bool wants_claim; /* the tree had the file mapped at home; claim the file even before the first fault */
    long long wait_started_us, next_claim_us; /* 0: no claim has failed */
    bool was_mapped_elsewhere;                /* at `probed_us` */
    long long probed_us, next_invalidation_us;
    struct mappable_file *next_arrived;
};

static struct mappable_file *files[MAX_NODES], *arrived; /* `arrived` lists the files with `wants_claim` */

static struct mappable_file *find_file(uint64_t node) {
    return node < MAX_NODES ? files[node] : NULL;
}

/* A new worker process has no entries for the files that its predecessor opened. */
static struct mappable_file *find_or_add_file(uint64_t node) {
    if (node >= MAX_NODES || files[node] != NULL || find_mappable_handle(node) == 0) return find_file(node);
    if ((files[node] = calloc(1, sizeof **files)) != NULL) files[node]->node = (uint32_t)node;
    return files[node];
}

static void cancel_early_claim(struct mappable_file *file) {
    struct mappable_file **at = &arrived;
    if (!file->wants_claim) return;
    while (*at != file) at = &(*at)->next_arrived;
    *at = file->next_arrived;
    file->wants_claim = false;
}

static void disown(struct mappable_file *file) {
    if (file->is_owned) unwatch_owned_file(file->node);
    if (file->marker != NULL) munmap(file->marker, 1);
    file->marker = NULL;
    file->is_owned = false;
}

void add_mappable_file(uint64_t node, uint32_t tree_pid) {
    uint64_t dev, ino;
    struct mappable_file *file = find_or_add_file(node);
    if (file == NULL || file->is_owned || !is_being_restored(tree_pid)) return;
    file->migrated_tree = tree_pid;
    identify_node(node, &dev, &ino);
    if (file->wants_claim || !is_incoming_mapping(tree_pid, ino)) return;
    file->wants_claim = true;
    file->next_arrived = arrived;
    arrived = file;
}

void release_mappable_file(uint64_t node) {
    struct mappable_file *file = find_file(node);
    if (file == NULL || find_mappable_handle(node) != 0) return;
    cancel_early_claim(file);
    disown(file);
    free(file);
    files[node] = NULL;
}

/*
 * Returns NULL if the file system supports no mappings. `sharing` is MAP_SHARED for a marker, or MAP_PRIVATE.
 * A marker is never accessed, but is writable, so that nobody without write access can imitate a marker.
 */
static void *map_first_page(int fd, int sharing) {
    void *address = mmap(NULL, 1, sharing == MAP_SHARED ? PROT_WRITE : PROT_NONE, sharing, fd, 0);
    return address == MAP_FAILED ? NULL : address;
}

/*
 * Marks the file first and checks afterward, so that two servers cannot both succeed. Nobody can open a file
 * that has no name, so such a file needs no check.
 */
static bool try_to_own(struct mappable_file *file) {
    struct stat status;
    uint64_t handle = find_mappable_handle(file->node);
    int fd = pin_handle(handle);
    if (fd < 0) return true; /* no mapping is left */
    if (fstat(fd, &status) != 0 || status.st_nlink > 0) file->marker = map_first_page(fd, MAP_SHARED);
    file->was_mapped_elsewhere = file->marker != NULL && is_mapped_by_others(file->marker);
    file->probed_us = now_us();
    file->is_owned =
        !file->was_mapped_elsewhere && (!has_lock_owners(file->node) || cover_file(file->node, fd));
    unpin_handle(handle);
    if (!file->is_owned) disown(file);
    else if (file->marker != NULL) watch_owned_file(file->node, file->marker);
    return file->is_owned;
}

/* Grows with the time that the scan took and the time waited. The jitter separates two competing servers. */
static long long claim_interval_us(const struct mappable_file *file, long long started_us) {
    long long now = now_us(),
              interval = MIN_SCAN_INTERVAL_US + 2 * (now - started_us) + (now - file->wait_started_us) / 8;
    if (interval > MAX_SCAN_INTERVAL_US) interval = MAX_SCAN_INTERVAL_US;
    return interval + now % interval;
}

static int claim(struct mappable_file *file) {
    long long now = now_us();
    if (file->is_owned) return 0;
    /* A pause between the attempts means that the process that waited has given up. */
    if (file->wait_started_us == 0 || now - file->next_claim_us > CLAIM_TIMEOUT_US)
        file->wait_started_us = now;
    if (now >= file->next_claim_us) {
        if (try_to_own(file)) {
            file->wait_started_us = file->next_claim_us = file->migrated_tree = 0;
            return 0;
        }
        file->next_claim_us = now_us() + claim_interval_us(file, now);
    }
    bool is_overdue = file->migrated_tree == 0 && now - file->wait_started_us > CLAIM_TIMEOUT_US;
    return is_overdue ? -MAPPING_CONFLICT : RETRY_LATER;
}

int claim_mapped_file(uint64_t node) {
    struct mappable_file *file = find_or_add_file(node);
    return file == NULL ? 0 : claim(file);
}

bool has_unclaimed_mapping(uint64_t node) {
    struct mappable_file *file = find_file(node);
    if (file == NULL || file->is_owned || now_us() < file->next_invalidation_us) return false;
    file->next_invalidation_us = now_us() + INVALIDATION_INTERVAL_US;
    return true;
}

int claim_arrived_files(void) {
    int left = 0;
    for (struct mappable_file *file = arrived, *next; file != NULL; file = next) {
        next = file->next_arrived;
        if (is_being_restored(file->migrated_tree)) continue;
        if (claim(file) == 0 || now_us() - file->wait_started_us > CLAIM_TIMEOUT_US) cancel_early_claim(file);
        else left++;
    }
    return left;
}

bool has_pending_claim(uint64_t node) {
    const struct mappable_file *file = find_file(node);
    return file != NULL && file->wants_claim && !file->is_owned;
}

void surrender_mapped_file(uint64_t node) {
    struct mappable_file *file = find_file(node);
    uncover_file(node);
    if (file == NULL) return;
    cancel_early_claim(file);
    disown(file);
    file->migrated_tree = UNKNOWN_TREE;
}

/* A private mapping names the file to the helper, and does not count as a marker. */
static bool is_mapped_elsewhere(struct mappable_file *file, int fd) {
    if (file->probed_us != 0 && now_us() - file->probed_us < MAX_SCAN_INTERVAL_US)
        return file->was_mapped_elsewhere;
    void *probe = map_first_page(fd, MAP_PRIVATE);
    file->was_mapped_elsewhere = probe != NULL && is_mapped_by_others(probe);
    file->probed_us = now_us();
    if (probe != NULL) munmap(probe, 1);
    return file->was_mapped_elsewhere;
}

static bool is_locked_by_anybody(int fd) {
    struct flock range = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    return fcntl(fd, F_OFD_GETLK, &range) == 0 && range.l_type != F_UNLCK;
}

/* A process that comes from another sandbox brings a copy of that sandbox's cover. */
static void adopt_cover(uint64_t node, uint32_t pid) {
    struct stat status;
    int fd = pin_node(node);
    if (fd < 0) return;
    int copy = fstat(fd, &status) == 0 ? claim_lock_copy(pid, LOCK_KIND_SANDBOX, &status) : -1;
    unpin_node(node);
    if (copy >= 0) add_owner(&(struct owner){.node = node, .kind = OWNER_COVER}, copy);
}

int prepare_range_lock(uint64_t node, uint32_t pid, bool has_locks) {
    struct mappable_file *file = find_file(node);
    if (find_cover(node) != NULL) return 0;
    bool is_restored = is_being_restored(pid);
    if (is_restored) adopt_cover(node, pid);
    if (is_restored || file == NULL || (has_locks && !file->is_owned)) return 0;
    uint64_t handle = find_mappable_handle(node);
    int fd = pin_handle(handle);
    if (fd < 0) return 0;
    /*
     * Programs often lock a file before they map it. Refusing the lock gives such a program an error that it
     * can handle, whereas a refused page fault ends the program.
     */
    bool is_foreign = file->is_owned ? is_mapped_elsewhere(file, fd) || !cover_file(node, fd)
                                     : is_locked_by_anybody(fd) && is_mapped_elsewhere(file, fd);
    unpin_handle(handle);
    return is_foreign ? -EAGAIN : 0;
}
