/* The sockets in this file only query the kernel's routes and addresses. They send nothing. */
#include "agent/address/address_choice.h"

#include <errno.h>
#include <inttypes.h>
#include <linux/ethtool.h>
#include <linux/if_addr.h>
#include <linux/sockios.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "agent/config/address_template.h"
#include "agent/config/config_addresses.h"
#include "base/net/ip.h"

const char *address_choice_setting(const struct config *config)
{
    struct addresses found;
    struct errmsg unused;
    const char *advertise = config->advertise_addr;
    const bool applies =
        advertise != NULL && addresses_expand(&found, "", advertise, &unused) == 0 && found.n > 0;
    return applies ? advertise : config->bind_addr;
}

const struct interface_address *address_choice_find(const struct interface_list *list,
                                                    const char *text)
{
    struct interface_address wanted;
    const struct interface_address *found = NULL;
    if (!interface_parse(&wanted, text)) {
        return NULL;
    }
    for (size_t i = 0; i < list->n; i++) {
        const struct interface_address *item = &list->items[i];
        if (item->width == wanted.width && item->ip == wanted.ip &&
            (found == NULL || (found->if_flags & IFF_UP) == 0 ||
             (item->if_flags & ~found->if_flags & IFF_RUNNING) != 0)) {
            found = item;
        }
    }
    return found;
}

bool address_choice_is_foreign(const char *text)
{
    struct sockaddr_storage local;
    if (!sockaddr_parse(slice_str(text), 0, &local)) {
        return false;
    }
    const int fd = socket(local.ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return false;
    }
    const bool is_foreign = bind(fd, (const struct sockaddr *)&local, sockaddr_size(&local)) != 0 &&
                            errno == EADDRNOTAVAIL;
    (void)close(fd); /* nothing was sent */
    return is_foreign;
}

/* getifaddrs() omits the flags of an address. A line of the file has the address, the interface's
 * index, the prefix length, the scope, the flags and the interface's name. */
void address_choice_disable_duplicates(struct interface_list *list)
{
    enum { LINES_MAX = 65536 };
    char line[128];
    FILE *file = fopen("/proc/net/if_inet6", "re");
    if (file == NULL) {
        return; /* the host has no IPv6 */
    }
    for (unsigned n = 0; n < LINES_MAX && fgets(line, sizeof line, file) != NULL; n++) {
        uint64_t high, low;
        unsigned flags;
        char name[IF_NAMESIZE];
        /* NOLINTNEXTLINE(cert-err34-c): the kernel writes numbers that fit */
        if (sscanf(line, "%16" SCNx64 "%16" SCNx64 " %*x %*x %*x %x %15s", &high, &low, &flags,
                   name) != 4 ||
            (flags & IFA_F_DADFAILED) == 0) {
            continue;
        }
        for (size_t i = 0; i < list->n; i++) {
            struct interface_address *item = &list->items[i];
            if (item->width == 128 && item->ip == ((ip_number)high << 64 | low) &&
                strcmp(item->name, name) == 0) {
                item->is_duplicate = true;
                item->if_flags &= ~(unsigned)IFF_UP;
            }
        }
    }
    (void)fclose(file); /* it was only read */
}

bool address_choice_is_bridge(const char *name)
{
    struct ethtool_drvinfo info = {.cmd = ETHTOOL_GDRVINFO};
    struct ifreq request = {.ifr_data = (void *)&info};
    (void)snprintf(request.ifr_name, sizeof request.ifr_name, "%s", name); /* same size */
    const int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return false;
    }
    const bool is_bridge =
        ioctl(fd, SIOCETHTOOL, &request) == 0 && strcmp(info.driver, "bridge") == 0;
    (void)close(fd); /* nothing was sent */
    return is_bridge;
}

bool address_choice_is_on_link(const struct interface_list *list, const char *text)
{
    struct interface_address wanted;
    if (!interface_parse(&wanted, text)) {
        return false;
    }
    for (size_t i = 0; i < list->n; i++) {
        if (interface_contains(&list->items[i], &wanted)) {
            return true;
        }
    }
    return false;
}

/* Applies the rule of the default bind_addr to @list. */
static bool address_choice_only_candidate(const struct interface_list *list, char out[ADDRESS_SIZE])
{
    unsigned count = 0;
    for (size_t i = 0; i < list->n; i++) {
        struct buf text = BUF_INIT;
        (void)interface_attribute(&text, &list->items[i], "address", NULL); /* it exists */
        buf_add_char(&text, '\0');
        if (buf_ok(&text) && address_is_candidate(text.p)) {
            memcpy(out, text.p, text.len);
            count++;
        }
        buf_fini(&text);
    }
    return count == 1;
}

bool address_choice_among(const char *setting,
                          const struct interface_list *list,
                          char out[ADDRESS_SIZE])
{
    struct buf text = BUF_INIT;
    struct addresses found = {.n = 0};
    struct errmsg unused;
    const int rc = address_template_among(&text, "", setting, list, &unused);
    buf_add_char(&text, '\0');
    const bool is_expanded =
        rc == 0 && buf_ok(&text) && addresses_expand(&found, "", text.p, &unused) == 0;
    buf_fini(&text);
    if (!is_expanded || found.n != 1) {
        return false;
    }
    if (address_is_any(found.text[0])) {
        return address_choice_only_candidate(list, out);
    }
    memcpy(out, found.text[0], ADDRESS_SIZE);
    return address_choice_find(list, out) != NULL;
}

/* Writes the address from which the host sends to @server, or "" if there is no route. */
static void address_choice_source(const struct sockaddr_storage *server, char out[IP_TEXT_SIZE])
{
    struct sockaddr_storage local = {0};
    socklen_t size = sizeof local;
    out[0] = '\0';
    const int fd = socket(server->ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return;
    }
    if (connect(fd, (const struct sockaddr *)server, sockaddr_size(server)) == 0 &&
        getsockname(fd, (struct sockaddr *)&local, &size) == 0) {
        (void)ip_format(sockaddr_ip(&local), out); /* it returns @out */
    }
    (void)close(fd); /* nothing was sent */
}

bool address_choice_for_server(const struct config *config,
                               const char *setting,
                               const struct sockaddr_storage *server,
                               char out[ADDRESS_SIZE])
{
    /* The search adds warnings to its configuration, so it gets a separate one without ports. */
    struct config scratch = {.bind_addr = config->bind_addr,
                             .advertise_addr = config->advertise_addr};
    struct config_addresses found;
    struct errmsg unused;
    char source[IP_TEXT_SIZE] = "";
    const int rc = config_find_addresses(&found, &scratch, &unused);
    config_fini(&scratch);
    if (server != NULL) {
        address_choice_source(server, source);
    }
    if (rc == E_EXISTS && ip_version(slice_str(source)) == 4 && address_is_candidate(source)) {
        memcpy(out, source, sizeof source); /* a second private address has appeared */
        return true;
    }
    if (rc != 0) {
        return false;
    }
    memcpy(out, found.advertised, ADDRESS_SIZE);
    const bool has_first_result =
        setting == config->bind_addr && address_choice_setting(config) != setting;
    return server == NULL || strcmp(out, source) == 0 || has_first_result;
}
