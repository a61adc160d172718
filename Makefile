# Everything a user or a contributor types. Each target installs what it needs into .venv/.
# GNU Make 3.81 and the tools of macOS must be able to run it.
VENV := .venv
BIN := $(VENV)/bin
# The supported versions, the newest first.
VERSIONS := 3.15 3.14 3.13 3.12 3.11
# 3.15 is the last choice: lmdb has no wheel for it and is built, and its protoc generates other code.
CHOICES := $(filter-out 3.15,$(VERSIONS)) 3 3.15
# Each candidate is run: pyenv has commands for versions that are not chosen, and Debian has Pythons
# without ensurepip. An environment that exists keeps its Python.
IS_SUPPORTED := -c 'import ensurepip, sys; sys.exit("%d.%d" % sys.version_info[:2] not in "$(VERSIONS)".split())'
PYTHON ?= $(shell for python in $(BIN)/python $(addprefix python,$(CHOICES)); do \
  $$python $(IS_SUPPORTED) 2>/dev/null && echo $$python && break; done)
version_of = $$($(1) -V 2>/dev/null | cut -d . -f 1,2)
# An environment contains its own path, so a clone that is moved or copied needs a new one.
READY := $(VENV)/.ready-$(firstword $(shell pwd -P | cksum))
# With a name appended: that dependency group of pyproject.toml is installed.
GROUP := $(VENV)/.group-
INSTALL := $(BIN)/python -I deploy/install.py
# Paths are relative: make and the shell would split the path of a clone such as "ottla copy".
KAFKA_JARS := .kafka-jars
WITH_KAFKA = OTTLA_KAFKA_JARS="$(abspath $(KAFKA_JARS))"
KAFKA_SUITE := .kafka-suite
OBJECT_STORES := .object-stores
S3_SERVER := $(OBJECT_STORES)/seaweedfs/.ready
AZURE_SERVER := $(OBJECT_STORES)/azurite/.ready
SPRING := clients/spring-boot
PYTEST := $(BIN)/python -m pytest
# The installation compiles nothing. The first process that imports a module does it for all others.
unexport PYTHONDONTWRITEBYTECODE

# `make help` lists the targets marked ##, `make bench` those marked #b#, `make campaign` #c#.
list = awk -F ':[^\#]*\#$(1)\# ' '/^\#\#@ / && "$(1)" == "" { print "\n" substr($$0, 5) } \
  /^[a-z-]+:.* \#$(1)\# / { sub(/^bench-/, "", $$1); printf "  %-17s %s\n", $$1, $$2 }' Makefile
names = $(shell $(call list,$(1)) | awk '{ print $$1 }')

help:
	@$(call list,)

$(READY): pyproject.toml clients/pyproject.toml constraints.txt
	@$(or $(PYTHON),false) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || { echo "Ottla needs Python $(lastword $(VERSIONS)) to $(firstword $(VERSIONS)), with venv; install one, or name one with 'make PYTHON=/path/to/python …'"; exit 1; }
	@$(if $(STOP_FIRST),test ! -d .ottla || test ! -x $(BIN)/ottla || $(BIN)/ottla down || true)
	@grep -qsF "$(abspath $(BIN))/" $(BIN)/pip && test "$(call version_of,$(PYTHON))" = "$(call version_of,$(BIN)/python)" || \
	  { echo "$(PYTHON) -m venv --clear --without-pip $(VENV)"; $(PYTHON) -m venv --clear --without-pip $(VENV); }
	$(INSTALL) -e './clients[app]' -e .
	@touch $@

$(GROUP)%: $(READY)
	$(INSTALL) --group $*
	@touch $@

# Install what clients/python-shop and the tests in the manual need.
examples: $(GROUP)examples

##@ Run

# Running brokers stop before an installation replaces their libraries.
up down: STOP_FIRST := yes

up: $(READY) ## Start three brokers on loopback; data stays in .ottla/
	@$(BIN)/ottla up --detach

down: $(READY) ## Stop the brokers; the data stays
	@$(BIN)/ottla down

##@ Develop

# $(call in_halves,COMMAND,TESTS) runs tests/unit and these other tests. Two processes collect half
# of them each. With pytest-xdist, each would collect all.
HALF := tests/unit/broker/api tests/unit/controller tests/unit/storage
in_halves = log=$$(mktemp); \
  $(1) $(2) $(HALF) -p no:cacheprovider >"$$log" 2>&1 & \
  trap 'kill $$!; rm -f "$$log"; exit 130' INT; \
  $(1) tests/unit $(addprefix --ignore=,$(HALF)); \
  one=$$?; wait $$!; other=$$?; cat "$$log"; rm -f "$$log"; exit $$((one | other))
