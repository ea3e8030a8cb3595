/* The last pages that went over the connection, which both sides keep at the same places, so that one of
 * them need not go again. No hash is trusted: pages are compared. */
#pragma once
#include "pages/address-space.h"
#include "pages/messages.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct window {
    unsigned char *pages;                    /* WINDOW_PAGES of them */
    bool literal[WINDOW_PAGES];              /* whether the other side has this slot's page */
    uint16_t slot_by_hash[WINDOW_PAGES * 2]; /* by hash */
    uint32_t next;
};

void window_prepare(struct window *window);

/* The other side knows nothing (any more). */
void window_reset(struct window *window);

/* `count` slots in a row, whose former pages are forgotten. Returns the first. */
uint32_t window_allocate(struct window *window, int count);

static inline unsigned char *window_page(const struct window *window, uint32_t slot) {
    return window->pages + (uint64_t)slot * KRG_PAGE_BYTES;
}

bool is_zero_page(const unsigned char *next_page);

/* The slot of a page like the one in `slot` that the other side has; or -1, and then it is to be sent, and
 * is known from now on. */
int window_find_duplicate(struct window *window, uint32_t slot);

/* A chunk of pages as it comes in: into the window first, then to the address spaces that miss them.
 * Refuses what makes no sense. */

struct chunk_decoder {
    struct window window;
    struct message chunk;
    uint32_t runs[CHUNK_PAGES * 2];
    uint32_t word_count;
    uint32_t next_word, next_page; /* how far the literal pages have been asked for */
};

/* Begins with a CHUNK message. False: it makes no sense. */
bool decoder_begin(struct chunk_decoder *decoder, const struct message *message,
                   const unsigned char *payload);

/* Where the next literal pages go; false when all are there. */
bool decoder_next_literal(struct chunk_decoder *decoder, void **into, size_t *size);

/* Places all pages of the chunk. False with failure(). */
bool decoder_install(struct chunk_decoder *decoder, struct spaces *spaces);
