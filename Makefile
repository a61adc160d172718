# The everyday targets. Each installs what it needs into .venv/. The stages, campaigns and benchmarks
# are in tests/tasks.toml. GNU Make 3.81 and the tools of macOS must be able to run this file.
# Paths are relative: make and the shell would split the path of a clone such as "ottla copy".
VENV := .venv
BIN := $(VENV)/bin
# The oldest supported version.
PYTHON_VERSION := 3.15
# Each candidate is run: pyenv has commands for versions that are not chosen, and Debian has Pythons
# without ensurepip. An environment that exists keeps its Python.
IS_SUPPORTED := -c 'import ensurepip, sys; sys.exit(sys.version_info < tuple(map(int, "$(PYTHON_VERSION)".split("."))))'
FOUND_PYTHON = $(shell for python in $(BIN)/python python$(PYTHON_VERSION) python3; do \
  $$python $(IS_SUPPORTED) 2>/dev/null && echo $$python && break; done)
PYTHON ?= $(FOUND_PYTHON)
NO_PYTHON := Ottla needs Python $(PYTHON_VERSION) or later, with venv; install one, or name one with 'make PYTHON=/path/to/python …'
# An environment contains its own path, so a clone that is moved or copied needs a new one.
READY := $(VENV)/.ready-$(firstword $(shell pwd -P | cksum))
# With a name appended: that dependency group of pyproject.toml is installed.
GROUP := $(VENV)/.group-
INSTALL := $(BIN)/python -I deploy/install.py
COMPILE := $(BIN)/python -I deploy/package/compile_loops.py
# The record loops of this source are compiled, or the attempt has failed.
LOOPS := $(VENV)/.loops
# The installation writes no bytecode. The first process that imports a module does it for all others.
unexport PYTHONDONTWRITEBYTECODE
# The runner of tests/tasks.toml. Under `make -n` it runs too (+), but only prints its commands.
DRY_RUN = $(filter -n% -wn,$(MFLAGS))
RUNNER = $(if $(DRY_RUN),+)$(or $(FOUND_PYTHON),$(PYTHON),$(error $(NO_PYTHON))) -I tests/tools/tasks.py $(if $(DRY_RUN),--dry-run)
export MAKE VENV

help:
	@$(RUNNER) help

##@ Run
up: $(LOOPS) ## Start three brokers on loopback; data stays in .ottla/
	@$(BIN)/ottla up --detach

down: $(READY) ## Stop the brokers; the data stays
	@$(BIN)/ottla down

compile: $(READY) ## Compile the record loops, or show why that fails
	@OTTLA_COMPILE=required $(COMPILE)
	@$(BIN)/ottla-server --version

##@ Develop
quick test check docs: ## See tests/tasks.toml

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

install: $(GROUP)dev $(LOOPS) ## Install the tools of all targets but docs and the benchmarks
	@touch $(addprefix $(GROUP),format generate examples test check typing browser package)

# Install what clients/python-shop and the tests in the manual need.
examples: $(GROUP)examples

clean: ## Remove the virtual environment and caches (never data)
	rm -rf $(VENV) .kafka-jars .kafka-suite .object-stores .conformance-clients clients/spring-boot/target build .mypy_cache .ruff_cache .pytest_cache .hypothesis .test-failures .ci/passed storage/loops/*.so

##@ Measure and break
chaos: ## See tests/tasks.toml

bench: ## Run a benchmark: WHAT=name; WHAT=list shows them
	@$(RUNNER) bench

campaign: ## Run a long test: WHAT=name; without it, list them
	@$(RUNNER) campaign

##@ Release
package: ## See tests/tasks.toml

version: ## Set the version wherever it stands: NEW=0.3.0
	perl -pi -e 's/^__version__ = .*/__version__ = "$(NEW)"/' clients/ottla/__init__.py
	perl -pi -e 's/"ottla(-server|\[schemas\])?==[^"]*"/"ottla$$1==$(NEW)"/' pyproject.toml clients/pyproject.toml
	perl -pi -e 's/newTag: .*/newTag: $(NEW)/' deploy/kubernetes/base/kustomization.yaml
	perl -pi -e 's/^(version|appVersion): .*/$$1: $(NEW)/' deploy/helm/ottla/Chart.yaml

# Each heading of the table is a target. The runner installs its groups with `make groups NEEDED=…`.
TASKS := $(shell sed -n -e 's/^\[\([a-z0-9-]*\)\]$$/\1/p' -e 's/^\["\(.*\)"\]$$/\1/p' tests/tasks.toml)
$(TASKS): $(LOOPS)
	@$(RUNNER) run $@

groups: $(addprefix $(GROUP),$(NEEDED))
	@:

$(GROUP)%: $(READY)
	$(INSTALL) --group $*
	@touch $@

# Running brokers stop before an installation replaces their libraries.
up down: STOP_FIRST := yes
version_of = $$($(1) -V 2>/dev/null | cut -d . -f 1,2)
$(READY): pyproject.toml clients/pyproject.toml constraints.txt
	@$(or $(PYTHON),false) $(IS_SUPPORTED) || { echo "$(NO_PYTHON)"; exit 1; }
	@$(if $(STOP_FIRST),test ! -d .ottla || test ! -x $(BIN)/ottla || $(BIN)/ottla down || true)
	@grep -qsF "$(abspath $(BIN))/" $(BIN)/pip && test "$(call version_of,$(PYTHON))" = "$(call version_of,$(BIN)/python)" || \
	  { echo "$(PYTHON) -m venv --clear --without-pip $(VENV)"; $(PYTHON) -m venv --clear --without-pip $(VENV); }
	$(INSTALL) -e './clients[app]' -e .
	@touch $@

# The installation compiles the loops while it downloads the libraries. This rule follows later
# changes of their source or binary, and reports a failure once.
$(LOOPS): $(READY) $(wildcard storage/loops/batches* deploy/package/compile_loops.py)
	@$(COMPILE)
	@touch $@
# The installation may remove a stale binary after make has listed it.
storage/loops/%.so: ;
# CI tries again, because .ci/run installs the compiler at the same time as the libraries.
.PHONY: $(if $(filter true,$(CI)),$(LOOPS))

.PHONY: help up down compile format generate install examples clean bench campaign version groups $(TASKS)
.DEFAULT:
	$(error There is no target or file '$@'. See 'make help', 'make campaign', 'make bench WHAT=list' and '.ci/run list')
