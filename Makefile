# Rollcall: build, run, test, measure. `make help` lists the targets.
#
# Sources are found, not listed: every .c below the folders of SRC_DIRS belongs to the program, every
# test_*.c below tests/unit is one test program, every tests/fuzz/fuzz_*.c one fuzz target. Each set of
# flags has an object tree of its own below build/.

comma    := ,
B        ?= build
SRC_DIRS := base registry transport raft cluster healthcheck dns api agent cli
CC       := gcc
CLANG    ?= clang

# What building needs; what running the tests needs on top. Installed when missing.
LIBRARIES     := libuv1-dev libhttp-parser-dev libjansson-dev libraft-dev liblmdb-dev libssl-dev \
                 libnghttp2-dev zlib1g-dev liblz4-dev libpcre2-dev libmpack-dev libyaml-dev
PACKAGES      := gcc make pkg-config libc6-dev $(LIBRARIES)
# The programs of the README's tour.
TOUR_PACKAGES := python3 curl bind9-dnsutils
# Each level of tests also needs the packages of the levels before it. `make test` installs no server.
TEST_PACKAGES := libcmocka-dev python3-pytest python3-pytest-xdist python3-dnspython python3-h2 python3-jwt \
                 python3-cryptography python3-msgpack python3-yaml python3-jsonschema curl openssl iproute2 procps \
                 xz-utils libsystemd-dev e2fsprogs mount
# In .ci/run and the long level, a test that lacks one of these fails, unless tests/expected-skips.txt lists it.
CI_PACKAGES   := git lld bind9-dnsutils nodejs busybox jq victoria-metrics nginx libnginx-mod-http-lua \
                 lua-cjson knot-dnsutils ldnsutils haproxy socat prometheus caddy xfsprogs clang mmdebstrap \
                 nftables cmake python3-grpcio strace openssh-client openssh-sftp-server dropbear-bin
LONG_PACKAGES := libclang-rt-dev npm python3-venv patroni postgresql python3-consul unbound bind9 dnsmasq-base \
                 knot chromium buildah rpm qemu-user iptables gunicorn uvicorn \
                 prometheus-alertmanager maven default-jdk-headless musl-tools libnss3-tools

WARN := -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wstrict-prototypes -Wmissing-prototypes \
        -Wold-style-definition -Wimplicit-fallthrough -Wformat=2 -Wcast-qual -Wwrite-strings \
        -Wpointer-arith -Wundef -Wvla -Wdate-time
ifdef CI
WARN += -Werror
endif
BASE_CFLAGS := -std=c11 -D_GNU_SOURCE -I. -I$(B)/gen $(WARN) -fstack-protector-strong -fno-omit-frame-pointer \
               -pthread -pipe -MMD -MP -g
LIBS := -luv -lhttp_parser -ljansson -lraft -llmdb -lssl -lcrypto -lnghttp2 -lz -llz4 -lpcre2-8 -lmpack -lm \
        -lyaml -pthread

