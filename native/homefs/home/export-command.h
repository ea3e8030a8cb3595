/*
 * `krg-homefs export`, which adds exports to the view of a restricted file server (exports.h). The agent
 * (krgd) runs the command as root on the home node. The server cannot extend its own view, and the command
 * reads nothing from the server or from another node.
 */
#pragma once

/*
 * Reads an ExportRequest (proto/native/control.proto) from standard input, and writes an ExportResult to
 * standard output. Never follows a symbolic link on the way to an export.
 */
_Noreturn void run_export(void);