UNIT = $(PYTEST) -q -p no:xdist
SHORT_UNIT = $(UNIT) -m "not slow" --hypothesis-profile ottla-quick
QUICK = $(UNIT) -m "not slow and not process" --hypothesis-profile ottla-quick
quick: $(GROUP)format $(GROUP)test ## Check format and lint, and run the short tests that need no process; TESTS=path
	@$(BIN)/ruff format --check . || { echo "Run 'make format'."; exit 1; }
	$(BIN)/ruff check .
	@$(if $(TESTS),$(QUICK) $(TESTS),$(call in_halves,$(QUICK),tests/property))

# Tests with real processes often wait, so several files run at once.
WORKERS ?= 4
PARALLEL = -n $(WORKERS) --dist loadfile
# Only tests with the same mark xdist_group stay together.
IN_GROUPS = -n $(WORKERS) --dist loadgroup
# The tests that a list in tests/selections/ names.
selection = $(shell grep '^tests/' tests/selections/$(1).txt)
SHORT_SIMULATIONS := tests/simulation/test_short_runs.py tests/simulation/test_quorum_campaign.py
test: $(GROUP)test ## Run the unit tests, short property tests and simulations, and stories on real clusters
	@$(call in_halves,$(SHORT_UNIT),tests/property $(SHORT_SIMULATIONS))
	@$(PYTEST) -q $(PARALLEL) $(call selection,stories)

check: $(GROUP)check ## Check format, lint, layers, and types for Linux, macOS and Windows
	@$(MAKE) --no-print-directory -j 2 check-style check-linux check-darwin check-win32

check-style:
	@$(BIN)/ruff format --check . || { echo "Run 'make format'."; exit 1; }
	$(BIN)/ruff check .
	$(BIN)/lint-imports

check-linux check-darwin: check-%:
	$(BIN)/mypy --platform $* --cache-dir .mypy_cache/$*

# Windows runs all of `ottla` but the modules that run local nodes or create private keys.
NOT_ON_WINDOWS := /(local/(cluster|control|launcher|ports|parent_pipe|temporary|unpatched)|nodes/testing|pytest_plugin/sharing|certificates/folder|system/private_files|deploy/(installing|preflight))\.py
check-win32:
	$(BIN)/mypy --platform win32 --cache-dir .mypy_cache/win32 --follow-imports silent \
	  --exclude '$(NOT_ON_WINDOWS)' clients/ottla

# Always from the start: Sphinx does not check the links of a page that has not changed.
docs: generate $(GROUP)docs ## Build the manual as a site in build/site/, and check its links
	rm -rf build/site build/doctrees
	$(BIN)/python -m sphinx --quiet --fail-on-warning -c docs -d build/doctrees . build/site
	@echo "Open build/site/index.html."

format: $(GROUP)format ## Format, and apply the safe fixes of the linter
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

# protoc looks for its plugins on the PATH. A virtual path (package/generated=proto) makes the imports
# inside generated code right.
CONTRACTS := storage/archive broker/archiving controller/control controller/metadata controller/raft broker/replication broker/transactions broker/high_watermarks broker/links broker/repair broker/shares broker/gateway
generate: $(GROUP)generate ## Write the generated code and the generated pages of docs/
	@for contract in $(CONTRACTS); do \
	  folder=$${contract%/*}/generated; name=$${contract##*/}; \
	  PATH="$(CURDIR)/$(BIN):$$PATH" $(BIN)/python -m grpc_tools.protoc -I$$folder=proto \
	    --python_out=. --grpc_python_out=. --mypy_out=quiet:. --mypy_grpc_out=quiet:. \
	    $$folder/$$name.proto || exit 1; \
	done
	@$(BIN)/python -m ottla.protocol.generator
	@PYTHONPATH=. $(BIN)/python -m deploy.grafana.dashboards
	@PYTHONPATH=. $(BIN)/python -m deploy.helm.render
	@PYTHONPATH=. $(BIN)/python -m docs.generator

install: $(GROUP)dev ## Install the tools of all targets but docs and the benchmarks
	@touch $(addprefix $(GROUP),format generate examples test check typing browser package)

clean: ## Remove the virtual environment and caches (never data)
	rm -rf $(VENV) $(KAFKA_JARS) $(KAFKA_SUITE) $(OBJECT_STORES) .conformance-clients $(SPRING)/target build .mypy_cache .ruff_cache .pytest_cache .hypothesis .test-failures .ci/passed

