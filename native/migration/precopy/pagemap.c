/*
 * Reads and writes CRIU's pagemap images for krg-precopy. An image consists of two magic numbers and a series
 * of length-prefixed protobuf messages. The first message holds the ID of the page file, and each further
 * message is one entry (images/pagemap.proto in CRIU's source).
 */
#include "migration/precopy/pagemap.h"

#include "base/io/byte-queue.h"
#include "base/system/errors.h"
#include "migration/memory/page-flags.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const uint32_t MAGIC[2] = {0x54564319, 0x56084025};
enum { HEAD_PAGES_ID = 1 };
/*
 * Protobuf field numbers of an entry. Since CRIU 4.2 the page count is field 5. Earlier versions use field 2,
 * which must still be present.
 */
enum { ENTRY_START = 1, ENTRY_PAGES_OLD = 2, ENTRY_IN_PARENT = 3, ENTRY_FLAGS = 4, ENTRY_PAGES = 5, FIELDS };
enum { MAX_MESSAGE = 256 };

FILE *open_file(int dir_fd, const char *name, const char *mode) {
    int flags = *mode == 'r' ? O_RDONLY : O_WRONLY | O_CREAT | O_TRUNC;
    int fd = openat(dir_fd, name, flags | O_CLOEXEC | O_NOFOLLOW, 0600);
    FILE *file = fd < 0 ? NULL : fdopen(fd, mode);
    if (file == NULL) fail("cannot open %s: %m", name);
    return file;
}

void pagemap_add(struct pagemap *pagemap, uint64_t start, uint64_t end, unsigned flags) {
    struct pagemap_entry *last = pagemap->count > 0 ? &pagemap->entries[pagemap->count - 1] : NULL;
    if (last != NULL && last->flags == flags && last->end == start) {
        last->end = end;
        return;
    }
    if (pagemap->count == pagemap->capacity) {
        pagemap->capacity = pagemap->capacity * 2 + 64;
        pagemap->entries = realloc(pagemap->entries, pagemap->capacity * sizeof *pagemap->entries);
        if (pagemap->entries == NULL) kill_self();
    }
    pagemap->entries[pagemap->count++] = (struct pagemap_entry){start, end, flags};
}

void pagemap_free(struct pagemap *pagemap) {
    free(pagemap->entries);
    *pagemap = (struct pagemap){0};
}

static bool read_varint(const unsigned char **at, const unsigned char *end, uint64_t *value) {
    *value = 0;
    for (unsigned shift = 0; *at < end && shift < 64; shift += 7) {
        unsigned char byte = *(*at)++;
        *value |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80) return true;
    }
    return false;
}

/*
 * Reads one message whose fields are all varints, indexed by field number. Returns 1 on success, 0 at the end
 * of the file, or -1 for invalid data.
 */
static int read_message(FILE *file, uint64_t fields[FIELDS]) {
    unsigned char message[MAX_MESSAGE];
    uint32_t size;
    uint64_t key, value;
    memset(fields, 0, FIELDS * sizeof *fields);
    if (fread(&size, sizeof size, 1, file) != 1) return feof(file) ? 0 : -1;
    if (size > sizeof message || fread(message, 1, size, file) != size) return -1;
    for (const unsigned char *at = message, *end = message + size; at < end;) {
        if (!read_varint(&at, end, &key) || (key & 7) != 0 || !read_varint(&at, end, &value)) return -1;
        if (key >> 3 < FIELDS) fields[key >> 3] = value;
    }
    return 1;
}

bool pagemap_can_append(const struct pagemap *pagemap, uint64_t start, uint64_t pages) {
    return start % KRG_PAGE_BYTES == 0 && pages <= (UINT64_MAX - start) / KRG_PAGE_BYTES &&
           (pagemap->count == 0 || pagemap->entries[pagemap->count - 1].end <= start);
}

bool pagemap_parse(struct pagemap *pagemap, FILE *file) {
    uint32_t magic[2];
    uint64_t fields[FIELDS] = {0};
    int found = -1;
    if (fread(magic, sizeof magic, 1, file) == 1 && memcmp(magic, MAGIC, sizeof MAGIC) == 0)
        found = read_message(file, fields);
    pagemap->pages_id = (uint32_t)fields[HEAD_PAGES_ID];
    while (found > 0 && (found = read_message(file, fields)) > 0) {
        uint64_t pages = fields[ENTRY_PAGES] != 0 ? fields[ENTRY_PAGES] : fields[ENTRY_PAGES_OLD];
        unsigned flags = fields[ENTRY_FLAGS] != 0 ? (unsigned)fields[ENTRY_FLAGS] : PAGES_HERE;
        if (fields[ENTRY_IN_PARENT] != 0) flags = PAGES_IN_PARENT;
        if (!pagemap_can_append(pagemap, fields[ENTRY_START], pages)) found = -1;
        else pagemap_add(pagemap, fields[ENTRY_START], fields[ENTRY_START] + pages * KRG_PAGE_BYTES, flags);
    }
    return found == 0;
}

bool pagemap_read(struct pagemap *pagemap, int dir_fd, const char *name) {
    FILE *file = open_file(dir_fd, name, "r");
    if (file == NULL) return false;
    bool ok = pagemap_parse(pagemap, file);
    fclose(file);
    return ok || fail("%s is not a CRIU pagemap image", name);
}

static unsigned char *write_varint_field(unsigned char *at, unsigned field, uint64_t value) {
    *at++ = (unsigned char)(field << 3);
    for (; value >= 0x80; value >>= 7) *at++ = (unsigned char)(value | 0x80);
    *at++ = (unsigned char)value;
    return at;
}

static void write_message(FILE *file, const unsigned char *message, const unsigned char *end) {
    uint32_t size = (uint32_t)(end - message);
    fwrite(&size, sizeof size, 1, file);
    fwrite(message, 1, size, file);
}

bool pagemap_write(const struct pagemap *pagemap, int dir_fd, const char *name) {
    unsigned char message[MAX_MESSAGE];
    FILE *file = open_file(dir_fd, name, "w");
    if (file == NULL) return false;
    fwrite(MAGIC, sizeof MAGIC, 1, file);
    write_message(file, message, write_varint_field(message, HEAD_PAGES_ID, pagemap->pages_id));
    for (size_t i = 0; i < pagemap->count; i++) {
        const struct pagemap_entry *entry = &pagemap->entries[i];
        uint64_t pages = (entry->end - entry->start) / KRG_PAGE_BYTES;
        unsigned char *end = write_varint_field(message, ENTRY_START, entry->start);
        end = write_varint_field(end, ENTRY_PAGES_OLD, pages > UINT32_MAX ? 0 : pages);
        if ((entry->flags & PAGES_IN_PARENT) != 0) end = write_varint_field(end, ENTRY_IN_PARENT, 1);
        end = write_varint_field(end, ENTRY_FLAGS, entry->flags);
        write_message(file, message, write_varint_field(end, ENTRY_PAGES, pages));
    }
    bool ok = ferror(file) == 0;
    return (fclose(file) == 0 && ok) || fail("cannot write %s: %m", name);
}
