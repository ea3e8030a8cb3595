/*
 * Page deduplication for krg-pages. The source and the target of a migration both keep the most recently
 * transferred pages in a window, in identical slots, so a duplicate page can be sent as a slot number. The
 * hash only finds candidates; pages are always compared byte for byte. This file also decodes incoming chunks
 * on the target. A chunk is a list of runs: consecutive pages that are absent, sent in full ("literal") or
 * copies of slots. See messages.h.
 */
#include "migration/pages/page-window.h"

#include "base/io/byte-queue.h"
#include "migration/pages/address-space.h"

#include <string.h>
#include <sys/mman.h>

void window_prepare(struct window *window) {
    void *pages =
        mmap(NULL, WINDOW_PAGES * KRG_PAGE_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (pages == MAP_FAILED) kill_self();
    madvise(pages, WINDOW_PAGES * KRG_PAGE_BYTES, MADV_HUGEPAGE);
    window->pages = pages;
    window_reset(window);
}

void window_reset(struct window *window) {
    memset(window->literal, 0, sizeof window->literal);
    window->next = 0;
}

uint32_t window_allocate(struct window *window, int count) {
    uint32_t first = window->next + (uint32_t)count <= WINDOW_PAGES ? window->next : 0;
    memset(window->literal + first, 0, (size_t)count * sizeof *window->literal);
    window->next = first + (uint32_t)count;
    return first;
}

bool is_zero_page(const unsigned char *page) {
    const uint64_t *words = (const uint64_t *)(const void *)page;
    for (size_t i = 0; i < KRG_PAGE_BYTES / sizeof *words; i += 8) {
        uint64_t any = words[i] | words[i + 1] | words[i + 2] | words[i + 3] | words[i + 4] | words[i + 5] |
                       words[i + 6] | words[i + 7];
        if (any != 0) return false;
    }
    return true;
}

/* Hashes a few words spread across the page. */
static uint64_t sample_hash(const unsigned char *page) {
    const uint64_t *words = (const uint64_t *)(const void *)page;
    uint64_t hash = 0;
    for (size_t i = 3; i < KRG_PAGE_BYTES / sizeof *words; i += 61)
        hash = (hash ^ words[i]) * 0x9e3779b97f4a7c15ULL;
    return hash ^ hash >> 29;
}

int window_find_duplicate(struct window *window, uint32_t slot) {
    const unsigned char *page = window_page(window, slot);
    uint16_t *entry = &window->slot_by_hash[sample_hash(page) % (WINDOW_PAGES * 2)];
    uint32_t candidate = *entry;
    if (window->literal[candidate] && memcmp(window_page(window, candidate), page, KRG_PAGE_BYTES) == 0)
        return (int)candidate;
    *entry = (uint16_t)slot;
    window->literal[slot] = true;
    return -1;
}

/* ---- decoding a chunk: pages are received into the window, then installed where they are missing ---- */

/*
 * Returns the encoded length of a run in 32-bit words: one word, plus one slot number per page for RUN_COPY.
 */
static uint32_t run_words(uint32_t run) {
    return RUN_KIND(run) == RUN_COPY ? 1 + RUN_COUNT(run) : 1;
}

static bool is_valid_chunk(const struct chunk_decoder *decoder) {
    uint64_t pages = 0;
    for (uint32_t word = 0; word < decoder->word_count; word += run_words(decoder->runs[word])) {
        uint32_t run = decoder->runs[word];
        if (RUN_KIND(run) > RUN_LITERAL || RUN_COUNT(run) == 0 || RUN_COUNT(run) > CHUNK_PAGES ||
            word + run_words(run) > decoder->word_count)
            return false;
        for (uint32_t i = 1; i < run_words(run); i++)
            if (decoder->runs[word + i] >= WINDOW_PAGES) return false;
        pages += RUN_COUNT(run);
    }
    return pages * KRG_PAGE_BYTES == decoder->chunk.length && pages <= CHUNK_PAGES &&
           decoder->chunk.index + pages <= WINDOW_PAGES && decoder->chunk.address % KRG_PAGE_BYTES == 0;
}

bool decoder_begin(struct chunk_decoder *decoder, const struct message *message,
                   const unsigned char *payload) {
    if (message->size > sizeof decoder->runs || message->size % sizeof *decoder->runs != 0) return false;
    decoder->chunk = *message;
    decoder->word_count = message->size / (uint32_t)sizeof *decoder->runs;
    decoder->next_word = decoder->next_page = 0;
    memcpy(decoder->runs, payload, message->size);
    return is_valid_chunk(decoder);
}

bool decoder_next_literal(struct chunk_decoder *decoder, void **into, size_t *size) {
    while (decoder->next_word < decoder->word_count) {
        uint32_t run = decoder->runs[decoder->next_word], page = decoder->next_page;
        decoder->next_word += run_words(run);
        decoder->next_page += RUN_COUNT(run);
        if (RUN_KIND(run) != RUN_LITERAL) continue;
        *into = window_page(&decoder->window, decoder->chunk.index + page);
        *size = (size_t)RUN_COUNT(run) * KRG_PAGE_BYTES;
        return true;
    }
    return false;
}

bool decoder_install(struct chunk_decoder *decoder, struct spaces *spaces) {
    const struct message *chunk = &decoder->chunk;
    uint64_t address = chunk->address;
    bool ok = true;
    for (uint32_t word = 0; word < decoder->word_count && ok; word += run_words(decoder->runs[word])) {
        uint32_t run = decoder->runs[word];
        uint64_t length = RUN_COUNT(run) * KRG_PAGE_BYTES;
        uint32_t slot = chunk->index + (uint32_t)((address - chunk->address) / KRG_PAGE_BYTES);
        if (RUN_KIND(run) == RUN_ABSENT) mark_absent(spaces, chunk->image_pid, address, length);
        if (RUN_KIND(run) == RUN_LITERAL)
            ok =
                install_pages(spaces, chunk->image_pid, address, window_page(&decoder->window, slot), length);
        for (uint32_t i = 0; RUN_KIND(run) == RUN_COPY && i < RUN_COUNT(run) && ok; i++) {
            const unsigned char *page = window_page(&decoder->window, decoder->runs[word + 1 + i]);
            ok = install_pages(spaces, chunk->image_pid, address + i * KRG_PAGE_BYTES, page, KRG_PAGE_BYTES);
        }
        address += length;
    }
    return ok;
}
