/*
 * Writeback of mapped pages without loss of other writers' bytes, in the homefs file server on the home node.
 *
 * The remote kernel writes a mapped page back as a whole, although a local process may have changed other
 * bytes of the page. For each file that is open with O_RDWR, the server therefore keeps a twin of every page
 * in the remote cache: the contents that the remote kernel last received or sent. A writeback changes only
 * the bytes that differ from the twin, as in the multiple-writer protocol of TreadMarks (Keleher et al.,
 * 1994). Once the memory for twins is used up, the server keeps only a hash, which detects a conflict but
 * cannot resolve it. Every `node` is a FUSE node ID.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* Starts to keep twins for a file. Call after the file has been opened with O_RDWR. */
void start_twins(uint64_t node);

/* Frees the file's twins, unless the file is still open with O_RDWR. */
void release_twins(uint64_t node);

bool has_twins(uint64_t node);

/* Records the reply to a read that fills the remote page cache. */
void record_read(uint64_t node, uint64_t offset, const char *data, size_t size);

/* Records a write(2), which also changes the remote page cache. `file` is the descriptor that was written. */
void record_write(uint64_t node, int file, uint64_t offset, const char *data, size_t size);

/* Records a truncation or a new hole from `from` to `to`, whose partial pages the remote kernel zeroes. */
void record_zeroed(uint64_t node, uint64_t from, uint64_t to);

/*
 * Writes mapped pages to `file`. Returns `size`, or -1 with errno. The error MAPPING_CONFLICT means that
 * another writer has changed the same bytes, which keep the other writer's value. Any other error, on
 * any page, takes precedence.
 */
ssize_t write_back_pages(uint64_t node, int file, uint64_t offset, const char *data, size_t size);
