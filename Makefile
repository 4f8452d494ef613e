# `make demo` and `make test` need Rust 1.100 and a C/C++ compiler. They install everything else, or name what is missing.

# Outside the checkout, so that all checkouts share one build of RocksDB.
export CARGO_TARGET_DIR ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/coffer/target
# With ccache, all profiles and target folders share compiled C code.
export PATH := /usr/lib/ccache:/usr/lib64/ccache:$(PATH)
# More threads than cores, because most tests wait for servers.
export NEXTEST_TEST_THREADS ?= $(shell echo $$((4 * $$(nproc))))
export RUST_TEST_THREADS ?= $(shell echo $$((3 * $$(nproc))))
# Builds with fault injection share the compiled dependencies, but don't replace the program that users and tests run.
WITH_FAULTS := CARGO_BUILD_BUILD_DIR=$(CARGO_TARGET_DIR) CARGO_TARGET_DIR=$(CARGO_TARGET_DIR)/faults
OPTIMIZED := $(if $(FAST),--config tests/sim/fast.toml)
LINTED := --workspace --exclude coffer-fuzz --all-features
ARGS ?=
# Incremental compilation makes a first build a fifth slower. `make quick` turns it on, and later builds keep using its state.
ifeq ($(filter quick,$(MAKECMDGOALS))$(wildcard $(CARGO_TARGET_DIR)/debug/incremental/*),)
export CARGO_INCREMENTAL ?= 0
endif
# To scripts/image-root.sh, this variable names a release of Debian.
unexport SUITE
MAKEFLAGS += --no-print-directory

.DEFAULT_GOAL := help
.PHONY: demo dev test release quick fmt check lint docs proto screenshots test-all clients surface walks transcripts upgrade-test kubernetes fuzz mutants slow-disk smoke sim failpoints jepsen trial bench cold-build package stop help setup

##@ Start here

demo: setup ## Show Vault's guide, create three sites, and destroy the primary's site under writes (ARGS=--once stops them afterwards)
	@scripts/setup.sh --demo
	@scripts/demo.sh $(ARGS)

dev: setup ## Start one development server that keeps its data in memory (ARGS="-dev-root-token-id=root")
	@scripts/build.sh
	cargo run --quiet -- server -dev $(ARGS)

test: setup ## Run the basic tests, which need only Coffer (SUITE=sites, services, vault, browser or release; ARGS="kv::" selects from all)
	@scripts/test.sh $(if $(SUITE),--suite=$(SUITE)) $(ARGS)

release: setup ## Build the optimized binary
	@scripts/build.sh --release
	@echo "$(CARGO_TARGET_DIR)/release/coffer"

##@ Before a commit

quick: lint ## Before a commit: format, lints, and the tests of the crates that differ from BASE, by default main
	@scripts/quick.sh $(BASE)

fmt: ## Format the code
	cargo fmt --all

check: lint ## Check the format, lints, docs, licences, advisories and project rules
	RUSTDOCFLAGS="-D warnings" cargo doc $(LINTED) --no-deps --document-private-items --quiet
	@scripts/licences.sh
	cargo test --quiet --test tidy

lint: setup ## Check only the format and lints
	cargo fmt --all --check
	cargo clippy $(LINTED) --all-targets --quiet -- -D warnings
	@scripts/lint.sh

docs: setup ## Write docs/reference, the list of engines in README.md, and the results in docs/reference/performance.md
	DOCS_WRITE=1 cargo test --quiet --lib reference_pages
	DOCS_WRITE=1 cargo test --quiet --test tidy performance_page

proto: ## Generate Rust code from proto/*.proto
	cd proto && CARGO_TARGET_DIR=$(CARGO_TARGET_DIR)-tools cargo run --quiet --locked

screenshots: setup ## Take the pictures of docs/images in Chromium
	COFFER_TEST_PICTURES=$(CARGO_TARGET_DIR) COFFER_TEST_SKIP= scripts/test.sh --test process the_page_of_all_sites the_overview_of_an_authority
	cp $(CARGO_TARGET_DIR)/sites.png $(CARGO_TARGET_DIR)/pki.png docs/images

##@ More tests

test-all: setup ## Install what all suites need, and run them, the simulator and the fuzzers; continues after an interruption
	@$(if $(SUITE)$(ARGS),$(error test-all takes neither SUITE nor ARGS: use make test))scripts/test-all.sh

clients: setup ## Run the test suites of client libraries, Terraform, Vault's proxy and agent, Prometheus and HAProxy against this build (ARGS="hvac -k transit")
	@scripts/build.sh
	@scripts/build.sh --examples
	@scripts/clients.sh $(ARGS)
	@$(if $(ARGS),true,COFFER_TEST_SKIP= scripts/test.sh --test process consumers:: behind_haproxy)

surface: setup ## Check that each operation and request field of Vault is implemented or refused
	@COFFER_TEST_SKIP= scripts/test.sh --test process surface::

walks: setup ## Send random requests to Coffer and Vault, compare the effects, and list what no walk has called (SEEDS=1..20 ARGS=tokens; SURVEY=1 lists all differences)
	@WALK_SEEDS=$(or $(SEEDS),1..20) $(if $(SURVEY),WALK_SURVEY=1) COFFER_TEST_SKIP= scripts/test.sh --test process --success-output=final -E 'test(/^vault::walks::beside_vault::(.*::)?$(ARGS)/)'
	@$(if $(ARGS),true,WALK_COVERAGE=1 COFFER_TEST_SKIP= scripts/test.sh --test process --success-output=final has_a_rule_or_a_reason)

# Vault runs in a network namespace of its own, because its plugins call the services that transcripts configure.
transcripts: setup ## Record responses of Vault, and Coffer's where they differ, in all transcripts
	@scripts/servers.sh vault
	@cargo test --quiet --lib --no-run
	TRANSCRIPTS_WRITE=$$(bash -c '. scripts/requirements.sh && command -v vault') unshare --net --map-root-user sh -c 'ip link set lo up && cargo test --offline --quiet --lib responses_are_those_of_another_server'
	TRANSCRIPTS_WRITE=own cargo test --quiet --lib responses_are_those_of_another_server

upgrade-test: setup ## Test rolling upgrades from the previous release (RELEASED=COMMIT)
	@scripts/build.sh
	released=$$(scripts/released.sh $(RELEASED)) && COFFER_RELEASED=$$released scripts/test.sh --suite=release --test process release::released:: $(ARGS)

kubernetes: setup ## Run the Helm chart on a real kubelet, as root (ARGS="set released"; CHART=FOLDER adds HashiCorp's chart)
	@scripts/servers.sh kubelet
	@CHART=$(CHART) tests/kubernetes/run.sh $(ARGS)

fuzz: setup ## Fuzz the parsers (ARGS="300 hcl policy": seconds for each target, and the targets)
	@scripts/fuzz.sh $(ARGS)

mutants: setup ## Run mutation tests on lines that differ from BASE, by default main (ARGS=--list)
	@command -v cargo-mutants >/dev/null || cargo install --quiet --locked cargo-mutants
	@git diff $(or $(BASE),main) -- src >$(CARGO_TARGET_DIR)/mutants.diff
	cargo mutants --in-diff $(CARGO_TARGET_DIR)/mutants.diff --output $(CARGO_TARGET_DIR) --jobs 1 $(ARGS) -- --lib

slow-disk: setup ## Run the tests of real servers with random delays in their fsyncs, to find races (ARGS=runbooks::)
	@$(CC) -Wall -Wextra -Werror -shared -fPIC tests/slow_disk.c -o $(CARGO_TARGET_DIR)/slow_disk.so
	@LD_PRELOAD=$(CARGO_TARGET_DIR)/slow_disk.so scripts/test.sh $(if $(SUITE),--suite=$(SUITE)) --test process $(ARGS)

##@ Fault injection

smoke: setup ## Run a few minutes of every kind of fault-injection test (SMOKE_REAL=0 leaves out real clusters)
	@jepsen/smoke.sh
	@[ "$(SMOKE_REAL)" = 0 ] || $(MAKE) -C $(CARGO_TARGET_DIR)/planted failpoints
	@[ "$(SMOKE_REAL)" = 0 ] || scripts/test.sh --suite=release release::jepsen::

sim: setup ## Run deterministic simulations of clusters with faults (SEEDS=1..20 ARGS=--twice, or SEED=7 ARGS=--trace=FILE; FAST=1 for hundreds)
	@$(WITH_FAULTS) cargo test --quiet $(OPTIMIZED) --features sim --test sim -- $(if $(SEED),--seed=$(SEED),--seeds=$(or $(SEEDS),1..20)) $(ARGS)

# The feature `sim` includes `chaos`, and shares its build with the simulator.
failpoints: setup ## Run the tests that crash real servers at failpoints
	@$(WITH_FAULTS) COFFER_NO_BUILD=1 scripts/test.sh $(OPTIMIZED) --features sim --test failpoints
	@$(WITH_FAULTS) COFFER_NO_BUILD=1 scripts/test.sh --features sim --package coffer-chaos

jepsen: setup ## Inject faults into real clusters and check their histories, as root (ARGS="run --topo 3 --workload register,set --nemesis partition,kill", ARGS=--help)
	@scripts/build.sh --workspace --exclude coffer-fuzz --bins
	@$(CARGO_TARGET_DIR)/debug/jepsen $(ARGS)

trial: release ## Upgrade nine distant nodes from the previous release under load, then break them for an hour, as root (ARGS="--minutes 10")
	@released=$$(scripts/released.sh) && $(MAKE) jepsen ARGS="trial --from $$released --coffer $(CARGO_TARGET_DIR)/release/coffer $(ARGS)"

##@ Measure and ship

bench: setup ## Run the benchmarks against Vault, OpenBao and etcd (ARGS="--only kv-write --quick", --publish, --help)
	@scripts/peers.sh
	cargo bench --bench scoreboard -- $(ARGS)

cold-build: setup ## Measure a build from scratch, and list its slowest steps
	@scripts/build.sh --cold

package: setup ## Build a .deb, a .tar.gz and the files for a container image (PROFILE=dev builds faster, PROFILE=pgo runs faster)
	@scripts/package.sh $(PROFILE)

##@ Other

stop: ## Stop the clusters that `make demo` left running
	@scripts/demo.sh --stop

help: ## List the targets
	@sed -nE 's/^##@ (.*)/\n\1/p; s/^([a-z-]+):.*## (.*)/  \1\t\2/p' $(MAKEFILE_LIST) | expand -t 16

setup:
	@scripts/setup.sh
	@scripts/own-target.sh