##@ Measure and break

chaos: ## Kill and pause brokers under load, and account for every record; MINUTES=n

bench: ## Run a benchmark: WHAT=name; WHAT=list shows them
	@$(call choose,b,bench-,$(or $(WHAT),machine))

campaign: ## Run a long test: WHAT=name; without it, list them
	@$(call choose,c,,$(or $(WHAT),list))

choose = $(if $(filter $(3),$(call names,$(1))),$(MAKE) --no-print-directory $(2)$(3),\
  $(call list,$(1)); test '$(3)' = list || { echo "error: choose WHAT from the names above" >&2; exit 2; })

##@ Release

package: $(GROUP)test $(GROUP)package ## Build wheels, source archives and the image, and try them outside the checkout
	rm -rf dist
	$(BIN)/python -m build -o dist clients & $(BIN)/python -m build -o dist .; server=$$?; wait $$! && exit $$server
	@if docker info >/dev/null 2>&1; then docker build -f deploy/Dockerfile -t ottla:$$($(BIN)/python -c 'import ottla; print(ottla.__version__)') .; \
	else echo "No Docker engine answers: the image is left out."; fi
	$(PYTEST) $(IN_GROUPS) tests/package

version: ## Set the version wherever it stands: NEW=0.3.0
	perl -pi -e 's/^__version__ = .*/__version__ = "$(NEW)"/' clients/ottla/__init__.py
	perl -pi -e 's/"ottla(-server|\[schemas\])?==[^"]*"/"ottla$$1==$(NEW)"/' pyproject.toml clients/pyproject.toml
	perl -pi -e 's/newTag: .*/newTag: $(NEW)/' deploy/kubernetes/base/kustomization.yaml
	perl -pi -e 's/^(version|appVersion): .*/$$1: $(NEW)/' deploy/helm/ottla/Chart.yaml

# Benchmarks

# The benchmarks of the manual take ROUNDS=n. With RENDER=1 they record their results.
BENCH = $(WITH_KAFKA) PYTHONPATH=. $(BIN)/python -m tests.benchmark
BENCH_OPTIONS = $(if $(ONLY),--only '$(ONLY)') $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(SHORT),--short) \
  $(if $(SECONDS),--seconds $(SECONDS)) $(if $(WARM_UP),--warm-up $(WARM_UP)) $(if $(RENDER),--render)

bench-machine: $(GROUP)test #b# Measure this machine; ONLY=start|produce|large|latency|fail-over TRIES=n
	@$(BENCH).bench $(BENCH_OPTIONS) $(if $(TRIES),--tries $(TRIES))

bench-compare: $(GROUP)test $(KAFKA_JARS)/.ready #b# Ottla beside Apache Kafka or another server; ONLY=a,b WARM_UP=seconds PEER=command; needs java and mvn
	@$(BENCH).compare $(BENCH_OPTIONS) $(if $(SYSTEMS),--systems $(SYSTEMS))

bench-services: $(GROUP)test $(if $(filter kafka,$(or $(BESIDE),kafka)),$(KAFKA_JARS)/.ready) #b# The load of 20 services; ONLY=cases BESIDE=kafka|release|nothing; needs go, java and mvn
	@$(BENCH).services $(BENCH_OPTIONS) $(if $(BESIDE),--beside $(BESIDE)) $(if $(CLIENT),--client $(CLIENT))

bench-lines: $(GROUP)test #b# The lines of Python that a record and an idle second execute; DETAILS=1 RELEASE=1; needs go
	@$(BENCH).lines $(if $(DETAILS),--details) $(if $(RELEASE),--release) $(if $(CLIENT),--client $(CLIENT))

bench-backlog: $(GROUP)test $(KAFKA_JARS)/.ready #b# A million small batches are read, copied, moved and compacted; ONLY=cases SYSTEMS=ottla; needs java and mvn
	@$(BENCH).backlog $(BENCH_OPTIONS) $(if $(SYSTEMS),--systems $(SYSTEMS))

bench-walks: $(GROUP)test #b# The CPU that a coordinator's load, a mirror, a backup and a restore need for each small batch
	@$(BENCH).backlog.walks

bench-partitions: $(GROUP)test #b# Three brokers with many partitions; PARTITIONS=n
	@$(BENCH).many_partitions $(BENCH_OPTIONS) $(if $(PARTITIONS),--partitions $(PARTITIONS))

bench-archive: $(GROUP)test #b# Sustained load with and without a backup, and restores; ONLY=sustained|restore
	@$(BENCH).archive $(BENCH_OPTIONS)

