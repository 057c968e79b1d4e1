/* Listing the interfaces is expensive on a host with many containers, and can wait for a lock of
 * the kernel. The monitor therefore has its own thread. While the address is present, it lists the
 * interfaces only after a netlink notification that can affect it. */
#include "agent/address/address_monitor.h"

#include <errno.h>
#include <linux/rtnetlink.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "agent/address/address_choice.h"
#include "agent/address/address_record.h"
#include "base/clock.h"
#include "base/list.h"
#include "base/log/log.h"
#include "base/worker.h"

enum {
    POLL_MS = 1000,
    POLL_MISSING_MS = 500,
    LOST_MS = 2000,
    /* An alias or an address of another interface is a replacement only after this time, because
     * the old address may return. */
    DOUBTFUL_MS = 10000,
    NO_CARRIER_MS = 10000,   /* a link that renegotiates or fails over returns within this time */
    NOTIFICATIONS_MAX = 1024 /* that one poll reads */
};

struct address_monitor {
    struct worker worker;
    struct address_monitor_options options;
    int netlink;                  /* -1: each poll lists the interfaces */
    atomic_bool needs_scan;       /* without a notification */
    struct interface_list all;    /* belongs to the thread */
    unsigned interface_index;     /* likewise; 0: unknown */
    struct address_record record; /* likewise */

