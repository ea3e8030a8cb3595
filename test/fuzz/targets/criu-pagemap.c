/*
 * Fuzzes the pagemap image that krg-precopy reads from a CRIU that a user controls. An image that is accepted
 * must consist of ascending ranges of whole pages, and must be accepted again after krg-precopy has rewritten
 * the image.
 *
 * Links: precopy
 * Covers: migration/precopy/pagemap.c
 */
#include "isolation.h"
#include "migration/memory/page-flags.h"
#include "migration/precopy/pagemap.h"

#include <fcntl.h>
#include <unistd.h>

static void play(struct reader input) {
    struct pagemap first = {0}, second = {0};
    write(open("image", O_WRONLY | O_CREAT, 0600), input.pos, bytes_left(&input));
    if (!pagemap_read(&first, AT_FDCWD, "image")) return;
    for (size_t i = 0; i < first.count; i++) {
        const struct pagemap_entry *entry = &first.entries[i];
        REQUIRE(entry->start % KRG_PAGE_BYTES == 0 && entry->start <= entry->end);
        REQUIRE(i == 0 || entry[-1].end <= entry->start);
    }
    REQUIRE(pagemap_write(&first, AT_FDCWD, "image") && pagemap_read(&second, AT_FDCWD, "image"));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
