/* Listing the interfaces is expensive on a host with many containers, and can wait for a lock of
 * the kernel. The monitor therefore has its own thread. While the address is present, it lists the
 * interfaces only after a netlink notification. */
#include "agent/address/address_monitor.h"

#include <errno.h>
#include <linux/rtnetlink.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "agent/address/address_choice.h"
#include "base/clock.h"
#include "base/list.h"
#include "base/log/log.h"
#include "base/worker.h"

enum {
    POLL_MS = 1000,
    POLL_MISSING_MS = 500,
    LOST_MS = 2000,
    /* An address that the interface already had may be an alias, so it is a replacement only after
     * this time. */
    ALIAS_MS = 10000,
    NOTIFICATIONS_MAX = 1024 /* that one poll discards */
};

struct address_monitor {
    struct worker worker;
    struct address_monitor_options options;
    int netlink;               /* -1: each poll lists the interfaces */
    atomic_bool needs_scan;    /* without a notification */
    struct interface_list all; /* belongs to the thread */

    pthread_mutex_t lock; /* for the rest */
    const char *setting;  /* see address_choice_setting() */
    struct address_status status;
    bool is_confirmed;
    bool is_local;                  /* the host has had the address, or must have it */
    char interface[IF_NAMESIZE];    /* on which the address was last present, or "" */
    struct interface_list siblings; /* the addresses that this interface had then */
};

static int monitor_subscribe(void)
{
    const struct sockaddr_nl groups = {
        .nl_family = AF_NETLINK,
        .nl_groups = RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR};
    const int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_ROUTE);
    if (fd >= 0 && bind(fd, (const struct sockaddr *)&groups, sizeof groups) != 0) {
        (void)close(fd); /* it was not used */
        return -1;
    }
    return fd;
}

/* Discards the notifications. Returns true if there was one, or if one may have been lost. */
static bool monitor_take_notifications(const struct address_monitor *monitor)
{
    if (monitor->netlink < 0) {
        return true;
    }
    char byte;
    unsigned count = 0;
    while (count < NOTIFICATIONS_MAX &&
           (recv(monitor->netlink, &byte, 1, 0) >= 0 || errno != EAGAIN)) {
        count++;
    }
    return count > 0;
}

/* Copies the addresses of the node's interface and address family, if that interface is up. */
static void monitor_copy_siblings(const struct address_monitor *monitor, struct interface_list *out)
{
    const uint8_t width = strchr(monitor->status.address, ':') != NULL ? 128 : 32;
    const size_t count = monitor->all.n; /* @out may be the same list */
    out->n = 0;
    for (size_t i = 0; i < count; i++) {
        const struct interface_address item = monitor->all.items[i];
        if (item.width == width && (item.if_flags & IFF_UP) != 0 &&
            strcmp(item.name, monitor->interface) == 0) {
            out->items[out->n++] = item;
        }
    }
}

static void monitor_set_present(struct address_monitor *monitor)
{
    monitor->status.state = ADDRESS_PRESENT;
    monitor->status.missing_ms = 0;
    monitor->status.replacement[0] = '\0';
}

static void monitor_replace(struct address_monitor *monitor,
                            const char *address,
                            const char *reason)
{
    log_warn("agent.address", "The node's address has changed: old=%s new=%s reason=\"%s\"",
             monitor->status.address, address, reason);
    (void)snprintf(monitor->status.address, ADDRESS_SIZE, "%s", address); /* same size */
    monitor_set_present(monitor);
    atomic_store(&monitor->needs_scan, true);
}

static void monitor_on_present(struct address_monitor *monitor, const char *interface)
{
    if (monitor->status.state != ADDRESS_PRESENT) {
        log_info("agent.address", "The host has the node's address again: address=%s interface=%s",
                 monitor->status.address, interface);
    }
    monitor_set_present(monitor);
    monitor->is_local = true;
    memcpy(monitor->interface, interface, sizeof monitor->interface);
    monitor_copy_siblings(monitor, &monitor->siblings);
}

static void monitor_log_loss(const struct address_monitor *monitor)
{
    log_error("agent.address",
              "The host does not have the node's address, so the node becomes critical. Restore "
              "the address, or check bind_addr and advertise_addr and restart: address=%s "
              "interface=%s",
              monitor->status.address, monitor->interface[0] != '\0' ? monitor->interface : "none");
}

static void monitor_on_missing(struct address_monitor *monitor, uint64_t now_ms)
{
    struct address_status *status = &monitor->status;
    if (status->state == ADDRESS_PRESENT) {
        status->state = ADDRESS_MISSING;
        status->missing_ms = now_ms;
    }
    const uint64_t elapsed_ms = now_ms - status->missing_ms;
    char found[ADDRESS_SIZE];
    monitor_copy_siblings(monitor, &monitor->all);
    const bool has_replacement =
        address_choice_among(monitor->setting, &monitor->all, found) &&
        (elapsed_ms >= ALIAS_MS || address_choice_find(&monitor->siblings, found) == NULL);
    if (has_replacement && !monitor->options.config->server) {
        monitor_replace(monitor, found, "its interface has the new address instead of the old one");
        return;
    }
    (void)snprintf(status->replacement, ADDRESS_SIZE, "%s", has_replacement ? found : "");
    if (status->state == ADDRESS_MISSING && elapsed_ms >= LOST_MS) {
        status->state = ADDRESS_LOST;
        monitor_log_loss(monitor);
    }
}