    pthread_mutex_t lock; /* for the rest */
    const char *setting;  /* see address_choice_setting() */
    struct address_status status;
    bool is_confirmed;
    struct sockaddr_storage server; /* the last one that the agent reached, if @is_confirmed */
    bool is_local;                  /* the host has had the address, or must have it */
    char interface[IF_NAMESIZE];    /* on which the address was last present, or "" */
    struct interface_list previous; /* the addresses that the host had then */
    bool has_subnet;                /* the address's prefix was shorter than /32 or /128 then */
    bool is_duplicate;              /* the address has failed duplicate address detection */
    bool had_carrier;               /* the interface has had a carrier */
    uint64_t no_carrier_ms;         /* since when it has lacked the carrier; 0: it does not */
    char original[ADDRESS_SIZE];    /* the address that an alias has replaced, or "" */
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

/* The beginning of a netlink notification. */
struct notification {
    struct nlmsghdr header;
    union {
        struct ifinfomsg link;
        struct ifaddrmsg address;
    };
};

/* Returns false for the events that each container causes: changes of another interface, and of its
 * link-local address. */
static bool monitor_is_affected(const struct address_monitor *monitor, const struct notification *n)
{
    const unsigned index = monitor->interface_index;
    if (n->header.nlmsg_type == RTM_NEWLINK || n->header.nlmsg_type == RTM_DELLINK) {
        return index == 0 || (unsigned)n->link.ifi_index == index;
    }
    return index == 0 || n->address.ifa_index == index || n->address.ifa_scope != RT_SCOPE_LINK;
}

/* Reads the notifications. Returns true if one can affect the address, or may have been lost. */
static bool monitor_take_notifications(const struct address_monitor *monitor)
{
    if (monitor->netlink < 0) {
        return true;
    }
    bool is_affected = false;
    for (unsigned i = 0; i < NOTIFICATIONS_MAX; i++) {
        struct notification n;
        const ssize_t size = recv(monitor->netlink, &n, sizeof n, 0);
        if (size < 0 && errno == EAGAIN) {
            return is_affected;
        }
        is_affected = is_affected || size != sizeof n || monitor_is_affected(monitor, &n);
    }
    return true;
}

/* Returns true if @item has the interface and the address family of the node's address. */
static bool monitor_is_sibling(const struct address_monitor *monitor,
                               const struct interface_address *item)
{
    const uint8_t width = strchr(monitor->status.address, ':') != NULL ? 128 : 32;
    return item->width == width && strcmp(item->name, monitor->interface) == 0;
}

/* keepalived and kube-vip add an address without a subnet. Some clouds also assign the host's own
 * address in that form, so the node's address must have had a subnet. @item may be NULL. */
static bool monitor_is_floating(const struct address_monitor *monitor,
                                const struct interface_address *item)
{
    return item != NULL && monitor->has_subnet && item->bits == item->width &&
           monitor_is_sibling(monitor, item);
}

/* Reduces the list to the possible replacements on the node's interface, if that interface is up.
 */
static void monitor_keep_own_interface(struct address_monitor *monitor)
{
    size_t count = 0;
    for (size_t i = 0; i < monitor->all.n; i++) {
        const struct interface_address item = monitor->all.items[i];
        if (monitor_is_sibling(monitor, &item) && (item.if_flags & IFF_UP) != 0 &&
            !monitor_is_floating(monitor, &item)) {
            monitor->all.items[count++] = item;
        }
    }
    monitor->all.n = count;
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
    monitor->original[0] = '\0';
    monitor->had_carrier = false; /* until the next scan */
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
    memmove(monitor->interface, interface, sizeof monitor->interface); /* they may be the same */
    monitor->previous = monitor->all;
}

/* Returns true if the host had the address in an earlier run, but not in this one. */
static bool monitor_is_only_recorded(const struct address_monitor *monitor)
{
    return monitor->interface[0] == '\0' &&
           strcmp(monitor->record.address, monitor->status.address) == 0;
}

static void monitor_log_loss(const struct address_monitor *monitor)
{
    if (monitor->no_carrier_ms != 0) {
        log_error("agent.address",
                  "The interface of the node's address has no carrier, so the node becomes "
                  "critical. Restore the link, or advertise another address: address=%s",
                  monitor->status.address);
        return;
    }
    if (monitor->is_duplicate) {
        log_error("agent.address",
                  "The node's address has failed duplicate address detection, so the node becomes "
                  "critical. Remove it from the other host, and add it again here: address=%s",
                  monitor->status.address);
        return;
    }
    if (monitor_is_only_recorded(monitor)) {
        log_error("agent.address",
                  "The host does not have the node's address, which it had in an earlier run, so "
                  "the node is critical. Restore the address, or check bind_addr and "
                  "advertise_addr and restart. If NAT now forwards the address to this host, set "
                  "it as advertise_addr, delete the file and restart: address=%s file=%s",
                  monitor->status.address, monitor->record.path);
        return;
    }
    log_error("agent.address",
              "The host does not have the node's address, so the node becomes critical. Restore "
              "the address, or check bind_addr and advertise_addr and restart: address=%s "
              "interface=%s",
              monitor->status.address, monitor->interface[0] != '\0' ? monitor->interface : "none");
}

/* Finds an address that the host has received in place of the lost one, on any interface. An
 * address that the host already had is not a replacement, even if the routes now fall back to it.
 */
static bool monitor_find_new_address(const struct address_monitor *monitor, char out[ADDRESS_SIZE])
{
    const struct config *config = monitor->options.config;
    const struct sockaddr_storage *server = monitor->is_confirmed ? &monitor->server : NULL;
    return address_choice_setting(config) == monitor->setting &&
           address_choice_for_server(config, monitor->setting, server, out) &&
           strcmp(out, monitor->status.address) != 0 &&
           address_choice_find(&monitor->previous, out) == NULL &&
           !monitor_is_floating(monitor, address_choice_find(&monitor->all, out));
}

/* Moves the node to @address of its interface. An alias may be a floating address, so the node uses
 * it only until the original address returns. */
static void monitor_replace_on_interface(struct address_monitor *monitor, const char *address)
{
    char original[ADDRESS_SIZE] = "";
    if (address_choice_find(&monitor->previous, address) != NULL) {
        memcpy(original, monitor->original[0] != '\0' ? monitor->original : monitor->status.address,
               ADDRESS_SIZE);
    }
    monitor_replace(monitor, address, "its interface has the new address instead of the old one");
    memcpy(monitor->original, original, ADDRESS_SIZE);
}

/* Moves a client agent to a replacement and returns true, or notes the replacement of a server. */
static bool monitor_try_replacement(struct address_monitor *monitor, uint64_t elapsed_ms)
{
    const bool is_server = monitor->options.config->server;
    char elsewhere[ADDRESS_SIZE];
    char found[ADDRESS_SIZE];
    const bool has_new_address =
        elapsed_ms >= DOUBTFUL_MS && !is_server && monitor_find_new_address(monitor, elsewhere);
    monitor_keep_own_interface(monitor);
    const bool has_replacement =
        address_choice_among(monitor->setting, &monitor->all, found) &&
        (elapsed_ms >= DOUBTFUL_MS || address_choice_find(&monitor->previous, found) == NULL);
    if (is_server) {
        (void)snprintf(monitor->status.replacement, ADDRESS_SIZE, "%s",
                       has_replacement ? found : "");
        return false;
    }
    if (has_replacement) {
        monitor_replace_on_interface(monitor, found);
    } else if (has_new_address) {
        monitor_replace(monitor, elsewhere, "the host has the new address instead of the old one");
    }
    return has_replacement || has_new_address;
}

static void monitor_on_missing(struct address_monitor *monitor, uint64_t now_ms)
{
    struct address_status *status = &monitor->status;
    if (status->state == ADDRESS_PRESENT) {
        status->state = ADDRESS_MISSING;
        status->missing_ms = now_ms;
    }
    const uint64_t elapsed_ms = now_ms - status->missing_ms;
    status->replacement[0] = '\0';
    /* Without a carrier the host still has the address, so nothing has replaced it. */
    if (monitor->no_carrier_ms == 0 && monitor_try_replacement(monitor, elapsed_ms)) {
        return;
    }
    const bool is_overdue = monitor_is_only_recorded(monitor);
    if (status->state == ADDRESS_MISSING && (is_overdue || elapsed_ms >= LOST_MS)) {
        status->state = ADDRESS_LOST;
        monitor_log_loss(monitor);
    }
}

/* Returns true if the host must have a literal address, although it has not been usable yet. @found
 * is its entry in the list, or NULL. */
static bool monitor_expects_address(const struct address_monitor *monitor,
                                    const struct interface_address *found)
{
    const char *address = monitor->status.address;
    if (strstr(monitor->setting, "{{") != NULL) {
        return false; /* a template may have selected an interface that never comes up */
    }
    if (found != NULL) {
        /* The addresses of a dummy interface work while it is down, as with kube-proxy's IPVS. */
        return (found->if_flags & (IFF_NOARP | IFF_POINTOPOINT)) != IFF_NOARP;
    }
    /* Behind NAT, a client agent works with a foreign bind_addr. An address of the host's own
     * subnet is not translated, so it is left over from an earlier lease. */
    return monitor->setting == monitor->options.config->bind_addr &&
           address_choice_is_on_link(&monitor->all, address) && address_choice_is_foreign(address);
}

/* Returns true if the interface of @found, which is up, has had a carrier and has a lasting loss.
 * Dummy, tunnel and WireGuard devices without carrier detection always have IFF_RUNNING. A bridge
 * loses its carrier with its last container, but its address remains reachable. */
static bool monitor_track_carrier(struct address_monitor *monitor,
                                  const struct interface_address *found)
{
    const bool is_first_sight = monitor->interface[0] == '\0';
    const bool has_carrier = (found->if_flags & IFF_RUNNING) != 0;
    const bool is_same = is_first_sight || strcmp(found->name, monitor->interface) == 0;
    monitor->had_carrier = has_carrier || (monitor->had_carrier && is_same);
    if (has_carrier || !monitor->had_carrier || address_choice_is_bridge(found->name)) {
        monitor->no_carrier_ms = 0;
        return false;
    }
    const uint64_t now_ms = clock_mono_ms();
    if (monitor->no_carrier_ms == 0) {
        monitor->no_carrier_ms = now_ms;
    }
    atomic_store(&monitor->needs_scan, true);
    return is_first_sight || monitor->status.state != ADDRESS_PRESENT ||
           now_ms - monitor->no_carrier_ms >= NO_CARRIER_MS;
}

/* Moves the node from an alias back to its original address, if the interface has that again. */
static bool monitor_try_original(struct address_monitor *monitor)
{
    const struct interface_address *found = address_choice_find(&monitor->all, monitor->original);
    if (found == NULL || (found->if_flags & IFF_UP) == 0 || !monitor_is_sibling(monitor, found)) {
        return false;
    }
    monitor_replace(monitor, monitor->original, "the original address has returned");
    return true;
}

/* Compares the address with the list of interfaces. The caller holds the lock. */
static void monitor_evaluate(struct address_monitor *monitor)
{
    if (monitor->original[0] != '\0' && monitor_try_original(monitor)) {
        return;
    }
    const struct interface_address *found =
        address_choice_find(&monitor->all, monitor->status.address);
    const bool is_beyond_list = found == NULL && monitor->all.n == INTERFACE_ADDRESSES_MAX &&
                                !address_choice_is_foreign(monitor->status.address);
    const bool is_up = found != NULL && (found->if_flags & IFF_UP) != 0;
    monitor->is_duplicate = found != NULL && found->is_duplicate;
    if (!is_up) {
        monitor->no_carrier_ms = 0;
    }
    if (is_up && monitor_track_carrier(monitor, found)) {
        monitor_on_missing(monitor, clock_mono_ms());
    } else if (is_up) {
        monitor->has_subnet = found->bits < found->width;
        monitor_on_present(monitor, found->name);
    } else if (is_beyond_list) {
        monitor_on_present(monitor, monitor->interface);
    } else if (monitor->is_local || monitor_expects_address(monitor, found)) {
        monitor->is_local = true;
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
    address_choice_disable_duplicates(&monitor->all);
    pthread_mutex_lock(&monitor->lock);
    const struct address_status before = monitor->status;
    monitor_evaluate(monitor);
    const struct address_status after = monitor->status;
    pthread_mutex_unlock(&monitor->lock);
    monitor->interface_index = if_nametoindex(monitor->interface); /* only this thread writes it */
    const bool is_replaced = strcmp(before.address, after.address) != 0;
    if (is_replaced || before.state != after.state) {
        monitor->options.on_change(monitor->options.arg, &after, is_replaced);
    }
    if (after.state != ADDRESS_PRESENT) {
        atomic_store(&monitor->needs_scan, true);
    }
    return after.state == ADDRESS_PRESENT;
}

/* Records an address that this run has seen on an interface. A loopback address is never lost. */
static void monitor_save(struct address_monitor *monitor)
{
    pthread_mutex_lock(&monitor->lock);
    const struct address_status status = monitor->status;
    const bool is_seen = address_choice_find(&monitor->previous, status.address) != NULL;
    const bool had_carrier = monitor->had_carrier;
    pthread_mutex_unlock(&monitor->lock);
    const bool is_loopback =
        strncmp(status.address, "127.", 4) == 0 || strcmp(status.address, "::1") == 0;
    if (is_seen && !is_loopback) {
        address_record_save(&monitor->record, status.address, had_carrier);
    }
}

static uint64_t monitor_poll(struct worker *worker)
{
    struct address_monitor *monitor = container_of(worker, struct address_monitor, worker);
    const bool is_notified = monitor_take_notifications(monitor);
    const bool needs_scan = atomic_exchange(&monitor->needs_scan, false) || is_notified;
    const bool is_present = !needs_scan || monitor_scan(monitor);
    monitor_save(monitor);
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
    address_record_load(&monitor->record, options->directory);
    monitor->is_local = strcmp(monitor->record.address, options->address) == 0;
    monitor->had_carrier = monitor->is_local && monitor->record.had_carrier;
    return monitor;
}

static void monitor_log_foreign_address(const struct address_monitor *monitor)
{
    const char *address = monitor->options.address;
    if (monitor->setting != monitor->options.config->bind_addr) {
        log_info("agent.address",
                 "advertise_addr is not an address of this host, and is assumed to be forwarded to "
                 "it: address=%s",
                 address);
        return;
    }
    /* A client agent binds no socket to bind_addr, so nothing else notices a wrong one. */
    log_warn("agent.address",
             "bind_addr is not an address of this host. Correct it, or set advertise_addr instead "
             "if the address is forwarded to this host: address=%s",
             address);
}

int address_monitor_start(struct address_monitor *monitor)
{
    const char *address = monitor->options.address;
    if (strcmp(monitor->record.address, address) != 0 && address_choice_is_foreign(address)) {
        monitor_log_foreign_address(monitor);
    }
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

bool address_monitor_is_floating(struct address_monitor *monitor, const char *address)
{
    struct errmsg unused;
    struct interface_list *list = malloc(sizeof *list);
    bool is_floating = false;
    if (list != NULL && interfaces_read(list, &unused) == 0) {
        pthread_mutex_lock(&monitor->lock);
        is_floating = monitor_is_floating(monitor, address_choice_find(list, address));
        pthread_mutex_unlock(&monitor->lock);
    }
    free(list);
    return is_floating;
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
    monitor->server = *server;
    pthread_mutex_unlock(&monitor->lock);
}