bench-scale: $(GROUP)test #b# Throughput with 3 to 9 brokers, each on a share of a core; as root
	@$(BENCH).scale $(BENCH_OPTIONS)

bench-silence: $(GROUP)test $(KAFKA_JARS)/.ready #b# How long a silent node stops writes; ONLY=faults CLIENTS=a,b; as root, needs java and mvn
	@$(BENCH).silence $(BENCH_OPTIONS) $(if $(CLIENTS),--clients $(CLIENTS))

bench-lasting-faults: $(GROUP)test $(KAFKA_JARS)/.ready #b# How long one fault that stays stops clients, beside Kafka; ONLY=faults SYSTEMS=ottla; as root, needs java and mvn
	@$(BENCH).lasting_faults $(BENCH_OPTIONS) $(if $(SYSTEMS),--systems $(SYSTEMS))

bench-listener: $(GROUP)test #b# A listener of ottla.app beside FastStream and confluent-kafka loops
	@$(BENCH).listener $(BENCH_OPTIONS)

bench-neighbours: $(GROUP)test #b# What a busy client costs a quiet one; BOOTSTRAP=host:port of any cluster, ONLY=a,b SECONDS=n
	@$(BENCH).compare.neighbours $(BENCH_OPTIONS) $(if $(BOOTSTRAP),--bootstrap $(BOOTSTRAP))

bench-release: $(GROUP)test #b# Throughput and latency beside the latest release; ROUNDS=n
	@$(BENCH).release $(if $(ROUNDS),--pairs $(ROUNDS))

bench-restarts: $(GROUP)test #b# Creating partitions and restarting with them, beside the latest release; PARTITIONS=n ROUNDS=n
	@$(BENCH).restarts $(if $(ROUNDS),--pairs $(ROUNDS)) $(if $(PARTITIONS),--partitions $(PARTITIONS))

bench-storage: $(GROUP)test #b# Recovery after a crash, and 2,000 partitions
	@$(BENCH).bench_storage

bench-console: $(GROUP)test #b# The console with 10,000 partitions, its cost for producers, and the HTTP API; ONLY=scale,noise,search,api
	@$(BENCH).console $(BENCH_OPTIONS)

bench-turns: $(GROUP)test #b# The longest turn of the event loop for a large request of each API
	$(PYTEST) -q --capture=no tests/benchmark/turns

# Campaigns

LISTENER_CHAOS = tests.chaos.listener --app $(APP) $(if $(PROTOCOL),--protocol $(PROTOCOL)) $(if $(PLANTED),--planted $(PLANTED))
chaos: $(GROUP)test #c# Break a cluster at random under load and account for everything; MINUTES=n SEED=s SECURE=1 LOAD=n KINDS=a,b APP=listener|exactly-once
	@PYTHONPATH=. $(BIN)/python -m $(if $(APP),$(LISTENER_CHAOS),tests.chaos) $(if $(SECONDS),--seconds $(SECONDS),--minutes $(or $(MINUTES),2)) $(if $(SEED),--seed $(SEED)) $(if $(CLOCK),--clock) $(if $(LOAD),--load $(LOAD)) $(if $(KINDS),--kinds '$(KINDS)') $(if $(SECURE),--secure) $(if $(RENDER),--render)

year: $(GROUP)test #c# A year of moved time on a secure cluster with every feature, while its disks rot; MINUTES=n SEED=s
	@PYTHONPATH=. $(BIN)/python -m tests.chaos.year $(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED)) $(if $(RENDER),--render)

damage: $(GROUP)test #c# Damage the files of one node, cut its power or move its clock, and account for everything; ROUNDS=n; as root
	@PYTHONPATH=. $(BIN)/python -m tests.chaos.damage $(if $(ROUNDS),--times $(ROUNDS)) $(if $(RENDER),--render)

exactly-once: $(GROUP)test $(if $(filter java,$(CLIENT)),$(KAFKA_JARS)/.ready) #c# Consume-transform-produce under kills; SECONDS=n SEED=s SECURE=1 CLIENT=confluent|java
	@$(WITH_KAFKA) PYTHONPATH=. $(BIN)/python -m tests.chaos.exactly_once --client $(or $(CLIENT),confluent) --seconds $(or $(SECONDS),60) $(if $(SEED),--seed $(SEED)) $(if $(SECURE),--secure)

