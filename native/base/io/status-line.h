/*
 * The status line, on which a program shows the progress of a long operation. The line is on standard error
 * and is overwritten in place. cli/standalone/status-line.ts is the counterpart for Node.js.
 */
#pragma once

/*
 * Replaces the line's text, which must be ASCII. An empty text erases the line; do that before any other
 * output. Draws nothing unless standard error is a terminal that can erase a line, and this process is not a
 * background job.
 */
void show_status(const char *text);
