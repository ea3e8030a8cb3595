/* Marks the reads and writes that use a shared file's offset. See shared-transfers.h. */
#include "sandbox/homefs/remote/shared-transfers.h"

#include "sandbox/common/offset-probes.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/common/mapping-helper.h"
#include "sandbox/homefs/common/protocol.h"

static uint64_t *shared_handles; /* by slot; shared memory, which outlives a killed worker process */

void init_shared_transfers(void) {
    shared_handles = allocate_shared(MAX_HANDLES * sizeof *shared_handles, false);
}

static bool is_shared(uint64_t handle) {
    return shared_handles != NULL && handle != 0 && shared_handles[slot_of_handle(handle)] == handle;
}

void mark_shared_transfer(struct fuse_in_header *in) {
    const struct fuse_lk_in *lock = (const void *)(in + 1);
    struct fuse_read_in *read = (void *)(in + 1);
    struct fuse_write_in *write = (void *)(in + 1);
    if (in->opcode == FUSE_GETLK && in->uid == 0 && probe_ending_at(lock->lk.end) == PROBE_BIND &&
        (lock->fh & SHARED_OPEN_BIT) == 0)
        shared_handles[slot_of_handle(lock->fh)] = lock->fh;
    if (in->opcode == FUSE_READ && is_shared(read->fh) && !fills_page_cache(read))
        read->read_flags |= find_transfer_flags(in->pid, false);
    if (in->opcode == FUSE_WRITE && is_shared(write->fh) && (write->write_flags & FUSE_WRITE_CACHE) == 0)
        write->write_flags |= find_transfer_flags(in->pid, true);
}

bool copies_shared_file(const struct fuse_in_header *in) {
    const struct fuse_copy_file_range_in *copy = (const void *)(in + 1);
    return in->opcode == FUSE_COPY_FILE_RANGE && (is_shared(copy->fh_in) || is_shared(copy->fh_out));
}