streams: $(GROUP)test $(KAFKA_JARS)/.ready #c# Kafka Streams exactly once under kills; needs java and mvn; PROTOCOL=streams|classic ROUNDS=n SEED=s
	@$(WITH_KAFKA) PYTHONPATH=. $(BIN)/python -m tests.chaos.streams $(if $(PROTOCOL),--protocol $(PROTOCOL)) $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(SEED),--seed $(SEED))

upgrade: $(GROUP)test #c# Upgrade a loaded cluster from each released version to this one, and back, under kills; RELEASE=commit SEED=s
	@PYTHONPATH=. $(BIN)/python -m tests.upgrade $(if $(RELEASE),--release $(RELEASE)) $(if $(SEED),--seed $(SEED))

projects: $(GROUP)test #c# Test three projects that know nothing of Ottla, again and again beside a busy core; ROUNDS=n
	PROJECT_ROUNDS=$(or $(ROUNDS),30) $(PYTEST) -x tests/scenarios/testing/test_projects.py

kubernetes: $(GROUP)test #c# Install, update, break and resize the Helm chart on a real kubelet, under load; ONLY=steps KEEP=1; as root, needs micromamba
	@PYTHONPATH=. $(BIN)/python -m tests.kubernetes $(if $(ONLY),--only $(ONLY)) $(if $(KEEP),--keep)

reassign: $(GROUP)test #c# Move a loaded topic of 100 partitions to other brokers and back under kills; RATE=bytes/s
	@PYTHONPATH=. $(BIN)/python -m tests.chaos.moves $(if $(RATE),--rate $(RATE)) $(if $(RECORDS),--records $(RECORDS))

simulate-quorum: $(GROUP)test #c# Random faults against the controller quorum; SEEDS=n, PLANTED=1
	@PYTHONPATH=. $(BIN)/python -m $(if $(PLANTED),tests.simulation.quorum_planted,tests.simulation.quorum_campaign --seeds $(or $(SEEDS),100))

simulate: $(GROUP)test #c# A cluster on virtual time under faults, everything checked; SEEDS=n, or SEED=s
	@PYTHONPATH=. $(BIN)/python -m tests.simulation $(if $(SEED),--seed $(SEED),--seeds $(or $(SEEDS),200))

simulate-files: $(GROUP)test #c# Every fault of one or two files of a replica; ONLY=plain/usual, or CASE=name
	@PYTHONPATH=. $(BIN)/python -m tests.simulation.files $(if $(CASE),--case '$(CASE)',--only '$(ONLY)')

$(addprefix simulate-files-,plain transactional compacted tiered): simulate-files-%:
	@$(MAKE) --no-print-directory simulate-files ONLY=^$*/

simulate-planted: $(GROUP)test #c# Take one rule out at a time: the simulation must find each; NAME=n
	@PYTHONPATH=. $(BIN)/python -m tests.simulation --planted '$(NAME)'

# Without logging: pytest would keep every line of 10,000 examples, and the tracebacks in them.
property-long: $(GROUP)test #c# Property tests with 10,000 examples a machine; TESTS=path for some of them
	$(PYTEST) --hypothesis-profile=ottla-long -p no:logging --durations=0 \
	  -o faulthandler_timeout=0 \
	  $(or $(TESTS),tests/property)

compatibility: $(GROUP)test $(KAFKA_JARS)/.ready #c# Run every client × scenario and every framework, write clients/COMPATIBILITY.md; needs java, mvn, node, go, cargo, kcat; CLIENTS=a,b SCENARIOS=x,y FRAMEWORKS=a,b replace only these cells
	@$(WITH_KAFKA) PYTHONPATH=. $(BIN)/python -m tests.conformance.compatibility \
	  $(if $(CLIENTS),--clients $(CLIENTS)) $(if $(SCENARIOS),--scenarios $(SCENARIOS)) $(if $(FRAMEWORKS),--frameworks $(FRAMEWORKS)) --out clients/COMPATIBILITY.md

# The other stages of .ci/run. Tests that load a cluster and break it run one at a time.
# A target TARGET-SUBJECT is a part of TARGET, so that no stage takes more than 20 minutes.

# $(call rest,FOLDER,TESTS) is the folder without these tests.
rest = $(1) $(addprefix --ignore=,$(2))
LONG_PYTEST = $(PYTEST) -o faulthandler_timeout=900

selected: $(GROUP)test #c# The integration tests and slow unit tests that the gate adds to `make test`
	@$(PYTEST) -q $(PARALLEL) $(call selection,gate)

unit: $(GROUP)test #c# All unit tests, and the property tests with all their examples
	@$(call in_halves,$(UNIT),tests/property)

