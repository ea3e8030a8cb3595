/*
 * Fuzzes the pagemap image that krg-precopy reads from a CRIU that a user controls. An image that is accepted
 * must be accepted again after krg-precopy has rewritten the image.
 *
 * Links: precopy
 * Covers: precopy/pagemap.c
 */
#include "isolation.h"
#include "precopy/pagemap.h"

#include <fcntl.h>
#include <unistd.h>

static void play(struct reader input) {
    struct pagemap first = {0}, second = {0};
    write(open("image", O_WRONLY | O_CREAT, 0600), input.pos, bytes_left(&input));
    if (!pagemap_read(&first, AT_FDCWD, "image")) return;
    REQUIRE(pagemap_write(&first, AT_FDCWD, "image") && pagemap_read(&second, AT_FDCWD, "image"));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