# The client library: its own folder, and what it uses of base/.
CLIENT_OWN  := $(wildcard client/*.c client/registration/*.c)
CLIENT_SRCS := $(sort $(CLIENT_OWN)) \
               $(addprefix base/,buf.c clock.c encoding.c err.c file_read_posix.c hash.c rand.c thread.c utf8.c \
                                 net/credentials.c net/host.c net/http_address.c net/http_environment.c \
                                 net/http_response.c net/ip.c net/keepalive_posix.c \
                                 net/tcp_activity_posix.c net/tcp_progress_posix.c \
                                 text/json_reader.c text/text_file.c \
                                 tls/pem_hint_posix.c tls/tls_identity_ssl.c \
                                 tls/tls_self_check_ssl.c tls/tls_ssl.c)
EXAMPLES    := $(sort $(wildcard client/examples/*.c))
CLIENT_LIBS := -lhttp_parser -ljansson -lssl -lcrypto -pthread
# For test programs, of which there are many, made side by side: it takes a third of the time of the usual linker.
FAST_LINK   := $(if $(shell command -v ld.lld),-fuse-ld=lld -Wl$(comma)--threads=1)

# `rollcall lock` and `rollcall run` use the code of the client library.
SRCS    := $(sort $(shell find $(SRC_DIRS) -name '*.c') $(CLIENT_OWN))
MAIN    := cli/main/main.c
TESTS   := $(sort $(shell find tests/unit -name 'test_*.c'))
SUPPORT := $(filter-out %_shim.c,$(sort $(wildcard tests/support/*.c)))
FUZZ    := $(sort $(wildcard tests/fuzz/fuzz_*.c))

PYTEST := /usr/bin/python3 -B -m pytest -q --rollcall=$(B)/rollcall --release=$(B)/rollcall

ifndef V
Q := @
endif
.SECONDARY:
.DELETE_ON_ERROR:
.SUFFIXES:

# A single goal uses all cores. Several goals, as in `make clean all`, may depend on their order.
ifeq ($(MAKELEVEL)$(word 2,$(MAKECMDGOALS))$(filter -j%,$(MAKEFLAGS)),0)
MAKEFLAGS += -j$(shell nproc)
endif
MAKEFLAGS += --no-print-directory

# If the current file is in the list $(2), this counts it for the tree $(1), and prints every 25th file.
progress = $(if $(filter $<,$($(2))),$(eval $(1)_$(2) += .)n=$(words $($(1)_$(2))); [ $$((n % 25)) != 1 ] || \
           printf '[%3d%%] Compiling %s\n' $$((100 * n / $(words $($(2))))) $<)

# Packages come first, whatever -j says: objects wait for those of building, and targets that need those
# of testing name them and call $(MAKE) for the rest.

## make                 install missing packages and build build/rollcall
.PHONY: all
all: $(B)/rollcall

.PHONY: help
help:
	@sed -n 's/^## //p' $(MAKEFILE_LIST)

# The description of the HTTP interface, as the numbers of a C initialiser.
$(B)/gen/openapi.inc: docs/openapi.json
	@mkdir -p $(@D)
	$(Q)od -An -v -tu1 $< | sed 's/[0-9][0-9]*/&,/g' > $@

# The page for browsers, packed.
CONSOLE := $(sort $(wildcard console/*.html console/*.css console/*.js console/*/*.js console/*.svg))
$(B)/gen/console.inc: $(CONSOLE) console/pack
	@mkdir -p $(@D)
	$(Q)console/pack $(CONSOLE) >$@

# What `version` prints: commit and date. Changes only with the commit, and then only what includes it is built
# again. Who builds without git names them.
REVISION ?= $(or $(shell git log -1 --abbrev=8 --format='%h %cI' 2>/dev/null),unknown 1970-01-01T00:00:00Z)
$(B)/gen/revision.h: FORCE
	@mkdir -p $(@D)
	@printf '#define ROLLCALL_REVISION "%s"\n#define ROLLCALL_BUILD_DATE "%s"\n' $(REVISION) >$@.$$PPID
	@cmp -s $@.$$PPID $@ && rm $@.$$PPID || mv $@.$$PPID $@
.PHONY: FORCE
FORCE:

# Objects, a library of all but main, the client library, what tests share, the program and the unit tests, under one set of flags.
# $(1) name, $(2) compiler, $(3) flags
define variant
$(B)/$(1)/%.o: %.c | deps $(B)/gen/revision.h
	@mkdir -p $$(@D)
	@$$(call progress,$(1),SRCS)$$(call progress,$(1),TESTS)
	$$(Q)$(2) $$(BASE_CFLAGS) $(3) $$(LAST_CFLAGS) -c $$< -o $$@
$(B)/$(1)/api/endpoints/openapi.o: $(B)/gen/openapi.inc
$(B)/$(1)/api/http/server/page.o: $(B)/gen/console.inc
$(B)/$(1)/libserver.a: $$(patsubst %.c,$(B)/$(1)/%.o,$$(filter-out $$(MAIN),$$(SRCS)))
	$$(Q)rm -f $$@ && ar rcs $$@ $$^
$(B)/$(1)/librollcall.a: $$(patsubst %.c,$(B)/$(1)/%.o,$$(filter client/%,$$(CLIENT_SRCS)))
	$$(Q)rm -f $$@ && ar rcs $$@ $$^
$(B)/$(1)/libsupport.a: $$(patsubst %.c,$(B)/$(1)/%.o,$$(SUPPORT))
	$$(Q)rm -f $$@ && ar rcs $$@ $$^
$(patsubst %.c,$(B)/$(1)/%,$(TESTS)): %: %.o $(B)/$(1)/tests/support/select_case.o \
		$(B)/$(1)/libsupport.a $(B)/$(1)/librollcall.a $(B)/$(1)/libserver.a
	$$(Q)$(2) $(3) $$(FAST_LINK) $$(WRAP) -o $$@ $$^ $$(LIBS) -lcmocka -Wl,--as-needed -lsystemd
$(B)/$(1)/rollcall: $(B)/$(1)/cli/main/main.o $(B)/$(1)/libserver.a
	$$(Q)$(2) $(3) -Wl,-z,relro,-z,now -o $$@ $$^ $$(LIBS) $$(LAST_LDFLAGS)
# In the simulation, a fatal error ends one simulated server instead of the process.
$(B)/$(1)/sim: $(patsubst %.c,$(B)/$(1)/%.o,$(sort $(wildcard tests/sim/*.c))) $(B)/$(1)/libserver.a
	$$(Q)$(2) $(3) -Wl,--wrap=log_fatal -o $$@ $$^ $$(LIBS)
$(B)/$(1)/print-config: $(B)/$(1)/tests/system/config/print_config.o $(B)/$(1)/cli/main/main.o $(B)/$(1)/libserver.a
	$$(Q)$(2) $(3) -Wl,--wrap=process_run -o $$@ $$^ $$(LIBS)
$(B)/$(1)/tests/fuzz/replay_%: $(B)/$(1)/tests/fuzz/fuzz_%.o $(B)/$(1)/tests/fuzz/replay.o \
		$(B)/$(1)/libsupport.a $(B)/$(1)/librollcall.a $(B)/$(1)/libserver.a
	$$(Q)$(2) $(3) $$(FAST_LINK) -o $$@ $$^ $$(LIBS) -lcmocka
endef
%/test_agent_helper_threads: WRAP := -Wl,--wrap=pthread_create,--wrap=sem_wait
%/test_agent_reload: WRAP = $(addprefix -Wl$(comma)--wrap=,\
	$(shell sed -n 's/^WRAP(\(.*\));/\1/p' tests/unit/agent/daemon/test_agent_reload.c))
%/test_api_evicted_lookup: WRAP := -Wl,--wrap=reg_cache_contains,--wrap=forward_start
%/test_api_heartbeat_reads: WRAP := -Wl,--wrap=mdb_get,--wrap=mdb_cursor_get
%/test_api_id_race: WRAP := -Wl,--wrap=reg_read_end
%/test_client_failover: WRAP := -Wl,--wrap=clock_mono_ms,--wrap=tcp_progress_has_stalled \
	-Wl,--wrap=poll,--wrap=__poll_chk
%/test_client_memory: WRAP := -Wl,--wrap=malloc,--wrap=calloc,--wrap=realloc,--wrap=strdup
$(eval $(call variant,obj,$(CC),-O2 -D_FORTIFY_SOURCE=2))
# Without optimization, gcc takes a third of the time, and lacks the value ranges for one warning.
UNOPTIMIZED := -O0 -Wno-format-truncation
$(eval $(call variant,debug,$(CC),$(UNOPTIMIZED) -g1))
# -g1: lines for reports, and a fifth less to compile.
$(eval $(call variant,asan,$(CC),-O1 -g1 -fsanitize=address$(comma)undefined -fno-sanitize-recover=all))
$(eval $(call variant,tsan,$(CC),-O1 -g1 -fsanitize=thread))
$(eval $(call variant,fuzz,$(CLANG),-O1 -g1 -fsanitize=fuzzer-no-link$(comma)address$(comma)undefined -fno-sanitize-recover=all))
$(eval $(call variant,clang,$(CLANG),-O0 -g1))
# The counters live in a mapped file, so that a server that is killed or confined still reports them.
COVERAGE_FLAGS := -O0 -g1 -fprofile-instr-generate -fcoverage-mapping -fprofile-update=atomic -mllvm -runtime-counter-relocation \
                  -Qunused-arguments
$(eval $(call variant,coverage,$(CLANG),$(COVERAGE_FLAGS)))
# An arm64 machine's own gcc has this name too.
ARM64_CC := aarch64-linux-gnu-gcc
$(eval $(call variant,arm64,$(ARM64_CC),$(UNOPTIMIZED) -Werror -idirafter $(B)/arm64/include))
$(B)/arm64/client/examples/%.o: BASE_CFLAGS += -Iclient
$(B)/asan/tests/unit/%.o $(B)/obj/tests/unit/%.o: LAST_CFLAGS += $(UNOPTIMIZED) -U_FORTIFY_SOURCE
# The tests start this program thousands of times. As a PIE, it has 450,000 relocations.
$(B)/asan/rollcall: LAST_LDFLAGS := -no-pie
# Those of finished objects, as another make may be writing the others.
-include $(patsubst %.o,%.d,$(shell find $(B) \( -name debian -o -name releases \) -prune -o -type f -name '*.o' -print 2>/dev/null))

$(B)/rollcall $(B)/sim: $(B)/%: $(B)/obj/%
	$(Q)cp -f $< $@
$(B)/bench-load: $(wildcard tests/bench/load*.c tests/bench/load.h) base/buf.c base/protobuf.c | deps
	@mkdir -p $(@D)
	$(Q)$(CC) $(filter-out -MMD -MP,$(BASE_CFLAGS)) -O2 $(filter %.c,$^) -o $@ -lssl -lcrypto
# What one part takes, without a server around it: build/bench-acl, build/bench-dns, build/bench-hold.
$(B)/bench-hold $(B)/bench-history $(B)/bench-console: $(B)/obj/tests/bench/hold_kit.o $(B)/obj/tests/bench/hold_seeds.o \
		$(B)/obj/tests/bench/hold_restore.o
$(B)/bench-%: $(B)/obj/tests/bench/bench_%.o $(B)/obj/libserver.a
	$(Q)$(CC) -o $@ $(filter %.o,$^) $(filter %.a,$^) $(LIBS)
$(B)/dns-flood: tests/system/dns/flood.c | deps
	@mkdir -p $(@D)
	$(Q)$(CC) $(filter-out -MMD -MP,$(BASE_CFLAGS)) -O2 $< -o $@
$(B)/light-agents: $(B)/obj/tests/system/client_agents/light_agents.o $(B)/obj/libserver.a
	$(Q)$(CC) $(FAST_LINK) -o $@ $^ $(LIBS)
$(B)/fuzz/tests/fuzz/fuzz_%: $(B)/fuzz/tests/fuzz/fuzz_%.o \
		$(B)/fuzz/libsupport.a $(B)/fuzz/librollcall.a $(B)/fuzz/libserver.a
	$(Q)$(CLANG) $(FAST_LINK) -fsanitize=fuzzer,address,undefined -o $@ $^ $(LIBS) -lcmocka

# The client library as others install it. Only what rollcall.h declares can be linked against: in the shared
# library all else is hidden, in the static one it is made local to its single object.
CLIENT_SO   := librollcall.so.0
VERSION     := $(shell sed -n 's/^.define ROLLCALL_VERSION "\(.*\)"/\1/p' base/version.h)
CLIENT_OBJS := $(patsubst %.c,$(B)/client/%.o,$(filter-out client/registration/supervision.c,$(CLIENT_SRCS)))
$(B)/client/%.o: %.c | client-deps
	@mkdir -p $(@D)
	$(Q)$(CC) $(BASE_CFLAGS) -O2 -D_FORTIFY_SOURCE=2 -fPIC -fvisibility=hidden -c $< -o $@
# A name lookup can outlive its client, so dlclose() must not unmap the library.
$(B)/$(CLIENT_SO): $(CLIENT_OBJS)
	$(Q)$(CC) -shared -Wl,-soname,$(CLIENT_SO) -Wl,-z,defs -Wl,-z,nodelete -o $@ $^ $(CLIENT_LIBS)
	$(Q)ln -sf $(CLIENT_SO) $(B)/librollcall.so
$(B)/librollcall.a: $(CLIENT_OBJS)
	$(Q)ld -r -o $(B)/client/rollcall.o $^ && objcopy --localize-hidden $(B)/client/rollcall.o
	$(Q)rm -f $@ && ar rcs $@ $(B)/client/rollcall.o
$(B)/examples/%: client/examples/%.c client/rollcall.h $(B)/librollcall.a
	@mkdir -p $(@D)
	$(Q)$(CC) -std=c11 -D_GNU_SOURCE $(WARN) -O2 -g -Iclient -o $@ $< $(B)/librollcall.a $(CLIENT_LIBS) -lnghttp2 -luv

$(B)/client-worker $(B)/client-lifecycle $(B)/client-caller: $(B)/client-%: tests/system/client/%.c
$(B)/client-picker: tests/system/chaos/soak/lifecycle/callers/picker.c
$(addprefix $(B)/client-,worker lifecycle caller picker): client/rollcall.h $(B)/librollcall.a
	$(Q)$(CC) -std=c11 -D_GNU_SOURCE $(WARN) -O2 -g -Iclient -o $@ $(filter %.c,$^) $(B)/librollcall.a $(CLIENT_LIBS)

$(B)/bench-pick: tests/bench/pick.c client/rollcall.h $(B)/$(CLIENT_SO)
	$(Q)$(CC) $(filter-out -MMD -MP,$(BASE_CFLAGS)) -O2 $< -o $@

## make client          build the C client library (build/librollcall.{a,so}) and its examples
.PHONY: client
client: $(B)/$(CLIENT_SO) $(B)/librollcall.a $(EXAMPLES:client/examples/%.c=$(B)/examples/%)

## make run             build and start a development server (HTTP on port 8500, DNS on port 8600)
.PHONY: run
run: all
	@deploy/install-packages --optional $(TOUR_PACKAGES)
	$(B)/rollcall agent -dev $(ARGS)

## make demo            run three servers, the example services and HAProxy on loopback, until Ctrl-C
## make demo ARGS=-xds  also serve xDS, and show a gRPC client that follows the registry
.PHONY: demo
demo: all client
	@deploy/install-packages curl haproxy socat $(if $(filter -xds,$(ARGS)),python3-grpcio)
	@deploy/demo $(B) $(ARGS)

## make test            run the unit tests and the quick system tests (at most 5 minutes on 2 cores)
## make test-ci         repeat most of them under the sanitizers; add real gateways, chaos and the previous release
## make test-long       run the slow suites; PART=chaos selects one of the parts in tests/README.md
.PHONY: test test-ci test-long
TEST_TREE ?= debug
test: quick-deps
	@tests/run --tree=$(TEST_TREE) quick
test-ci: quick-deps
	@tests/run --optimize-large quick ci
test-long: quick-deps
	@tests/run $(or $(PART:%=long-%),long)

# The previous release, from the git history, for the tests of mixed clusters. A source archive has no history.
PREVIOUS_RELEASE := 16c3a9d7
.PHONY: previous-release
previous-release: $(if $(wildcard .git),$(B)/releases/$(PREVIOUS_RELEASE)/build/rollcall)
	$(if $<,$(Q)cp -f $< $(B)/releases/previous)
$(B)/releases/%/build/rollcall:
	@mkdir -p $(@D)
	$(Q)git archive $* | tar -x -C $(@D)/.. --exclude=tests/*/*
	$(Q)$(MAKE) -C $(B)/releases/$* B=build WARN= LAST_CFLAGS='-O0 -g0 -U_FORTIFY_SOURCE' \
	    REVISION="$$(git log -1 --abbrev=8 --format='%h %cI' $*)"

## make arm64           compile the program, the client library and its examples for arm64, with warnings as errors
# Nothing is linked, so this machine's library headers suffice. Only OpenSSL has some in the directory of an
# architecture. The rest of that directory stays hidden, because it has headers that arm64 lacks.
.PHONY: arm64 arm64-objects
arm64: deps
	@[ "$$(uname -m)" = aarch64 ] || deploy/install-packages gcc-aarch64-linux-gnu libc6-dev-arm64-cross
	@mkdir -p $(B)/arm64/include && ln -sf /usr/include/$$($(CC) -print-multiarch)/openssl $(B)/arm64/include
	@$(MAKE) arm64-objects
arm64-objects: $(patsubst %.c,$(B)/arm64/%.o,$(SRCS) $(EXAMPLES))

## make coverage        report line and branch coverage of `make test` by directory; ARGS="quick ci" selects suites
.PHONY: coverage
coverage: quick-deps
	@deploy/install-packages clang libclang-rt-dev llvm
	@tests/support/coverage/run $(ARGS)

# UNIT_TREE=debug: without the sanitizers, which takes a third of the time.
UNIT_TREE ?= asan
UNIT_BINS := $(patsubst %.c,$(B)/$(UNIT_TREE)/%,$(if $(TEST),$(filter $(foreach name,$(TEST),%/$(name).c),$(TESTS)),$(TESTS)))
FUZZ_BINS := $(patsubst tests/fuzz/%.c,$(B)/fuzz/tests/fuzz/%,$(FUZZ))
.PHONY: unit-bins replay-bins fuzz-bins tsan-bins
unit-bins: $(UNIT_BINS)
replay-bins: $(FUZZ:tests/fuzz/fuzz_%.c=$(B)/$(UNIT_TREE)/tests/fuzz/replay_%)
fuzz-bins: $(FUZZ_BINS) $(B)/fuzz/cli/main/main.o
tsan-bins: $(B)/tsan/rollcall $(B)/tsan/tests/unit/raft/test_raft_cluster \
		$(B)/tsan/tests/unit/registry/disk/test_registry_give_back $(B)/tsan/tests/unit/registry/core/test_registry_readers \
		$(B)/tsan/tests/unit/registry/lookups/test_registry_demand \
		$(patsubst %,$(B)/tsan/tests/unit/client/test_client_%,async calls tasks tls)

## make unit            run the unit tests under ASan and UBSan; TEST=test_dns_name selects a program, CASE='*port*' its cases
.PHONY: unit
unit: quick-deps
	$(if $(UNIT_BINS),,$(error no unit test is named $(TEST); tests/run --list unit shows them))
	@$(MAKE) unit-bins
	@log=$(B)/unit.log; : >$$log; for t in $(UNIT_BINS); do \
		echo "== $$t"; bash -o pipefail -c '"$$0" 2>&1 | tee -a "$$1"' $$t $$log || exit 1; \
	done; grep -q '^\[ RUN' $$log || { echo "no test case matches CASE=$$CASE" >&2; exit 1; }

## make sim             simulate clusters with a fake clock, network and disk; runs SEEDS seeds, starting at FIRST
SEEDS ?= 2000
FIRST ?= 1
.PHONY: sim
sim: $(B)/sim
	@tests/sim/run $(SEEDS) $(FIRST)

## make conformance     replay recorded Consul exchanges; ARGS="--scenario 'kv-*' -v" selects some and shows details
.PHONY: conformance
conformance: quick-deps
	@$(MAKE) $(B)/rollcall
	@/usr/bin/python3 -B tests/interop/conformance/replay.py --bin $(B)/rollcall --threshold 0 $(ARGS)

## make e2e             run the scenarios of tests/interop/e2e at full length; ARGS="-k http-gateway" selects scenarios
.PHONY: e2e
e2e: test-deps
	@$(MAKE) $(B)/rollcall
	@E2E_FULL=1 E2E_SECONDS=1800 $(PYTEST) -n 8 tests/interop/e2e $(ARGS)

## make docs            regenerate the API and command references from docs/openapi.json and the program's help
.PHONY: docs
docs: $(B)/rollcall
	docs/generate/api.py
	docs/generate/cli.py $(B)/rollcall

## make site            build the manual as a searchable site in build/site; fails on a broken link
.PHONY: site
site:
	@deploy/install-packages python3-venv npm
	@docs/site/build $(B)

## make test-docs       run the commands of the documentation on throwaway machines; ARGS="-k tls.md" selects a page
.PHONY: test-docs
test-docs: ci-deps
	@$(MAKE) $(B)/rollcall client
	@$(PYTEST) -n 4 tests/system/docs/test_pages.py -m 'not long' $(ARGS)

## make test-all        run test-ci and test-long, then packaging, the Go and Spring clients, and other gateway versions
.PHONY: test-all
test-all: quick-deps
	@tests/run quick ci long extra

## make bench           run the benchmarks and compare the results with their targets; ARGS="--quick 'kv-*'" selects some
.PHONY: bench
bench: all $(B)/bench-load $(B)/bench-pick $(B)/light-agents
	@deploy/install-packages python3 python3-dnspython python3-pytest
	@tests/bench/run $(B)/rollcall $(ARGS)

## make soak            run two datacenters under load and faults for HOURS=1 or SECONDS=; SEED= repeats the faults
##                      SUITE=lifecycle, planned_work, random_faults or partial_faults runs that test instead
SUITE   ?= site
HOURS   ?= 1
SECONDS ?= $(shell expr $(HOURS) '*' 3600)
.PHONY: soak
soak: test-deps
	@$(MAKE) $(B)/rollcall client $(B)/client-picker previous-release
	@CHAOS_SECONDS=$(SECONDS) SEED=$(or $(SEED),$$(shuf -n 1 -i 1-1000000000)) \
		$(PYTEST) -s --level=long $(shell find tests/system/chaos -name test_$(SUITE).py)

## make attacks         run malicious clients against a test server; CONNECTIONS=100000 raises the number of connections
.PHONY: attacks
attacks: test-deps
	@$(MAKE) $(B)/rollcall
	@$(PYTEST) -s tests/system/abuse $(ARGS)

## make fuzz            run each fuzz target for SECONDS_EACH seconds (default 600)
SECONDS_EACH ?= 600
.PHONY: fuzz
fuzz: quick-deps
	@deploy/install-packages clang libclang-rt-dev
	@$(MAKE) fuzz-bins
	@tests/fuzz/run $(B)/fuzz/tests/fuzz $(SECONDS_EACH)

## make install         install the program, client library, man pages, completions and systemd units in $(DESTDIR)$(PREFIX)
PREFIX ?= /usr/local
UNITS  ?= $(PREFIX)/lib/systemd/system
LIBDIR ?= $(PREFIX)/lib
.PHONY: install install-program install-client install-consul
install: install-program install-client
install-program: $(B)/rollcall
	install -D -m 755 $(B)/rollcall "$(DESTDIR)$(PREFIX)/bin/rollcall"
	install -d "$(DESTDIR)$(PREFIX)/share/man/man1"
	deploy/man/commands $(B)/rollcall <deploy/man/rollcall.1 >"$(DESTDIR)$(PREFIX)/share/man/man1/rollcall.1"
	install -d "$(DESTDIR)$(UNITS)"
	for unit in $(notdir $(wildcard deploy/systemd/rollcall*)); do \
		sed 's|/usr/local/bin/|$(PREFIX)/bin/|' deploy/systemd/$$unit >"$(DESTDIR)$(UNITS)/$$unit" || exit; \
	done
	install -d "$(DESTDIR)$(PREFIX)/share/bash-completion/completions"
	$(B)/rollcall completion bash > \
		"$(DESTDIR)$(PREFIX)/share/bash-completion/completions/rollcall"

## make install-consul  install, and add the command `consul` as an alias for scripts; conflicts with Consul itself
install-consul: install
	ln -sf rollcall "$(DESTDIR)$(PREFIX)/bin/consul"
	install -D -m 644 deploy/man/consul.1 "$(DESTDIR)$(PREFIX)/share/man/man1/consul.1"
	sed 's/rollcall/consul/g' "$(DESTDIR)$(PREFIX)/share/bash-completion/completions/rollcall" > \
		"$(DESTDIR)$(PREFIX)/share/bash-completion/completions/consul"

## make install-client  install only the client library: header, librollcall.{a,so}, pkg-config file and man pages
install-client: $(B)/librollcall.a $(B)/$(CLIENT_SO)
	install -D -m 644 client/rollcall.h "$(DESTDIR)$(PREFIX)/include/rollcall.h"
	install -D -m 644 $(B)/librollcall.a "$(DESTDIR)$(LIBDIR)/librollcall.a"
	install -D -m 644 $(B)/$(CLIENT_SO) "$(DESTDIR)$(LIBDIR)/$(CLIENT_SO)"
	ln -sf $(CLIENT_SO) "$(DESTDIR)$(LIBDIR)/librollcall.so"
	install -d "$(DESTDIR)$(LIBDIR)/pkgconfig"
	sed 's|@PREFIX@|$(PREFIX)|; s|@LIBDIR@|$(LIBDIR)|; s|@VERSION@|$(VERSION)|' client/rollcall.pc.in > \
		"$(DESTDIR)$(LIBDIR)/pkgconfig/rollcall.pc"
	install -D -m 644 deploy/man/rollcall.3 "$(DESTDIR)$(PREFIX)/share/man/man3/rollcall.3"
	install -D -m 644 deploy/man/librollcall.3 "$(DESTDIR)$(PREFIX)/share/man/man3/librollcall.3"
	@[ -n "$(DESTDIR)" ] || [ "$$(id -u)" != 0 ] || ldconfig # programs find it at once

## make deb             build Debian packages in build/deb and check them with lintian (LINTIAN= skips the check)
LINTIAN      ?= lintian
DEB_PACKAGES := build-essential debhelper dpkg-dev fakeroot $(LINTIAN)
.PHONY: deb
deb:
	@deploy/install-packages $(PACKAGES) $(DEB_PACKAGES)
	@$(MAKE) $(B)/rollcall client
	$(Q)rm -rf $(B)/deb && mkdir -p $(B)/deb/tree
	$(Q)for f in Makefile client console deploy docs $(SRC_DIRS); do ln -s "$$PWD/$$f" $(B)/deb/tree; done
	$(Q)cp -r deploy/debian $(B)/deb/tree/debian
	$(Q)cd $(B)/deb/tree && B=../.. dpkg-buildpackage -b -us -uc
	$(if $(LINTIAN),$(LINTIAN) --fail-on error$(comma)warning $(B)/deb/*.changes)

## make dist            build the static program and its packages for ARCHES="amd64 arm64" into build/dist; needs root
ARCHES ?= amd64 arm64
.PHONY: dist
dist:
	@echo 'Preparing a clean Debian 13 in build/debian/dist'
	$(Q)SYSTEM=dist deploy/on-debian trixie env 'REVISION=$(REVISION)' sh -c \
		'deploy/dist/prepare $(ARCHES) && deploy/dist/build $(ARCHES)'
	$(Q)rm -rf $(B)/dist && mkdir -p $(B)/dist
	$(Q)cp 'build/debian/dist/home/newcomer/Rollcall source/build/dist/'* $(B)/dist
	@ls -1 $(B)/dist/*
# For `tests/run --tree=static`.
$(B)/static/rollcall: FORCE
	$(Q)install -D $(B)/dist/rollcall_$(VERSION)_linux_$$(dpkg --print-architecture) $@

## make packages        build packages for each Debian release in a clean system, into build/packages; needs root
RELEASES := bookworm trixie
.PHONY: packages
packages:
	@for r in $(RELEASES); do \
		deploy/on-debian $$r make deb REVISION='$(REVISION)' >$(B)/packages-$$r.log 2>&1 || { tail -n 20 $(B)/packages-$$r.log; exit 1; }; \
		mkdir -p $(B)/packages/$$r && rm -f $(B)/packages/$$r/*; \
		cp "$(B)/debian/$$r/home/newcomer/Rollcall source/build/deb/"*.deb $(B)/packages/$$r; \
		ls $(B)/packages/$$r/*; \
	done

## make manifests       regenerate the plain Kubernetes manifest from the Helm chart; needs helm
.PHONY: manifests
manifests:
	helm template rollcall deploy/helm/rollcall --set credentials.secret=rollcall-credentials \
		> deploy/kubernetes/rollcall.yaml

## make lint            run the linters and type checkers on the files added after 316b969; FILES="a.c b.py" selects files
.PHONY: lint
lint: quick-deps $(B)/gen/revision.h $(B)/gen/openapi.inc $(B)/gen/console.inc
	@WARNINGS='$(WARN)' tests/support/lint/run $(FILES)

## make format          run clang-format on the C files added after 316b969, or on FILES
.PHONY: format
format:
	@tests/support/lint/run --format $(FILES)

## make clean           remove build/
.PHONY: clean
clean:
	rm -rf $(B)

.PHONY: print-libraries print-version
print-version:
	@echo $(VERSION)
print-libraries:
	@echo $(LIBRARIES)

# Installing is skipped, and silent, when nothing is missing.
.PHONY: build-packages deps client-deps quick-deps ci-deps test-deps
build-packages:
	@! command -v apt-get >/dev/null || deploy/install-packages $(PACKAGES)
deps: build-packages
	@deploy/check-libraries '$(CC)'
client-deps: build-packages
	@deploy/check-libraries '$(CC)' http-parser jansson OpenSSL nghttp2
quick-deps:
	@deploy/install-packages $(PACKAGES) $(TEST_PACKAGES)
ci-deps:
	@deploy/install-packages $(PACKAGES) $(TEST_PACKAGES) --optional $(CI_PACKAGES)
test-deps:
	@deploy/install-packages $(PACKAGES) $(TEST_PACKAGES) --optional $(CI_PACKAGES) $(LONG_PACKAGES)
