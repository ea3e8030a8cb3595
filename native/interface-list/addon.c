/*
 * krg-interface-list.node is a Node.js addon that lists the addresses of the network interfaces for the
 * agent, without letting the kernel block the agent's main thread.
 *
 * getifaddrs(3) takes the kernel's RTNL lock, which all network namespaces share. Any process can hold that
 * lock indefinitely, by passing a stalled page to an ioctl such as SIOCGIFCONF. The call therefore runs in a
 * thread of this addon. A worker thread of Node.js would cost 10 MB.
 */
#include "lib/node-api.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

/* A listing normally takes less than a millisecond. */
static const long WAIT_NS = 100000000, NS_PER_S = 1000000000;

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static bool is_requested; /* the thread has not finished the requested listing */
static char *latest;      /* NULL if the latest listing failed */

static void print_address(FILE *out, const struct sockaddr *address) {
    const struct sockaddr_in *ipv4 = (const void *)address;
    const struct sockaddr_in6 *ipv6 = (const void *)address;
    const void *bytes = address->sa_family == AF_INET ? (const void *)&ipv4->sin_addr : &ipv6->sin6_addr;
    char text[INET6_ADDRSTRLEN] = "";
    inet_ntop(address->sa_family, bytes, text, sizeof text);
    fprintf(out, " %s", text);
}

/* Prints "NAME ADDRESS NETMASK IS_LOOPBACK SCOPE". Omits the same entries as os.networkInterfaces(). */
static void print_entry(FILE *out, const struct ifaddrs *entry) {
    const unsigned active = IFF_UP | IFF_RUNNING;
    const int family = entry->ifa_addr == NULL ? AF_UNSPEC : entry->ifa_addr->sa_family;
    const struct sockaddr_in6 *ipv6 = (const void *)entry->ifa_addr;
    if ((entry->ifa_flags & active) != active || (family != AF_INET && family != AF_INET6)) return;
    fputs(entry->ifa_name, out);
    print_address(out, entry->ifa_addr);
    print_address(out, entry->ifa_netmask);
    fprintf(out, " %d %u\n", (entry->ifa_flags & IFF_LOOPBACK) != 0,
            family == AF_INET6 ? ipv6->sin6_scope_id : 0);
}

/* Returns a text that the caller frees, or NULL. */
static char *read_listing(void) {
    struct ifaddrs *entries;
    char *text = NULL;
    size_t size;
    if (getifaddrs(&entries) != 0) return NULL;
    FILE *out = open_memstream(&text, &size);
    for (const struct ifaddrs *entry = entries; out != NULL && entry != NULL; entry = entry->ifa_next)
        print_entry(out, entry);
    if (out != NULL) fclose(out);
    freeifaddrs(entries);
    return text;
}

/* The thread is permanent, because each new thread would use up a PID of the node's range. */
static _Noreturn void *serve_requests(void *unused) {
    (void)unused;
    pthread_mutex_lock(&mutex);
    for (;;) {
        while (!is_requested) pthread_cond_wait(&changed, &mutex);
        pthread_mutex_unlock(&mutex);
        char *text = read_listing();
        pthread_mutex_lock(&mutex);
        free(latest);
        latest = text;
        is_requested = false;
        pthread_cond_signal(&changed);
    }
}

static void refresh_listing(void) {
    struct timespec deadline;
    clock_gettime(CLOCK_MONOTONIC, &deadline);
    deadline.tv_sec += (deadline.tv_nsec + WAIT_NS) / NS_PER_S;
    deadline.tv_nsec = (deadline.tv_nsec + WAIT_NS) % NS_PER_S;
    is_requested = true;
    pthread_cond_signal(&changed);
    while (is_requested && pthread_cond_clockwait(&changed, &mutex, CLOCK_MONOTONIC, &deadline) == 0)
        continue;
}

/* Returns a new listing, or the previous one while the kernel does not answer. Undefined after a failure. */
static void *list_addresses(void *environment, void *call) {
    void *result = NULL;
    (void)call;
    pthread_mutex_lock(&mutex);
    if (!is_requested) refresh_listing();
    if (latest != NULL) napi_create_string_utf8(environment, latest, NAPI_AUTO_LENGTH, &result);
    pthread_mutex_unlock(&mutex);
    return result;
}

/* The entry point of a Node-API addon. Exports list_addresses(), unless the thread cannot be started. */
void *napi_register_module_v1(void *environment, void *exports) {
    pthread_t thread;
    sigset_t all, previous;
    latest = read_listing();
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &previous);
    const int error = pthread_create(&thread, NULL, serve_requests, NULL);
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
    if (error == 0) napi_create_function(environment, NULL, 0, list_addresses, NULL, &exports);
    return exports;
}