simulation: $(GROUP)test #c# Some seeds of each simulation, and their planted faults
	$(UNIT) tests/simulation

INTEGRATION_APPS := $(addprefix tests/integration/,app serving testing web)
integration: integration-apps integration-cluster #c# All tests with real processes that take seconds each
integration-apps: $(GROUP)test
	$(PYTEST) $(PARALLEL) $(INTEGRATION_APPS)
integration-cluster: $(GROUP)test
	$(PYTEST) $(PARALLEL) $(call rest,tests/integration,$(INTEGRATION_APPS))

acceptance: $(GROUP)test $(GROUP)package $(S3_SERVER) #c# Kills under load, an upgrade, a restore from S3 and the wheels, with a user's defaults; needs micromamba
	$(PYTEST) -p no:tests.support.plugins.fast_clusters --durations=4 tests/acceptance

SCENARIOS_APPS := $(addprefix tests/scenarios/,app testing web)
SCENARIOS_DATA := $(addprefix tests/scenarios/,ageing archive replication)
scenarios-%: WORKERS = 3
scenarios: scenarios-apps scenarios-data scenarios-mirror scenarios-operations #c# Long procedures of an operator on real clusters: recoveries, rolling changes
scenarios-apps: $(GROUP)test
	$(PYTEST) $(PARALLEL) $(SCENARIOS_APPS)
scenarios-data: $(GROUP)test
	$(PYTEST) $(PARALLEL) $(SCENARIOS_DATA)
scenarios-mirror: $(GROUP)test
	$(PYTEST) $(PARALLEL) tests/scenarios/mirror
scenarios-operations: $(GROUP)test
	$(PYTEST) $(PARALLEL) $(call rest,tests/scenarios,$(SCENARIOS_APPS) $(SCENARIOS_DATA) tests/scenarios/mirror)

advice: WORKERS = 3
advice: $(GROUP)test #c# Break real nodes, and follow the printed advice until the doctor passes; SEED=s
	ADVICE_SEED=$(SEED) $(PYTEST) -n $(WORKERS) --dist worksteal tests/advice

CHAOS = $(PYTEST) -o faulthandler_timeout=1800
CHAOS_CAMPAIGNS := $(patsubst %,tests/chaos/test_%.py,campaign damage listener_campaign mistakes)
chaos-test: chaos-test-campaigns chaos-test-failovers chaos-test-year #c# Failovers under load, and the short form of each chaos campaign
chaos-test-campaigns: $(GROUP)test
	$(CHAOS) $(CHAOS_CAMPAIGNS)
chaos-test-failovers: $(GROUP)test
	$(CHAOS) $(call rest,tests/chaos,$(CHAOS_CAMPAIGNS) tests/chaos/test_year.py)
chaos-test-year: $(GROUP)test
	$(CHAOS) tests/chaos/test_year.py

load: $(GROUP)test #c# The tests that need the whole machine: bursts, and requests at the limits
	$(LONG_PYTEST) tests/load

AS_ROOT = @test "$$(id -u)" = 0 || { echo "make $@ mounts file systems or makes network namespaces: run it as root"; exit 1; }
faults: faults-machines faults-under-load faults-lasting #c# The tests that break real disks and networks; as root
faults-machines: WORKERS = 3
faults-machines: $(GROUP)test
	$(AS_ROOT)
	$(PYTEST) $(IN_GROUPS) $(call rest,tests/faults,tests/faults/under_load tests/faults/lasting)
faults-under-load: $(GROUP)test
	$(AS_ROOT)
	$(LONG_PYTEST) tests/faults/under_load
faults-lasting: $(GROUP)test
	$(AS_ROOT)
	$(LONG_PYTEST) -n 3 --dist worksteal tests/faults/lasting

distance: distance-sites distance-slow-lines #c# Clusters and standbys with 100 ms of round trip, also at 1 Mbit/s; as root
distance-sites: $(GROUP)test
	$(AS_ROOT)
	$(LONG_PYTEST) --capture=tee-sys $(call rest,tests/distance,tests/distance/test_long_messages.py)
distance-slow-lines: $(GROUP)test
	$(AS_ROOT)
	$(LONG_PYTEST) --capture=tee-sys tests/distance/test_long_messages.py

object-stores: $(GROUP)test $(S3_SERVER) $(AZURE_SERVER) #c# Test the archive on SeaweedFS (S3) and Azurite (Azure); needs micromamba and npm
	$(LONG_PYTEST) tests/object_stores

