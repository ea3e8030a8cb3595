/*
 * `krg-homefs undo`: rolls a job's file changes back from the undo log of a file server that has died
 * (undo-store.h). The agent runs the command as root on the home node, and writes an UndoRequest to standard
 * input. The command writes a RollbackResult to standard output.
 *
 * The command takes the dead server's credentials, hidden paths and system call allowlist before reading the
 * log, so the contents of a log can cause nothing that the server could not have done.
 */
#pragma once

_Noreturn void run_undo(void);
