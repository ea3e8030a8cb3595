/*
 * Transfer of CRIU's image files in krg-pages. `struct images` sends the files from the source node:
 * pages-*.img while CRIU is still writing them, and the other image files after the dump. `struct store`
 * writes the files on the target node.
 */
#pragma once
#include "migration/pages/link.h"
#include "migration/pages/messages.h"

#include <stdbool.h>

struct image {
    char name[MAX_NAME_BYTES];
    int fd;
    uint64_t size, sent;
    bool started; /* a block was sent; an empty file needs one too */
};

struct images {
    bool dump_finished, end_sent;
    struct image *files;
    uint32_t count;
    struct message header;
    unsigned char *payload;
};

/* Starts a new set of images, replacing any earlier transfer. */
void images_begin(struct images *images);

/*
 * Sets the size of image `index`, and its file unless `fd` is -1. An index that equals the number of images
 * adds an image. Takes ownership of `fd`.
 */
void images_update(struct images *images, uint32_t index, const char *name, uint64_t size, int fd);

/*
 * Call on a new connection. Restarts the transfer from the beginning, unless the target has received all
 * images.
 */
void images_rewind(struct images *images, bool all_received);

/*
 * Puts the next message into the link's outbox, which must be empty. Returns 1 if a message was queued, 0 if
 * nothing is ready, or -1 if a file cannot be read (see failure()).
 */
int images_fill(struct images *images, struct link *link);

/* The receiving side, which writes the images into one directory and rejects names that would escape it. */

struct store {
    int file; /* most recently written file; -1: none */
    char name[MAX_NAME_BYTES];
    bool complete; /* all images have arrived */
    /* limit for images that are only stored; 0: unlimited */
    uint64_t quota_bytes;
    uint64_t used_bytes;
};

/* Returns whether an image file may have this name, which need not be NUL-terminated. */
bool is_safe_image_name(const char *name, size_t length);

/* Handles MESSAGE_FILE. Returns false on error, with the reason in failure(). */
bool store_write(struct store *store, const struct message *message, const unsigned char *payload);

/* Handles MESSAGE_END_IMAGES. */
void store_end(struct store *store);
