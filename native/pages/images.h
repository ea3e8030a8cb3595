/* CRIU's image files on their way to the target: those that grow while they grow, the others in the end. */
#pragma once
#include "pages/link.h"
#include "pages/messages.h"

#include <stdbool.h>

struct image {
    char name[MAX_NAME_BYTES];
    uint64_t size, sent;
    bool started; /* an empty file goes too */
};

struct images {
    char *directory; /* NULL: there are none yet */
    bool dump_finished, end_sent;
    struct image *files;
    uint32_t count;
    struct message header;
    unsigned char *payload;
};

void images_begin(struct images *images, const char *directory);

/* Everything in the directory is as it shall be. */
void images_end(struct images *images);

/* A new connection: everything goes again, unless the other side has it all. */
void images_rewind(struct images *images, bool all_received);

/* Looks for what has grown. */
void images_scan(struct images *images);

/* Puts what comes next into the link's free outbox. 1: something, 0: nothing, -1: a file cannot be read
 * (failure()). */
int images_fill(struct images *images, struct link *link);

/* Image files that arrive are written into one directory. Refuses names that lead out of it. */

struct store {
    int directory; /* -1: none */
    int file;      /* the one written last; -1: none */
    char name[MAX_NAME_BYTES];
    bool complete; /* all have arrived */
    uint32_t files;
    uint64_t bytes;
    uint64_t quota_bytes; /* bytes: they are kept, and whoever sends them may be anybody; 0: unlimited */
    uint64_t used_bytes;
};

/* False with failure(). */
bool store_open(struct store *store, const char *directory);

/* One FILE message. False with failure(). */
bool store_write(struct store *store, const struct message *message, const unsigned char *payload);

/* END_IMAGES. */
void store_end(struct store *store, const struct message *message);