/* Compares the address with the list of interfaces. The caller holds the lock. */
static void monitor_evaluate(struct address_monitor *monitor)
{
    const struct interface_address *found =
        address_choice_find(&monitor->all, monitor->status.address);
    const bool may_be_unlisted = found == NULL && monitor->all.n == INTERFACE_ADDRESSES_MAX;
    /* A template may have selected an interface that never comes up. */
    const bool is_literal_and_listed = found != NULL && strstr(monitor->setting, "{{") == NULL;
    monitor->is_local = monitor->is_local || is_literal_and_listed;
    if (found != NULL && (found->if_flags & IFF_UP) != 0) {
        monitor_on_present(monitor, found->name);
    } else if (monitor->is_local && !may_be_unlisted) {
        monitor_on_missing(monitor, clock_mono_ms());
    }
}

/* Lists the interfaces, and reports a change. Returns true if the address is present. */
static bool monitor_scan(struct address_monitor *monitor)
{
    struct errmsg unused;
    if (interfaces_read(&monitor->all, &unused) != 0) {
        atomic_store(&monitor->needs_scan, true); /* the state stays until the next attempt */
        return true;
    }
    pthread_mutex_lock(&monitor->lock);
    const struct address_status before = monitor->status;
    monitor_evaluate(monitor);
    const struct address_status after = monitor->status;
    pthread_mutex_unlock(&monitor->lock);
    const bool is_replaced = strcmp(before.address, after.address) != 0;
    if (is_replaced || before.state != after.state) {
        monitor->options.on_change(monitor->options.arg, &after, is_replaced);
    }
    if (after.state != ADDRESS_PRESENT) {
        atomic_store(&monitor->needs_scan, true);
    }
    return after.state == ADDRESS_PRESENT;
}

static uint64_t monitor_poll(struct worker *worker)
{
    struct address_monitor *monitor = container_of(worker, struct address_monitor, worker);
    const bool is_notified = monitor_take_notifications(monitor);
    const bool needs_scan = atomic_exchange(&monitor->needs_scan, false) || is_notified;
    const bool is_present = !needs_scan || monitor_scan(monitor);
    return clock_mono_ms() + (is_present ? POLL_MS : POLL_MISSING_MS);
}

struct address_monitor *address_monitor_new(const struct address_monitor_options *options)
{
    struct address_monitor *monitor = calloc(1, sizeof *monitor);
    if (monitor == NULL) {
        return NULL;
    }
    worker_init(&monitor->worker, monitor_poll);
    (void)pthread_mutex_init(&monitor->lock, NULL); /* fails only for invalid attributes */
    monitor->options = *options;
    monitor->netlink = monitor_subscribe();
    monitor->setting = address_choice_setting(options->config);
    (void)snprintf(monitor->status.address, ADDRESS_SIZE, "%s", options->address); /* same size */
    /* A client agent binds no socket to bind_addr, so nothing else notices a wrong one. */
    const bool is_foreign = address_choice_is_foreign(options->address);
    monitor->is_local = is_foreign && monitor->setting == options->config->bind_addr;
    if (is_foreign && !monitor->is_local) {
        log_info("agent.address",
                 "advertise_addr is not an address of this host, and is assumed to be forwarded to "
                 "it: address=%s",
                 options->address);
    }
    return monitor;
}

int address_monitor_start(struct address_monitor *monitor)
{
    (void)monitor_scan(monitor); /* it reports a change */
    return worker_start(&monitor->worker, "address");
}

void address_monitor_stop(struct address_monitor *monitor)
{
    if (monitor != NULL) {
        worker_stop(&monitor->worker);
    }
}

void address_monitor_free(struct address_monitor *monitor)
{
    if (monitor == NULL) {
        return;
    }
    if (monitor->netlink >= 0) {
        (void)close(monitor->netlink); /* it was only read */
    }
    (void)pthread_mutex_destroy(&monitor->lock); /* no thread is left to hold it */
    free(monitor);
}

struct address_status address_monitor_status(struct address_monitor *monitor)
{
    pthread_mutex_lock(&monitor->lock);
    const struct address_status status = monitor->status;
    pthread_mutex_unlock(&monitor->lock);
    return status;
}

void address_monitor_confirm(struct address_monitor *monitor, const struct sockaddr_storage *server)
{
    const struct config *config = monitor->options.config;
    char found[ADDRESS_SIZE];
    pthread_mutex_lock(&monitor->lock);
    if (!monitor->is_confirmed && monitor->status.state == ADDRESS_PRESENT &&
        address_choice_for_server(config, monitor->setting, server, found) &&
        strcmp(found, monitor->status.address) != 0) {
        monitor_replace(monitor, found,
                        "the old address was selected before the network was ready");
        monitor->setting = address_choice_setting(config);
        monitor->is_local = false; /* until the next scan */
    }
    monitor->is_confirmed = true;
    pthread_mutex_unlock(&monitor->lock);
}
