/* agent/config: the templates that stand for addresses of this machine. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "agent/config/address_template.h"

static struct interface_list machine;

static void add(const char *name, const char *address, unsigned flags, bool leads_out)
{
    struct interface_address *a = &machine.items[machine.n++];
    *a = (struct interface_address){.if_flags = flags, .leads_out = leads_out};
    assert_true(interface_parse(a, address));
    (void)snprintf(a->name, sizeof a->name, "%s", name);
}

static int furnish(void **state)
{
    (void)state;
    machine.n = 0;
    add("lo", "127.0.0.1/8", IFF_UP | IFF_LOOPBACK, false);
    add("lo", "::1/128", IFF_UP | IFF_LOOPBACK, false);
    add("docker0", "172.17.0.1/16", IFF_UP | IFF_BROADCAST, false);
    add("eth0", "10.0.0.5/24", IFF_UP | IFF_BROADCAST, true);
    add("eth0", "fd00::5/64", IFF_UP | IFF_BROADCAST, true);
    add("eth0", "fe80::5/64", IFF_UP | IFF_BROADCAST, true);
    add("eth1", "203.0.112.7/24", IFF_UP | IFF_BROADCAST, false);
    add("eth2", "10.9.0.5/24", IFF_BROADCAST, false);
    return 0;
}

static void templates_choose_addresses(void **state)
{
    (void)state;
    static const struct {
        const char *text, *expected;
    } rows[] = {
        {"10.1.2.3", "10.1.2.3"},
        {"{{ GetPrivateIP }}", "10.0.0.5"},
        {"{{GetPrivateIP}} 127.0.0.1", "10.0.0.5 127.0.0.1"},
        {"{{- GetPrivateIP -}}", "10.0.0.5"},
        {"{{ GetPublicIP }}", "203.0.112.7"},
        {"{{ GetPrivateIPs }}", "172.17.0.1 10.0.0.5 10.9.0.5 fd00::5"},
        {"{{ GetInterfaceIP \"eth0\" }}", "10.0.0.5"},
        {"{{ GetInterfaceIP `eth1` }}", "203.0.112.7"},
        {"{{ GetInterfaceIP \"wlan0\" }}", ""},
        {"{{ GetInterfaceIPs \"eth0\" }}", "10.0.0.5 fd00::5 fe80::5"},
        {"{{ GetPrivateInterfaces | include \"network\" \"10.0.0.0/8\" | attr \"address\" }}",
         "10.0.0.5"},
        {"{{ GetPrivateInterfaces | exclude \"type\" \"ipv6\" | join \"address\" \" \" }}",
         "10.0.0.5 172.17.0.1"},
        {"{{ GetPrivateInterfaces | exclude \"name\" \"docker.*|br.*\" | join \"address\" \" \" }}",
         "10.0.0.5 fd00::5"},
        {"{{ GetAllInterfaces | include \"flags\" \"loopback\" | join \"address\" \" \" }}",
         "127.0.0.1 ::1"},
        {"{{ GetAllInterfaces | include \"name\" \"^eth\" | include \"flags\" \"forwardable|up\" | "
         "attr "
         "\"address\" }}",
         "10.0.0.5"},
        {"{{ GetDefaultInterfaces | include \"type\" \"IPv4\" | attr \"address\" }}", "10.0.0.5"},
        {"{{ GetAllInterfaces | include \"rfc\" \"1918\" | sort \"-address\" | limit 1 | attr "
         "\"address\" }}",
         "172.17.0.1"},
        {"{{ GetAllInterfaces | unique \"name\" | join \"name\" \",\" }}",
         "lo,docker0,eth0,eth1,eth2"},
        {"{{ GetAllInterfaces | offset \"-1\" | attr \"name\" }}", "eth2"},
        {"{{ GetAllInterfaces | include \"size\" \"16\" | attr \"network\" }}", "172.17.0.0"},
        {"{{ GetPrivateInterfaces | include \"type\" \"IPv4\" | math \"network\" \"+2\" | attr "
         "\"address\" }}",
         "10.0.0.2"},
        {"{{ GetPrivateInterfaces | math \"network\" \"-1\" | attr \"address\" }}", "10.0.0.255"},
        {"{{ GetPrivateInterfaces | math \"address\" \"-6\" | attr \"address\" }}",
         "9.255.255.255"},
        {"{{ GetPrivateInterfaces | math \"mask\" \"16\" | attr \"string\" }}", "10.0.0.0/16"},
        {"{{range GetAllInterfaces | include \"name\" \"^eth\" | include \"type\" \"IPv4\" }}{{. | "
         "attr "
         "\"address\" }} {{end}}",
         "10.0.0.5 203.0.112.7 10.9.0.5 "},
        {"{{ range GetPublicInterfaces }}{{ Attr \"address\" . }}{{ end }}", "203.0.112.7"},
        {"{{ with GetPrivateInterfaces }}{{ . | attr \"address\" }}{{ end }}", "10.0.0.5"},
        {"{{ with GetAllInterfaces | include \"name\" \"^wg\" }}{{ . | attr \"address\" }}{{ end "
         "}}",
         ""},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf out = BUF_INIT;
        struct errmsg e = {""};
        int rc = address_template_among(&out, "k", rows[i].text, &machine, &e);
        buf_add_char(&out, '\0');
        if (rc != 0 || strcmp(out.p, rows[i].expected) != 0) {
            fail_msg("%s: %d, %s, \"%s\"", rows[i].text, rc, e.text, out.p);
        }
        buf_fini(&out);
    }
}

static void mistakes_in_templates_are_named(void **state)
{
    (void)state;
    static const struct {
        const char *text, *error; /* a part of it */
    } rows[] = {
        {"{{ GetPrivateIP", "missing }} at the end of the template"},
        {"{{ }}", "expected a function such as"},
        {"{{ GetMyIP }}", "unknown function \"GetMyIP\""},
        {"{{ GetInterfaceIP eth0 }}", "expected a function such as"},
        {"{{ GetInterfaceIP }}", "expects 1 quoted arguments, got 0"},
        {"{{ GetPrivateInterfaces }}", "add | attr \"address\""},
        {"{{ attr \"address\" }}", "needs a list as input"},
        {"{{ GetPrivateIP | attr \"address\" }}", "cannot be applied to the result"},
        {"{{ GetPrivateInterfaces | attr \"colour\" }}", "unknown address attribute \"colour\""},
        {"{{ GetPrivateInterfaces | include \"type\" \"ipx\" | attr \"address\" }}",
         "is not a valid type"},
        {"{{ GetPrivateInterfaces | include \"name\" \"(\" | attr \"address\" }}", "regexp"},
        {"{{ GetPrivateInterfaces | sort \"colour\" | attr \"address\" }}", "cannot sort"},
        {"{{ GetPrivateInterfaces | offset 99 | attr \"address\" }}",
         "out of range for 3 addresses"},
        {"{{ GetPrivateInterfaces | math \"address\" \"1\" | attr \"address\" }}", "\"+1\""},
        {"{{ range GetAllInterfaces }}x", "missing {{end}} at the end of a block"},
        {"{{ end }}", "{{end}} without"},
        {"{{range GetAllInterfaces}}{{range GetAllInterfaces}}{{range GetAllInterfaces}}{{range "
         "GetAllInterfaces}}{{range GetAllInterfaces}}{{end}}{{end}}{{end}}{{end}}{{end}}",
         "nested too deeply"},
        {"{{range GetAllInterfaces}}{{range GetAllInterfaces}}{{range GetAllInterfaces}}{{range "
         "GetAllInterfaces}}{{. | attr \"name\"}}{{. | attr \"name\"}}{{. | attr \"name\"}}"
         "{{end}}{{end}}{{end}}{{end}}",
         "steps"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf out = BUF_INIT;
        struct errmsg e = {""};
        int rc = address_template_among(&out, "k", rows[i].text, &machine, &e);
        if (rc == 0 || strncmp(e.text, "k: {{", 5) != 0 || strstr(e.text, rows[i].error) == NULL) {
            fail_msg("%s: %d, %s", rows[i].text, rc, e.text);
        }
        buf_fini(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(templates_choose_addresses),
        cmocka_unit_test(mistakes_in_templates_are_named),
    };
    return cmocka_run_group_tests(tests, furnish, NULL);
}
