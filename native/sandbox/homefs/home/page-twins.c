/* Writeback of mapped pages without loss of other writers' bytes. See page-twins.h. */
#include "sandbox/homefs/home/page-twins.h"

#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/home/handles.h"

#include <errno.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    PAGE_BYTES = 4096,
    BUCKETS = 1 << 18,
    MAX_COPIES = 1 << 14, /* 64 MiB */
    MAX_TWINS = 1 << 21,  /* 8 GiB of files, in about 128 MiB */
    /* A page with more separate changes is written in one call, if no other writer has changed the page. */
    MAX_RUNS = 16,
};

struct twin {
    struct twin *next, **link; /* in the hash table; `link` points to the pointer to this twin */
    struct twin *next_of_file;
    uint64_t index, hash; /* `hash` is valid only without a copy */
    uint32_t node;
    bool has_copy;
    char copy[];
};

static struct twin *buckets[BUCKETS], *twins_of_file[MAX_NODES];
static bool is_tracked[MAX_NODES];
static size_t twin_count, copy_count;
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

static uint64_t hash_page(const char *page) {
    uint64_t lanes[4] = {1, 2, 3, 4}, word, hash = 0;
    for (size_t at = 0; at < PAGE_BYTES; at += sizeof lanes)
        for (size_t i = 0; i < 4; i++) {
            memcpy(&word, page + at + i * sizeof word, sizeof word);
            lanes[i] = (lanes[i] ^ word) * 0x9E3779B97F4A7C15ULL;
            lanes[i] ^= lanes[i] >> 32;
        }
    for (size_t i = 0; i < 4; i++) hash = hash * 0x100000001B3ULL + lanes[i];
    return hash;
}

static struct twin **bucket_of(uint64_t node, uint64_t index) {
    return &buckets[(index + node * 0x9E3779B1) % BUCKETS];
}

static struct twin *find_locked(uint64_t node, uint64_t index) {
    struct twin *twin = *bucket_of(node, index);
    while (twin != NULL && (twin->node != node || twin->index != index)) twin = twin->next;
    return twin;
}

static struct twin *add_locked(uint64_t node, uint64_t index) {
    bool has_copy = copy_count < MAX_COPIES;
    struct twin **bucket = bucket_of(node, index),
                *twin = twin_count < MAX_TWINS ? malloc(sizeof *twin + (has_copy ? PAGE_BYTES : 0)) : NULL;
    if (twin == NULL) return NULL;
    *twin = (struct twin){.next = *bucket,
                          .link = bucket,
                          .next_of_file = twins_of_file[node],
                          .index = index,
                          .node = (uint32_t)node,
                          .has_copy = has_copy};
    if (twin->next != NULL) twin->next->link = &twin->next;
    twin_count++;
    copy_count += has_copy;
    return *bucket = twins_of_file[node] = twin;
}

/* Sets the twin of one page to `size` bytes of `data`, followed by zeros. */
static void store_page(uint64_t node, uint64_t index, const char *data, size_t size) {
    char padded[PAGE_BYTES];
    if (size < PAGE_BYTES) {
        memset(padded + size, 0, PAGE_BYTES - size);
        data = memcpy(padded, data, size);
    }
    pthread_mutex_lock(&state_lock);
    struct twin *twin = is_tracked[node] ? find_locked(node, index) ?: add_locked(node, index) : NULL;
    if (twin != NULL && twin->has_copy) memcpy(twin->copy, data, PAGE_BYTES);
    else if (twin != NULL) twin->hash = hash_page(data);
    pthread_mutex_unlock(&state_lock);
}

bool has_twins(uint64_t node) {
    pthread_mutex_lock(&state_lock);
    bool result = node < MAX_NODES && is_tracked[node];
    pthread_mutex_unlock(&state_lock);
    return result;
}

void start_twins(uint64_t node) {
    pthread_mutex_lock(&state_lock);
    if (node < MAX_NODES) is_tracked[node] = true;
    pthread_mutex_unlock(&state_lock);
}

void release_twins(uint64_t node) {
    pthread_mutex_lock(&state_lock);
    if (node < MAX_NODES && is_tracked[node] && find_mappable_handle(node) == 0) {
        is_tracked[node] = false;
        for (struct twin *twin; (twin = twins_of_file[node]) != NULL; free(twin)) {
            twins_of_file[node] = twin->next_of_file;
            *twin->link = twin->next;
            if (twin->next != NULL) twin->next->link = twin->link;
            twin_count--;
            copy_count -= twin->has_copy;
        }
    }
    pthread_mutex_unlock(&state_lock);
}

/* Returns how many of `size` bytes at `offset` lie in the first page. */
static size_t bytes_in_page(uint64_t offset, uint64_t size) {
    size_t rest = PAGE_BYTES - offset % PAGE_BYTES;
    return size < rest ? (size_t)size : rest;
}

void record_read(uint64_t node, uint64_t offset, const char *data, size_t size) {
    if (offset % PAGE_BYTES != 0 || !has_twins(node)) return;
    for (size_t at = 0; at < size; at += PAGE_BYTES)
        store_page(node, (offset + at) / PAGE_BYTES, data + at, bytes_in_page(0, size - at));
}