upgrade-test: upgrade-test-formats upgrade-test-rolling #c# The short form of upgrade
upgrade-test-formats: $(GROUP)test
	$(LONG_PYTEST) $(call rest,tests/upgrade,tests/upgrade/test_rolling_upgrade.py)
upgrade-test-rolling: $(GROUP)test
	$(LONG_PYTEST) tests/upgrade/test_rolling_upgrade.py

typing: $(GROUP)test $(GROUP)typing #c# Check the examples of the manual with strict mypy and pyright
	$(PYTEST) tests/typing

# What `macos`, `oldest` and `newest` repeat with real clusters.
MAIN_FAULTS := tests/chaos/test_fail_over.py::test_all_brokers_die_at_once \
  tests/scenarios/operations/test_rolling_restart.py::test_a_rolling_restart_fails_no_send_and_loses_no_record
MAIN_FEATURES := $(patsubst %,tests/integration/%.py,security/test_secure_cluster \
  operations/test_http operations/test_local_commands operations/test_restart_command)

ON_MACOS = $(BIN)/python -m tests.support.machine.other_systems macos -m pytest
macos: $(GROUP)test #c# The main tests in a Python that lacks what macOS lacks; TESTS=path
	$(ON_MACOS) $(PARALLEL) $(or $(TESTS),$(MAIN_FEATURES))
	$(if $(TESTS),,$(ON_MACOS) $(MAIN_FAULTS) tests/chaos/test_compaction.py)

on_python = $(MAKE) --no-print-directory VENV=$(VENV)/$@ PYTHON=$(1) quick-and-cluster
oldest: $(READY) #c# The quick tests and a few with a real cluster, on the oldest supported Python; OLDEST=command
	@$(call on_python,$(or $(OLDEST),python$(lastword $(VERSIONS))))

newest: $(READY) #c# The same on the newest supported Python; NEWEST=command
	@$(call on_python,$(or $(NEWEST),python$(firstword $(VERSIONS))))

quick-and-cluster: $(GROUP)test
	@$(call in_halves,$(UNIT) -m "not process" --hypothesis-profile ottla-quick,tests/property)
	$(PYTEST) $(MAIN_FAULTS)
	$(PYTEST) $(PARALLEL) $(patsubst %,tests/integration/%.py,operations/test_http serving/test_hosts \
	  $(addprefix app/test_,calls group outages outbox sending))

lowest: $(GROUP)test #c# The tests that depend on libraries, with the lowest allowed version of each; TESTS=path; needs python3.11
	PYTHONPATH=. $(BIN)/python -m tests.lowest $(TESTS)

browser: $(GROUP)test $(GROUP)browser #c# Use the console in headless Chromium; SCREENSHOTS=1 renews those of docs/; needs chromium
	$(if $(SCREENSHOTS),OTTLA_SCREENSHOTS=docs/screenshots) $(PYTEST) tests/browser

# One stack at a time: beside a second stack and its build, a container gets a twentieth of a core.
OWN_STACKS := $(patsubst %,tests/compose/test_%.py,first_start lost_volumes upgrade)
compose: compose-cluster compose-restarts #c# Build the image, run docker-compose.yml and break it; as root where no Docker engine answers
compose-cluster: $(GROUP)test
	$(LONG_PYTEST) $(call rest,tests/compose,$(OWN_STACKS))
compose-restarts: $(GROUP)test
	$(LONG_PYTEST) tests/compose/test_first_start.py
	$(LONG_PYTEST) tests/compose/test_lost_volumes.py
	$(LONG_PYTEST) tests/compose/test_upgrade.py

readme: $(GROUP)test #c# Paste the README's blocks into zsh in a fresh clone; needs zsh, java, mvn, the default ports, and Docker or root
	$(PYTEST) -o faulthandler_timeout=1800 tests/readme

# More JVMs at once starve each other on two cores.
conformance-%: WORKERS = 2
CONFORMANCE_CLIENTS := $(patsubst %,tests/conformance/test_%.py,clients frameworks spring_boot tiered_clients two_shops)
CONFORMANCE_TOOLS := $(wildcard tests/conformance/test_kafka_*.py)
conformance: conformance-clients conformance-tools conformance-servers conformance-under-load #c# Compare with Apache Kafka itself: its tools, its files; needs java, mvn and go
conformance-clients: $(GROUP)test $(KAFKA_JARS)/.ready $(SPRING)/target/classpath
	$(WITH_KAFKA) $(LONG_PYTEST) $(IN_GROUPS) $(CONFORMANCE_CLIENTS)
