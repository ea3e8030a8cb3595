# Instrumented builds for the tests, included by the Makefile. Each has its own folder below build/.
#
#   make sanitized   build/sanitized: a replacement for build/ with AddressSanitizer and UndefinedBehaviorSanitizer
#                    (scripts/test-sanitized)
#   make replayers   adds each fuzz target to build/sanitized, as a program that replays its corpus
#   make fuzzers     build/fuzzers: the fuzz targets with libFuzzer and coverage counters; needs clang (scripts/fuzz)
SANITIZERS := -fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer

# CRIU must be able to dump these programs, or they only set up a lab. Neither works with the sanitizers' shadow
# memory, and none of the programs reads data from another node.
UNSANITIZED_PROGRAMS := command init kexec krgrun lab-enter lab-switch nsenter parent probe
# The preloaded libraries and the addons are loaded into programs that lack the sanitizers' runtime. Some of them do
# read data from other nodes, and that code is sanitized only where a fuzz target includes it.
UNSANITIZED_FILES := $(foreach p,$(UNSANITIZED_PROGRAMS),$(call name,$(p))) $(PRELOADS) $(ADDONS) $(BUILD)/bin

sanitized: all
	$(MAKE) BUILD=build/sanitized VARIANT=sanitized sanitized-programs
	cp -a $(UNSANITIZED_FILES) build/sanitized/
replayers: sanitized
	$(MAKE) BUILD=build/sanitized VARIANT=sanitized fuzz-targets
fuzzers:
	$(MAKE) BUILD=build/fuzzers VARIANT=fuzzers CC=clang fuzz-targets build/fuzzers/node-bridge
sanitized-programs: $(foreach p,$(filter-out $(UNSANITIZED_PROGRAMS),$(PROGRAMS)),$(call name,$(p)))
.PHONY: sanitized replayers fuzzers sanitized-programs fuzz-targets

ifdef VARIANT
# The sanitizers replace the checks of _FORTIFY_SOURCE, and change which warnings the compiler can find.
FORTIFY := -U_FORTIFY_SOURCE
CFLAGS = -std=gnu11 -O1 -g -fPIE -w $(SANITIZERS)
linkage = -pie
FUZZ := ../test/fuzz

ifeq ($(VARIANT),sanitized)
# A static runtime works regardless of LD_PRELOAD.
LDFLAGS += -static-libasan -static-libubsan -Wl,--wrap=setrlimit
$(foreach p,$(PROGRAMS),$(call name,$(p))): $(BUILD)/test/sanitizer-reports.o
FUZZ_MAIN := $(BUILD)/test/replay.o $(BUILD)/test/sanitizer-reports.o
else
CFLAGS += -fsanitize=fuzzer-no-link -fprofile-instr-generate -fcoverage-mapping
LDFLAGS += -fsanitize=fuzzer
$(BUILD)/node-bridge: $(FUZZ)/node-bridge.c
	@mkdir -p $(@D)
	$(CC) -D_GNU_SOURCE -O1 -fsanitize=fuzzer -o $@ $<
endif

$(BUILD)/test/%.o: $(FUZZ)/%.c Makefile instrumented.mk | $(BUILD)/control.pb-c.h
	@mkdir -p $(@D)
	$(CC) $(CPPFLAGS) -I$(FUZZ) $(CFLAGS) -c -o $@ $<

# A target links what it needs from the programs that its "Links:" comment names, and can replace any function
# there that it names in a "Replaces:" comment with a function __wrap_NAME. A target may also include a C file,
# to reach its static functions.
directive = $(shell sed -n 's/^ \* $(1)://p' $(FUZZ)/targets/$(2).c)
comma := ,
# The functions that isolation.c replaces in every target.
ISOLATED := malloc calloc realloc free exit _exit protobuf_c_message_unpack protobuf_c_message_free_unpacked
$(BUILD)/objects/program-%.a:
	rm -f $@ && ar rcs $@ $^
$(foreach p,$(PROGRAMS),$(eval $(BUILD)/objects/program-$(p).a: $(patsubst %.c,$(BUILD)/objects/%.o,$(filter-out %/$(p)/main.c,$(call sources,$(p))))))

define FUZZ_TARGET
fuzz-targets: $(BUILD)/fuzz-$(1)
$(BUILD)/fuzz-$(1): $(BUILD)/test/targets/$(1).o $(BUILD)/test/support.o $(BUILD)/test/isolation.o $(FUZZ_MAIN) $(patsubst %,$(BUILD)/objects/program-%.a,$(call directive,Links,$(1))) $(BUILD)/objects/shared.a
	$$(CC) $$(CFLAGS) -pie $$(LDFLAGS) -Wl,-T,$(FUZZ)/isolation.ld $(addprefix -Wl$(comma)--wrap=,$(ISOLATED) $(call directive,Replaces,$(1))) -o $$@ $$^ $$(LDLIBS) -lssl -lcrypto
endef
$(foreach t,$(basename $(notdir $(wildcard $(FUZZ)/targets/*.c))),$(eval $(call FUZZ_TARGET,$(t))))
-include $(shell find $(BUILD)/test -name '*.d' 2>/dev/null)
endif