/* Changes part of an existing twin. Returns true if the twin is only a hash, which is now unknown (0). */
static bool patch_page(uint64_t node, uint64_t offset, const char *data, size_t size) {
    pthread_mutex_lock(&state_lock);
    struct twin *twin = find_locked(node, offset / PAGE_BYTES);
    bool is_hash = twin != NULL && !twin->has_copy;
    if (is_hash) twin->hash = 0;
    else if (twin != NULL) memcpy(twin->copy + offset % PAGE_BYTES, data, size);
    pthread_mutex_unlock(&state_lock);
    return is_hash;
}

void record_write(uint64_t node, int file, uint64_t offset, const char *data, size_t size) {
    char page[PAGE_BYTES];
    if (!has_twins(node)) return;
    for (size_t at = 0, length; at < size; at += length) {
        uint64_t index = (offset + at) / PAGE_BYTES;
        length = bytes_in_page(offset + at, size - at);
        if (length == PAGE_BYTES) {
            store_page(node, index, data + at, length);
        } else if (patch_page(node, offset + at, data + at, length)) {
            ssize_t stored = pread(file, page, sizeof page, (off_t)(index * PAGE_BYTES));
            if (stored >= 0) store_page(node, index, page, (size_t)stored);
        }
    }
}

/* Whole pages leave the remote cache, and get new twins when they are read again. */
void record_zeroed(uint64_t node, uint64_t from, uint64_t to) {
    static const char ZEROS[PAGE_BYTES];
    if (from >= to || !has_twins(node)) return;
    patch_page(node, from, ZEROS, bytes_in_page(from, to - from));
    if (to / PAGE_BYTES > from / PAGE_BYTES) patch_page(node, to - to % PAGE_BYTES, ZEROS, to % PAGE_BYTES);
}

static bool write_all(int file, const char *data, size_t size, uint64_t offset) {
    ssize_t length = pwrite(file, data, size, (off_t)offset);
    if (length >= 0 && (size_t)length < size) errno = ENOSPC;
    return length == (ssize_t)size;
}

static size_t count_runs(const char *data, const char *twin, size_t size) {
    size_t runs = 0;
    for (size_t at = 0; at < size && runs <= MAX_RUNS; at++)
        runs += data[at] != twin[at] && (at == 0 || data[at - 1] == twin[at - 1]);
    return runs;
}

/*
 * Writes the bytes in which `data` differs from `twin`, except where the `current` contents of the file have
 * changed too. Returns 0 or an errno.
 */
static int merge_page(int file, uint64_t offset, const char *data, const char *twin, const char *current,
                      size_t size) {
    int error = 0;
    if (memcmp(current, twin, size) == 0 && count_runs(data, twin, size) > MAX_RUNS)
        return write_all(file, data, size, offset) ? 0 : errno;
    for (size_t at = 0, end; at < size; at = end + 1) {
        for (end = at; end < size && data[end] != twin[end] && current[end] == twin[end];) end++;
        if (end > at && !write_all(file, data + at, end - at, offset + at)) return errno;
        if (end < size && data[end] != twin[end] && data[end] != current[end]) error = MAPPING_CONFLICT;
    }
    return error;
}

/* Writes back `size` bytes from the start of one page. Returns 0 or an errno. */
static int write_back_page(uint64_t node, int file, uint64_t offset, const char *data, size_t size) {
    char copy[PAGE_BYTES], current[PAGE_BYTES] = {0};
    pthread_mutex_lock(&state_lock);
    const struct twin *twin = find_locked(node, offset / PAGE_BYTES);
    bool has_copy = twin != NULL && twin->has_copy;
    uint64_t hash = twin != NULL ? twin->hash : 0;
    if (has_copy) memcpy(copy, twin->copy, PAGE_BYTES);
    pthread_mutex_unlock(&state_lock);
    if ((has_copy || hash != 0) && pread(file, current, PAGE_BYTES, (off_t)offset) < 0) return errno;
    if (!has_copy && hash != 0 && hash != hash_page(current) && memcmp(data, current, size) != 0)
        return MAPPING_CONFLICT;
    int error = has_copy                              ? merge_page(file, offset, data, copy, current, size)
                : write_all(file, data, size, offset) ? 0
                                                      : errno;
    if (error == 0) store_page(node, offset / PAGE_BYTES, data, size);
    return error;
}

ssize_t write_back_pages(uint64_t node, int file, uint64_t offset, const char *data, size_t size) {
    int worst_error = 0;
    if (offset % PAGE_BYTES != 0 || offset > INT64_MAX - MAX_MESSAGE_BYTES || !has_twins(node))
        return pwrite(file, data, size, (off_t)offset);
    for (size_t at = 0; at < size; at += PAGE_BYTES) {
        int error = write_back_page(node, file, offset + at, data + at, bytes_in_page(0, size - at));
        if (error != 0 && (worst_error == 0 || worst_error == MAPPING_CONFLICT)) worst_error = error;
    }
    errno = worst_error;
    return worst_error == 0 ? (ssize_t)size : -1;
}
