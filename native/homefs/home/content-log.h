/* What was in files that programs of the room have written over since each was saved: begun again from there
 * they must find it as it was. Only where this node is told when others change the file, whose work would be
 * lost. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

enum { END_OF_FILE = INT64_MAX };

/* With the rights of the user, whose disk it takes. */
void init_content_log(void);

/* In each worker. */
void recover_content_log(void);

int content_store_descriptor(void);

/* A program is about to change this open file from one place to another, or to cut it off there (TO_THE_END).
 * Which file that is its descriptor says, never the host. */
void log_overwrite(uint32_t tree_pid, int file, uint64_t from, uint64_t to);

/* It has made this one. */
void log_new_file(uint32_t tree_pid, const struct stat *file);

/* After each of these: it has changed this file. What is found there otherwise others have done. */
void finish_file_change(uint32_t tree_pid, int file);

/* It is about to append, or to set its time. False: how long the file was is for others to know (appended.h).
 */
bool log_growth(uint32_t tree_pid, int file);

bool is_same_time(const struct timespec *left, const struct timespec *right);

/* The program has removed its last name, and it is not kept. */
void forget_contents(uint32_t tree_pid, const struct stat *file);

/* Somebody has changed this file or its name (NO_PROGRAM: not in the room): that is the work of others to all
 * programs but this one. NULL: any file, perhaps. */
void log_foreign_change(uint32_t tree_pid, const struct stat *file);

/* Whether nobody else has changed this file since the program has made it. */
bool is_changed_only_by(uint32_t tree_pid, const struct stat *file, uint64_t departed_ms);

/* Whether somebody else has changed it since the program has made it or written over it. */
bool has_foreign_changes(uint32_t tree_pid, const struct stat *file, uint64_t departed_ms);

/* This file has its place, and is as it was. */
void log_replacement(const struct stat *file, const struct stat *copy);

/* CUT, before all else is undone. `until_ms`: when the programs have left this room (Unix time): what others
 * have changed later is for the servers of the next ones to know. */
void roll_back_contents(uint64_t departed_ms);
