/* Reads questions and sends each to who answers it. Question and answer are strings, each ended by NUL, and
 * an empty one behind the last. */
#include "files/files.h"
#include "lib/errors.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

static void tell_outcome(void);

static const struct {
    const char *name;
    void (*answer)(void);
} QUESTIONS[] = {
    {"same", compare_descriptors},
    {"descriptors", tell_descriptors},
    {"files", tell_files},
    {"entrusted", tell_entrusted},
    {"kernel", tell_kernel},
    {"texts", tell_texts},
    {"terminals", tell_terminals},
    {"times", tell_times},
    {"locks", tell_lock_numbers},
    {"sockets", tell_sockets},
    {"resident", tell_resident},
    {"unix", tell_unix_sockets},
    {"options", tell_socket_options},
    {"run", tell_outcome},
};

const char *next_word(void) {
    static char *word;
    static size_t size;
    ssize_t length = getdelim(&word, &size, '\0', stdin);
    return length <= 1 ? NULL : word;
}

char **read_words(size_t *count) {
    char **words = calloc(1, sizeof *words);
    const char *word;
    for (*count = 0; words != NULL && (word = next_word()) != NULL; words[*count] = NULL) {
        words[(*count)++] = strdup(word);
        words = reallocarray(words, *count + 1, sizeof *words);
    }
    if (words == NULL) die(EXIT_REFUSED, "no memory");
    return words;
}

bool answer_apart(int *status) {
    fflush(stdout);
    pid_t child = fork();
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL); /* whoever is taken for hung is ended with it */
        return true;
    }
    *status = -1;
    while (child > 0 && waitpid(child, status, 0) < 0 && errno == EINTR) continue;
    return false;
}

/* Of a command of krg-files, each word behind a "=", for it may be empty: what the command says, and "0" if
 * it has done its work. */
static void tell_outcome(void) {
    size_t count;
    int status;
    char **words = read_words(&count);
    if (answer_apart(&status)) {
        dup2(STDOUT_FILENO, STDERR_FILENO);
        for (size_t i = 0; i < count; i++) words[i]++;
        run_command((int)count, words);
        exit(0);
    }
    if (status == 0) putchar('0');
    putchar('\0');
    while (count > 0) free(words[--count]);
    free(words);
}

static void answer(const char *name) {
    for (size_t i = 0; i < sizeof QUESTIONS / sizeof *QUESTIONS; i++)
        if (strcmp(name, QUESTIONS[i].name) == 0) return QUESTIONS[i].answer();
    die(EXIT_USAGE, "there is no question %s", name);
}

void answer_questions(void) {
    setpriority(PRIO_PROCESS, 0, -20); /* the agent waits, and takes who is late for hung */
    for (const char *name; (name = next_word()) != NULL;) {
        answer(name);
        putchar('\0');
        if (fflush(stdout) != 0) return;
    }
}