conformance-tools: $(GROUP)test $(KAFKA_JARS)/.ready
	$(WITH_KAFKA) $(LONG_PYTEST) $(IN_GROUPS) $(CONFORMANCE_TOOLS)
conformance-servers: $(GROUP)test $(KAFKA_JARS)/.ready
	$(WITH_KAFKA) $(LONG_PYTEST) $(IN_GROUPS) $(call rest,tests/conformance,$(CONFORMANCE_CLIENTS) $(CONFORMANCE_TOOLS) tests/conformance/under_load)
conformance-under-load: $(GROUP)test $(KAFKA_JARS)/.ready
	$(WITH_KAFKA) $(PYTEST) tests/conformance/under_load

# These tests mostly wait.
kafka-suite kafka-suite-quick: WORKERS = 6
kafka-suite: $(GROUP)test $(KAFKA_SUITE)/classes/.ready #c# Run Apache Kafka's own integration tests against Ottla; needs java and mvn; PART=subject ONLY=classes WORKERS=n
	@PYTHONPATH=. $(BIN)/python -m tests.kafka_suite --workers $(WORKERS) $(if $(PART),--part $(PART)) $(if $(ONLY),--only '$(ONLY)')

$(addprefix kafka-suite-,producers consumers groups shares admin security): kafka-suite-%:
	@$(MAKE) --no-print-directory kafka-suite PART=$*

kafka-suite-quick: $(GROUP)test $(KAFKA_SUITE)/classes/.ready #c# The part of kafka-suite for daily work
	@PYTHONPATH=. $(BIN)/python -m tests.kafka_suite --workers $(WORKERS) --quick

streams-suite: $(GROUP)test $(KAFKA_SUITE)/classes/.ready #c# Run Kafka Streams' own integration tests against Ottla; needs java and mvn; ALL=1 ONLY=classes KAFKA=1 WORKERS=n
	@PYTHONPATH=. $(BIN)/python -m tests.streams_suite --workers $(WORKERS) $(if $(ALL),--all) $(if $(ONLY),--only '$(ONLY)') $(if $(KAFKA),--kafka)

spring: $(GROUP)test $(SPRING)/target/classpath #c# Run the tests of the Spring Boot application on a cluster of their own; needs java and mvn
	$(PYTEST) --durations=1 tests/conformance/test_spring_boot.py tests/conformance/test_two_shops.py

# Downloads

# Fetch what conformance and upgrade-test need; needs java and mvn.
downloads: $(READY) $(KAFKA_JARS)/.ready $(SPRING)/target/classpath
	@PYTHONPATH=. $(BIN)/python -m tests.upgrade.releases

KAFKA_POM := tests/conformance/kafka/pom.xml
$(KAFKA_JARS)/.ready: $(KAFKA_POM)
	rm -rf $(KAFKA_JARS)
	mvn -q -B -f $(KAFKA_POM) dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$(abspath $(KAFKA_JARS))"
	@touch $@

$(KAFKA_SUITE)/jars/.ready: tests/kafka_suite/pom.xml
	rm -rf $(@D)
	mvn -q -B -f $< dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$(abspath $(@D))"
	@touch $@

$(KAFKA_SUITE)/classes/.ready: $(KAFKA_SUITE)/jars/.ready $(shell find tests/kafka_suite/java -name '*.java')
	@rm -rf $(@D)
	@javac -proc:none -nowarn -d $(@D) -cp '$(KAFKA_SUITE)/jars/*' $(filter %.java,$^)
	@touch $@

$(S3_SERVER):
	@command -v micromamba >/dev/null || { echo "The tests of S3 install SeaweedFS from conda-forge: put micromamba on the PATH."; exit 1; }
	rm -rf $(@D)
	micromamba create -q -y -p "$(abspath $(@D))" -c conda-forge seaweedfs=4.18
	@touch $@

$(AZURE_SERVER):
	rm -rf $(@D)
	npm install --prefix $(@D) --ignore-scripts --no-audit --no-fund azurite@3.35
	@touch $@

# A test that needs no cluster makes Maven fetch all that the others need; those then run offline.
$(SPRING)/target/classpath: $(SPRING)/pom.xml $(shell find $(SPRING)/src/main -type f)
	mvn -q -B -f $(SPRING)/pom.xml test -Dtest=WarehouseTest \
	  dependency:build-classpath -DincludeScope=runtime -Dmdep.outputFile=target/classpath
	@touch $@

# No target with a plain name is a file.
.PHONY: $(shell sed -n 's/^\([a-z][a-z0-9-]*\):.*/\1/p' Makefile)
