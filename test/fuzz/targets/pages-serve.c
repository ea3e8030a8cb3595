/*
 * Fuzzes the requests that the target of a migration sends to `krg-pages serve`. Regular files stand in for
 * /proc/PID/mem and /proc/PID/pagemap, so the sender works as on a kernel without PAGEMAP_SCAN.
 *
 * Links: pages
 * Replaces: tls_read tls_write tls_flush
 * Covers: migration/pages/link.c migration/pages/serve-memory.c migration/pages/serve.c
 * migration/memory/ranges.c
 */
#include "migration/pages/serve.c"

#include "pages-link.h"

#include <fcntl.h>

enum { GUEST_PID = 1, PAGES = 128, USED_PAGES = 12 };

/* The first pages are a mixture of absent, zero, distinct and duplicate pages. */
static void add_guest(struct source *source) {
    struct memory *memory = source_memory(source, GUEST_PID);
    uint64_t entries[PAGES] = {0};
    memory->mem_fd = open("mem", O_RDWR | O_CREAT, 0600);
    memory->pagemap = open("pagemap", O_RDWR | O_CREAT, 0600);
    for (int page = 0; page < USED_PAGES; page++) {
        if (page % 5 != 4) entries[page] = KRG_ENTRY_PRESENT;
        pwrite(memory->mem_fd, &(char){page % 4}, 1, (off_t)((page + 1) * KRG_PAGE_BYTES - 1));
    }
    REQUIRE(write(memory->pagemap, entries, sizeof entries) == sizeof entries);
}

static void play(struct reader input) {
    static struct serve serve;
    static const struct pollfd NO_EVENTS[POLLS];
    serve.agent.connection.fd = serve.link.fd = -1;
    serve.source.window.pages = map_for_input(WINDOW_PAGES * KRG_PAGE_BYTES);
    add_guest(&serve.source);
    images_begin(&serve.images);
    images_update(&serve.images, 0, "pages-1.img", 100, dup(serve.source.memories[0].mem_fd));
    serve.images.dump_finished = true;
    for (struct reader message; next_message(&input, &message);) {
        if (!is_linked(&serve.link)) open_fuzzed_link(&serve.link);
        send_to_link(&message);
        handle_events(&serve, NO_EVENTS);
        has_work(&serve);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
