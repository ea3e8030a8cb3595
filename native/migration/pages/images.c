/*
 * Transfer of CRIU's image files in krg-pages. The `images_` functions send the files from the source node:
 * pages-*.img while CRIU is still writing them, and the other image files after the dump. The `store_`
 * functions write the files on the target node.
 */
#include "migration/pages/images.h"

#include "base/system/errors.h"
#include "migration/memory/disk-margin.h"
#include "migration/pages/fetch-broker.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { BLOCK_BYTES = 1 << 16 };

void images_begin(struct images *images) {
    for (uint32_t i = 0; i < images->count; i++) close(images->files[i].fd);
    free(images->files);
    if (images->payload == NULL) images->payload = malloc(MAX_PAYLOAD_BYTES);
    if (images->payload == NULL) kill_self();
    *images = (struct images){.payload = images->payload};
}

void images_update(struct images *images, uint32_t index, const char *name, uint64_t size, int fd) {
    if (index == images->count) {
        images->files = realloc(images->files, ++images->count * sizeof *images->files);
        if (images->files == NULL) kill_self();
        images->files[index] = (struct image){.fd = -1};
        strcpy(images->files[index].name, name);
    }
    images->files[index].size = size;
    if (fd >= 0) replace_descriptor(&images->files[index].fd, fd);
}

void images_rewind(struct images *images, bool all_received) {
    images->end_sent = all_received;
    for (uint32_t i = 0; i < images->count; i++) {
        images->files[i].sent = all_received ? images->files[i].size : 0;
        images->files[i].started = all_received;
    }
}

/* Reads the next unsent block of the image. Returns its size, or -1 with the reason in failure(). */
static ssize_t read_image_block(const struct image *image, unsigned char *into) {
    size_t block_size =
        image->size - image->sent < BLOCK_BYTES ? (size_t)(image->size - image->sent) : BLOCK_BYTES;
    ssize_t count = pread(image->fd, into, block_size, (off_t)image->sent);
    if (count == (ssize_t)block_size) return count;
    fail("cannot read %s: %s", image->name, count < 0 ? strerror(errno) : "unexpected end of file");
    return -1;
}

static int queue_block(struct images *images, struct link *link, struct image *image) {
    uint16_t length = (uint16_t)strlen(image->name);
    memcpy(images->payload, &length, sizeof length);
    memcpy(images->payload + sizeof length, image->name, length);
    ssize_t count = read_image_block(image, images->payload + sizeof length + length);
    if (count < 0) return -1;
    images->header =
        (struct message){.type = MESSAGE_FILE, .version = PROTOCOL_VERSION, .address = image->sent};
    images->header.size = (uint32_t)sizeof length + length + (uint32_t)count;
    link_queue_bulk(link, &images->header, sizeof images->header);
    link_queue_bulk(link, images->payload, images->header.size);
    image->sent += (uint64_t)count;
    image->started = true;
    return 1;
}

static int queue_end(struct images *images, struct link *link) {
    images->header =
        (struct message){.type = MESSAGE_END_IMAGES, .version = PROTOCOL_VERSION, .index = images->count};
    for (uint32_t i = 0; i < images->count; i++) images->header.length += images->files[i].size;
    link_queue_bulk(link, &images->header, sizeof images->header);
    images->end_sent = true;
    return 1;
}

int images_fill(struct images *images, struct link *link) {
    if (images->end_sent) return 0;
    for (uint32_t i = 0; i < images->count; i++)
        if (!images->files[i].started || images->files[i].sent < images->files[i].size)
            return queue_block(images, link, &images->files[i]);
    return images->dump_finished ? queue_end(images, link) : 0;
}

/* ---- receiving: images are written into one directory, and names that escape it are rejected ---- */

bool is_safe_image_name(const char *name, size_t length) {
    /* The agent decodes names as UTF-8, and could not remove a file whose name is invalid there. */
    for (size_t i = 0; i < length; i++)
        if (name[i] <= ' ' || name[i] > '~' || name[i] == '/') return false;
    return length > 0 && length < MAX_NAME_BYTES && name[0] != '.';
}

static bool switch_file(struct store *store, const char *name, size_t length, bool from_start) {
    if (!from_start && store->file >= 0 && strlen(store->name) == length &&
        memcmp(store->name, name, length) == 0)
        return true;
    if (store->file >= 0) close(store->file);
    memcpy(store->name, name, length);
    store->name[length] = '\0';
    store->file = broker_open_image(store->name, from_start);
    return store->file >= 0;
}

/*
 * Charges a FILE message to the quota, and returns false if the message must be rejected. Each file costs one
 * extra block, even if it is empty.
 */
static bool charge_quota(struct store *store, const struct message *message) {
    static const uint64_t BLOCK = 4096;
    store->used_bytes += message->size + (message->address == 0 ? BLOCK : 0);
    return store->quota_bytes == 0 || store->used_bytes <= store->quota_bytes;
}

/* A hole costs the sender nothing, but takes space and time wherever the file is copied or read. */
static bool would_leave_hole(int file, uint64_t offset) {
    off_t size = lseek(file, 0, SEEK_END);
    return size < 0 || offset > (uint64_t)size;
}

bool store_write(struct store *store, const struct message *message, const unsigned char *payload) {
    uint16_t length = 0;
    if (message->size >= sizeof length) memcpy(&length, payload, sizeof length);
    const char *name = (const char *)payload + sizeof length;
    if (message->size < sizeof length + (size_t)length || !is_safe_image_name(name, length))
        return fail("invalid image file name");
    if (store->complete)
        return fail("received image data after the end of the images (file %.*s)", (int)length, name);
    if (!charge_quota(store, message)) return fail("EDQUOT: the images exceed the size limit");
    if (!switch_file(store, name, length, message->address == 0)) return false;
    if (would_leave_hole(store->file, message->address))
        return fail("received image data beyond the end of the file %s (offset %llu, file size %lld)",
                    store->name, (unsigned long long)message->address,
                    (long long)lseek(store->file, 0, SEEK_END));
    if (!has_disk_margin(store->file, message->size)) return fail("not enough disk space for the images");
    const unsigned char *bytes = payload + sizeof length + length;
    size_t size = message->size - sizeof length - length;
    for (size_t done = 0; done < size;) {
        ssize_t count = pwrite(store->file, bytes + done, size - done, (off_t)(message->address + done));
        if (count < 0 && errno == EINTR) continue;
        if (count <= 0) return fail("cannot write %s: %m", store->name);
        done += (size_t)count;
    }
    return true;
}

void store_end(struct store *store) {
    if (store->file >= 0) close(store->file);
    store->file = -1;
    store->complete = true;
}
