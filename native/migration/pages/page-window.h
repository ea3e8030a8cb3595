/*
 * Page deduplication for krg-pages. The source and the target of a migration both keep the most recently
 * transferred pages in a window, in identical slots, so a duplicate page can be sent as a slot number. The
 * hash only finds candidates; pages are always compared byte for byte.
 */
#pragma once
#include "migration/pages/address-space.h"
#include "migration/pages/messages.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct window {
    unsigned char *pages;                    /* WINDOW_PAGES slots */
    bool literal[WINDOW_PAGES];              /* the target has this slot's page */
    uint16_t slot_by_hash[WINDOW_PAGES * 2]; /* last slot with each hash value */
    uint32_t next;
};

/* Allocates the window's memory. */
void window_prepare(struct window *window);

/* Forgets which pages the target has. Call for each new connection. */
void window_reset(struct window *window);

/* Allocates `count` consecutive slots, evicting their previous pages. Returns the first slot. */
uint32_t window_allocate(struct window *window, int count);

static inline unsigned char *window_page(const struct window *window, uint32_t slot) {
    return window->pages + (uint64_t)slot * KRG_PAGE_BYTES;
}

bool is_zero_page(const unsigned char *page);

/*
 * Returns the slot of a page that the target already has and that is identical to the page in `slot`. If none
 * is found, returns -1 and records the page as sent, so the caller must send it.
 */
int window_find_duplicate(struct window *window, uint32_t slot);

/*
 * Decodes one MESSAGE_CHUNK on the target. The pages are received into the window, and then installed in the
 * address spaces that lack them.
 */

struct chunk_decoder {
    struct window window;
    struct message chunk;
    uint32_t runs[CHUNK_PAGES * 2];
    uint32_t word_count;
    uint32_t next_word, next_page; /* position of decoder_next_literal() */
};

/* Starts decoding a MESSAGE_CHUNK. Returns false if the message is invalid. */
bool decoder_begin(struct chunk_decoder *decoder, const struct message *message,
                   const unsigned char *payload);

/*
 * Supplies the buffer for the next run of literal pages, which the source sends in full. Returns false when
 * no such run remains.
 */
bool decoder_next_literal(struct chunk_decoder *decoder, void **into, size_t *size);

/* Installs all pages of the chunk. Returns false on error, with the reason in failure(). */
bool decoder_install(struct chunk_decoder *decoder, struct spaces *spaces);
