/* Recognizes the page faults of shared writable mappings, in `krg-homefs remote`. See mapped-reads.h. */
#include "sandbox/homefs/remote/mapped-reads.h"

#include "base/system/clock.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/common/mapping-helper.h"
#include "sandbox/homefs/common/protocol.h"

#include <fcntl.h>
#include <stdbool.h>
#include <string.h>

/* How long a thread that uses read(2) on a file is not inspected again. */
static const long long UNMAPPED_TTL_US = 20000;

/* A file that was opened with O_RDWR, indexed by FUSE node ID. */
static struct writable_file {
    uint64_t inode;
    uint32_t thread; /* the thread that opened the file or faulted last */
    bool is_reported;
} *files; /* shared memory; outlives a killed worker process */

void init_mapped_reads(void) {
    files = allocate_shared(MAX_NODES * sizeof *files, false);
}

void mark_mapped_read(struct fuse_in_header *in) {
    static struct {
        uint64_t handle;
        uint32_t thread;
        long long checked_us;
    } unmapped;
    struct fuse_read_in *read = (void *)(in + 1);
    const struct fuse_write_in *write = (const void *)(in + 1);
    /* A writeback proves that a writable mapping exists, for example after mprotect(2). */
    if (in->opcode == FUSE_WRITE && (write->write_flags & FUSE_WRITE_CACHE) != 0) unmapped.checked_us = 0;
    if (in->opcode != FUSE_READ || !fills_page_cache(read) || (read->flags & O_ACCMODE) != O_RDWR) return;
    if (unmapped.handle == read->fh && unmapped.thread == in->pid &&
        now_us() - unmapped.checked_us < UNMAPPED_TTL_US)
        return;
    struct writable_file *file = &files[in->nodeid % MAX_NODES];
    if (is_mapped_by_thread(in->pid, file->inode)) {
        read->read_flags |= READ_FOR_MAPPING;
        if (file->thread != in->pid) *file = (struct writable_file){file->inode, in->pid, false};
        return;
    }
    unmapped.handle = read->fh;
    unmapped.thread = in->pid;
    unmapped.checked_us = now_us();
}

static void record_open(const struct fuse_in_header *in, uint32_t thread,
                        const struct fuse_out_header *response) {
    /* A fuse_create_in starts with the flags too. */
    const struct fuse_open_in *open = (const void *)(in + 1);
    size_t size = response->len - sizeof *response;
    struct fuse_entry_out entry;
    struct fuse_attr_out trailing;
    if ((open->flags & O_ACCMODE) != O_RDWR) return;
    if (in->opcode == FUSE_OPEN && size >= sizeof trailing) {
        memcpy(&trailing, (const char *)(response + 1) + size - sizeof trailing, sizeof trailing);
        files[in->nodeid % MAX_NODES] = (struct writable_file){trailing.attr.ino, thread, false};
    } else if (in->opcode != FUSE_OPEN && size >= sizeof entry) {
        memcpy(&entry, response + 1, sizeof entry);
        files[entry.nodeid % MAX_NODES] = (struct writable_file){entry.attr.ino, thread, false};
    }
}

void inspect_mapping_reply(const struct fuse_in_header *in, uint32_t thread,
                           const struct fuse_out_header *response) {
    struct writable_file *file = &files[in->nodeid % MAX_NODES];
    bool is_write = in->opcode == FUSE_WRITE;
    if (response->error == 0 &&
        (in->opcode == FUSE_OPEN || in->opcode == FUSE_CREATE || in->opcode == FUSE_TMPFILE))
        record_open(in, thread, response);
    if (response->error != -MAPPING_CONFLICT || (!is_write && in->opcode != FUSE_READ) || file->is_reported)
        return;
    file->is_reported = true; /* the kernel repeats a failed read */
    report_mapping_conflict(is_write ? file->thread : thread, file->inode, is_write);
}
