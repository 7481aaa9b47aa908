// Checks that need C. They hold with and without --deterministic.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/select.h>
#include <sys/wait.h>
#include <unistd.h>
#include <x86intrin.h>

static void ignore(int signal) { (void)signal; }

// SIGALRM arrives every 20 ms.
static void interrupt_soon(int flags) {
    struct sigaction action = {.sa_handler = ignore, .sa_flags = flags};
    assert(sigaction(SIGALRM, &action, NULL) == 0);
    ualarm(20000, 20000);
}

static void check_counter(void) {
    struct sigaction action = {.sa_handler = ignore};
    sigset_t all, before;
    sigfillset(&all);
    assert(sigaction(SIGSEGV, &action, NULL) == 0 && sigprocmask(SIG_SETMASK, &all, &before) == 0);
    unsigned long long began = __rdtsc();
    assert(sigprocmask(SIG_SETMASK, &before, NULL) == 0 && sigaction(SIGSEGV, NULL, &action) == 0);
    assert(action.sa_handler == ignore);
    while (__rdtsc() < began + 1000000) {}
}

// A child posts to a semaphore through another mapping, and then connects.
static void check_restarts(void) {
    int memory = memfd_create("semaphore", 0), server = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t length = sizeof address;
    assert(bind(server, (void *)&address, length) == 0 && listen(server, 1) == 0);
    assert(getsockname(server, (void *)&address, &length) == 0 && ftruncate(memory, 4096) == 0);
    sem_t *mappings[2];
    for (int at = 0; at < 2; at++) mappings[at] = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, memory, 0);
    assert(sem_init(mappings[0], 1, 0) == 0 && sem_init(mappings[0] + 1, 1, 0) == 0);
    pid_t child = fork();
    if (child == 0) {
        usleep(50000);
        sem_post(mappings[1]);
        usleep(50000);
        assert(connect(socket(AF_INET, SOCK_STREAM, 0), (void *)&address, length) == 0);
        assert(sem_wait(mappings[1] + 1) == 0);
        usleep(100000);
        _exit(0);
    }
    interrupt_soon(SA_RESTART);
    assert(sem_wait(mappings[0]) == 0);
    interrupt_soon(SA_RESTART);
    assert(accept(server, NULL, NULL) >= 0);
    interrupt_soon(0);
    assert(waitpid(child, NULL, 0) == -1 && errno == EINTR);
    interrupt_soon(SA_RESTART);
    assert(sem_post(mappings[0] + 1) == 0 && waitpid(child, NULL, 0) == child);
    interrupt_soon(0);
    assert(accept(server, NULL, NULL) == -1 && errno == EINTR);
}

static void check_select(void) {
    struct timeval remaining = {.tv_sec = 1000};
    interrupt_soon(0);
    assert(select(0, NULL, NULL, NULL, &remaining) == -1 && errno == EINTR);
    ualarm(0, 0);
    assert(remaining.tv_sec > 900 && remaining.tv_sec < 1000);
}

int main(void) {
    check_counter();
    check_restarts();
    check_select();
    fputs("all checks passed\n", stderr);
}
