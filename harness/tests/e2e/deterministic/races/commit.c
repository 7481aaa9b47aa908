/* Two threads commit: each syncs a log, and then announces the commit in two steps, which another must not overtake. */
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static atomic_long begun, visible, finished;
static int log_file;

__attribute__((noinline)) static void begin(void) { begun++; }

__attribute__((noinline)) static void finish(long number) {
    if (finished++ == number || number < 200) return;
    fprintf(stderr, "fatal error: a commit was overtaken\n");
    exit(1);
}

static void *commit(void *unused) {
    while (usleep(1000) == 0) {
        begin();
        fdatasync(log_file);
        finish(visible++);
    }
    return unused;
}

int main(int arguments_count, char **arguments) {
    pthread_t other;
    log_file = open(arguments[arguments_count - 1], O_CREAT | O_WRONLY, 0600);
    pthread_create(&other, NULL, commit, NULL);
    commit(NULL);
}
