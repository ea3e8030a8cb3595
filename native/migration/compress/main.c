/*
 * krg-compress compress|decompress INPUT OUTPUT MAX_BYTES: converts a checkpoint's memory image to or from
 * one Zstandard frame, which zstd(1) can also read; see agent/platform/criu/compressed-memory.ts.
 *
 * A user chooses the bytes, so the program confines itself after opening both files.
 * OUTPUT must not exist, and gets holes instead of zero pages. The program fails if OUTPUT would exceed
 * MAX_BYTES. After a failure, the caller must remove OUTPUT.
 */
#include "base/files/text-files.h"
#include "base/privileges/syscall-filter.h"
#include "base/system/errors.h"

#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zstd.h>

enum {
    PAGE_BYTES = 4096,
    BUFFER_BYTES = 256 * PAGE_BYTES,
    COMPRESSION_LEVEL = 1,
    NICE_INCREMENT = 10, /* moderate, because a checkpoint is not valid until its compression ends */
};

/* One direction of the conversion. `step` returns 0 when the frame is complete, or else as libzstd does. */
struct codec {
    void *context;
    size_t (*step)(void *context, ZSTD_outBuffer *output, ZSTD_inBuffer *input, bool is_input_ended);
};

static size_t require_success(size_t result) {
    if (ZSTD_isError(result)) die(EXIT_REFUSED, "%s", ZSTD_getErrorName(result));
    return result;
}

static size_t compress_step(void *context, ZSTD_outBuffer *output, ZSTD_inBuffer *input,
                            bool is_input_ended) {
    if (is_input_ended) return ZSTD_compressStream2(context, output, input, ZSTD_e_end);
    require_success(ZSTD_compressStream2(context, output, input, ZSTD_e_continue));
    return 1;
}

static size_t decompress_step(void *context, ZSTD_outBuffer *output, ZSTD_inBuffer *input,
                              bool is_input_ended) {
    (void)is_input_ended;
    return ZSTD_decompressStream(context, output, input);
}

/* The frame's header records `input_bytes`, from which the agent learns the space that a restart needs. */
static struct codec create_compressor(off_t input_bytes) {
    ZSTD_CCtx *context = ZSTD_createCCtx();
    if (context == NULL) die(EXIT_REFUSED, "out of memory");
    require_success(ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, COMPRESSION_LEVEL));
    require_success(ZSTD_CCtx_setParameter(context, ZSTD_c_checksumFlag, 1));
    require_success(ZSTD_CCtx_setPledgedSrcSize(context, (unsigned long long)input_bytes));
    return (struct codec){context, compress_step};
}

static struct codec create_decompressor(void) {
    ZSTD_DCtx *context = ZSTD_createDCtx();
    if (context == NULL) die(EXIT_REFUSED, "out of memory");
    return (struct codec){context, decompress_step};
}

/* Writes the buffer at `offset`, except for its zero pages, and returns the offset after the buffer. */
static off_t write_sparsely(int file, off_t offset, const char *bytes, size_t size) {
    static const char ZEROS[PAGE_BYTES];
    for (size_t start = 0; start < size;) {
        size_t end = start;
        while (end + PAGE_BYTES <= size && memcmp(bytes + end, ZEROS, PAGE_BYTES) != 0) end += PAGE_BYTES;
        if (end + PAGE_BYTES > size) end = size;
        while (start < end) {
            const ssize_t written = pwrite(file, bytes + start, end - start, offset + (off_t)start);
            if (written <= 0) die(EXIT_REFUSED, "cannot write the output: %m");
            start += (size_t)written;
        }
        start += PAGE_BYTES; /* the zero page that ended the run */
    }
    return offset + (off_t)size;
}

static void convert(struct codec codec, int input_file, int output_file) {
    static char input_bytes[BUFFER_BYTES], output_bytes[BUFFER_BYTES];
    ZSTD_inBuffer input = {input_bytes, 0, 0};
    ZSTD_outBuffer output = {output_bytes, sizeof output_bytes, 0};
    off_t offset = 0;
    for (bool is_complete = false; !is_complete;) {
        if (input.pos == input.size) {
            const ssize_t size = read(input_file, input_bytes, sizeof input_bytes);
            if (size < 0) die(EXIT_REFUSED, "cannot read the input: %m");
            input = (ZSTD_inBuffer){input_bytes, (size_t)size, 0};
        }
        const bool is_input_ended = input.size == 0;
        is_complete = require_success(codec.step(codec.context, &output, &input, is_input_ended)) == 0;
        if (is_complete || output.pos == output.size) {
            offset = write_sparsely(output_file, offset, output_bytes, output.pos);
            output.pos = 0;
        } else if (is_input_ended) {
            die(EXIT_REFUSED, "the input is truncated");
        }
    }
    if (ftruncate(output_file, offset) != 0) die(EXIT_REFUSED, "cannot write the output: %m");
}

static bool confine(rlim_t max_output_bytes) {
    static const struct syscall_rule RULES[] = {ALLOW(pwrite64), ALLOW(ftruncate)};
    signal(SIGXFSZ, SIG_IGN); /* a write beyond the limit then fails with EFBIG */
    if (setrlimit(RLIMIT_FSIZE, &(struct rlimit){max_output_bytes, max_output_bytes}) != 0)
        return fail("cannot limit the size of the output: %m");
    return enter_empty_root(PAGES_UID) && ALLOW_ONLY_SYSCALLS(RULES);
}

int main(int argc, char **argv) {
    program_name = "krg-compress";
    long max_bytes;
    const bool compresses = argc == 5 && strcmp(argv[1], "compress") == 0;
    const bool decompresses = argc == 5 && strcmp(argv[1], "decompress") == 0;
    if (!(compresses || decompresses) || !parse_number(argv[4], 0, LONG_MAX, &max_bytes))
        die(EXIT_USAGE, "usage: krg-compress compress|decompress INPUT OUTPUT MAX_BYTES (internal to krgd)");

    struct stat status;
    const int input = open(argv[2], O_RDONLY | O_NOFOLLOW);
    if (input < 0 || fstat(input, &status) != 0) die(EXIT_REFUSED, "cannot open %s: %m", argv[2]);
    const int output = open(argv[3], O_WRONLY | O_CREAT | O_EXCL, status.st_mode & DEFFILEMODE);
    if (output < 0) die(EXIT_REFUSED, "cannot create %s: %m", argv[3]);
    if (compresses) nice(NICE_INCREMENT);
    if (!confine((rlim_t)max_bytes)) die(EXIT_REFUSED, "%s", failure());
    convert(compresses ? create_compressor(status.st_size) : create_decompressor(), input, output);
    return 0;
}
