/* Draws the status line, on which a program shows the progress of a long operation. See status-line.h. */
#include "base/io/status-line.h"

#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

static const int DEFAULT_COLUMNS = 80;

/* Returns the number of characters that fit on the line, or 0 if the line must not be drawn. */
static int available_width(void) {
    struct winsize size;
    const char *type = getenv("TERM");
    if (ioctl(STDERR_FILENO, TIOCGWINSZ, &size) != 0 || (type != NULL && strcmp(type, "dumb") == 0)) return 0;
    pid_t foreground = tcgetpgrp(STDERR_FILENO); /* fails if this is not the controlling terminal */
    if (foreground >= 0 && foreground != getpgrp()) return 0;
    return (size.ws_col > 0 ? size.ws_col : DEFAULT_COLUMNS) - 1;
}

void show_status(const char *text) {
    static bool is_shown;
    int saved_errno = errno, width = *text == '\0' ? 0 : available_width();
    if (is_shown || width > 0) dprintf(STDERR_FILENO, "\r\033[K%.*s", width, text);
    is_shown = width > 0;
    errno = saved_errno;
}
