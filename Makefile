# Everything a user or a contributor types. All targets set up .venv/ by themselves.
PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
READY := $(VENV)/.ready
KAFKA_JARS := $(CURDIR)/.kafka-jars
SPRING := clients/spring-boot

.PHONY: up down test property-long faults conformance compatibility spring check format generate bench bench-storage \
  compose chaos exactly-once simulate-quorum clean help

help: ## What can be made
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:[^#]*## /\t/' | expand -t 16

$(READY): pyproject.toml clients/pyproject.toml constraints.txt
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || { echo "Ottla needs Python 3.11 or newer; choose one with 'make PYTHON=python3.11 …'"; exit 1; }
	$(PYTHON) -m venv $(VENV)
	$(BIN)/python -m pip install -q --disable-pip-version-check 'pip>=25.1'
	$(BIN)/python -m pip install -q -c constraints.txt -e ./clients -e . --group dev
	@$(BIN)/python -m compileall -q clients/ottla broker controller storage
	@touch $@

up: $(READY) ## Start three brokers on loopback; data stays in .ottla/
	@$(BIN)/ottla up --detach

down: $(READY) ## Stop them; the data stays
	@$(BIN)/ottla down

check: $(READY) ## Format, lint, types, layers, generated code
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/lint-imports
	$(BIN)/mypy

format: $(READY) ## Format and mend what can be mended
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

# protoc looks for its plugins on the PATH. A virtual path (package/generated=proto) makes the imports
# inside generated code right.
CONTRACTS := controller/control controller/metadata controller/raft broker/replication broker/transactions broker/high_watermarks broker/links broker/shares broker/gateway
generate: $(READY) ## Write the code and the pages of docs/ that are made from others
	@for contract in $(CONTRACTS); do \
	  folder=$${contract%/*}/generated; name=$${contract##*/}; \
	  PATH="$(CURDIR)/$(BIN):$$PATH" $(BIN)/python -m grpc_tools.protoc -I$$folder=proto \
	    --python_out=. --grpc_python_out=. --mypy_out=quiet:. --mypy_grpc_out=quiet:. \
	    $$folder/$$name.proto || exit 1; \
	done
	@$(BIN)/python -m ottla.protocol.generator
	@PYTHONPATH=. $(BIN)/python -m deploy.grafana.dashboards
	@PYTHONPATH=. $(BIN)/python -m docs.generator

.PHONY: package
package: $(READY) ## Build wheels, source archives and the image, and try them outside the checkout; SHORT=1
	rm -rf dist
	$(BIN)/python -m build -o dist clients
	$(BIN)/python -m build -o dist .
	@if docker info >/dev/null 2>&1; then docker build -f deploy/Dockerfile -t ottla:$$($(BIN)/python -c 'import ottla; print(ottla.__version__)') .; \
	else echo "No Docker engine answers: the image is left out."; fi
	$(BIN)/python -m pytest -m "package$(UNLESS_SHORT)" tests/package

.PHONY: version
version: ## Set the version wherever it stands: NEW=0.3.0
	sed -i 's/^__version__ = .*/__version__ = "$(NEW)"/' clients/ottla/__init__.py
	sed -i -E 's/"ottla(-server)?==[^"]*"/"ottla\1==$(NEW)"/' pyproject.toml clients/pyproject.toml
	sed -i 's/newTag: .*/newTag: $(NEW)/' deploy/kubernetes/base/kustomization.yaml

PLAIN := not root and not apache_kafka and not compose and not browser and not package and not released
PURE := tests/unit tests/property tests/simulation
# Two runs side by side: those that wait for processes and clients, and those that only compute.
test: $(READY) ## All tests that need neither root nor packages of the system
	@log=$$(mktemp); \
	nice $(BIN)/python -m pytest -m "$(PLAIN)" $(PURE) >"$$log" 2>&1 & \
	$(BIN)/python -m pytest -m "$(PLAIN)" tests $(addprefix --ignore ,$(PURE)) -p no:cacheprovider; \
	real=$$?; wait $$!; pure=$$?; cat "$$log"; rm -f "$$log"; exit $$((real | pure))

# Without logging: pytest would keep every line of 10,000 examples, and the tracebacks in them.
property-long: $(READY) ## Property tests with 10,000 examples a machine; TESTS=path for some of them
	$(BIN)/python -m pytest --hypothesis-profile=ottla-long -p no:logging --durations=0 \
	  -o faulthandler_timeout=0 \
	  $(or $(TESTS),tests/property)

UNLESS_SHORT = $(if $(SHORT), and not long)
faults: $(READY) ## The tests that break real disks and networks; as root; SHORT=1
	@test "$$(id -u)" = 0 || { echo "make faults mounts file systems and makes network namespaces: run it as root"; exit 1; }
	$(BIN)/python -m pytest -m "root$(UNLESS_SHORT)" tests $(addprefix --ignore ,$(PURE))

.PHONY: browser
browser: $(READY) ## Use the console in headless Chromium; SCREENSHOTS=1 renews those of docs/; needs chromium
	$(if $(SCREENSHOTS),OTTLA_SCREENSHOTS=docs/screenshots) $(BIN)/python -m pytest -m browser tests/web

compose: $(READY) ## Build the image, run docker-compose.yml and break it; as root where no Docker engine answers; SHORT=1
	$(BIN)/python -m pytest -m "compose$(UNLESS_SHORT)" -o faulthandler_timeout=900 --durations=0 tests/compose

conformance: $(READY) $(KAFKA_JARS)/.ready $(SPRING)/target/classpath ## Compare with Apache Kafka itself: its tools, its files; needs java and mvn; SHORT=1
	OTTLA_KAFKA_JARS=$(KAFKA_JARS) $(BIN)/python -m pytest tests/conformance tests/chaos/test_exactly_once.py -m "apache_kafka$(UNLESS_SHORT)"

compatibility: $(READY) $(KAFKA_JARS)/.ready ## Run every client × scenario and every framework, write clients/COMPATIBILITY.md; needs java, mvn, node, go, cargo, kcat; CLIENTS=a,b SCENARIOS=x,y FRAMEWORKS=a,b replace only these cells
	@OTTLA_KAFKA_JARS=$(KAFKA_JARS) PYTHONPATH=. $(BIN)/python -m tests.conformance.compatibility \
	  $(if $(CLIENTS),--clients $(CLIENTS)) $(if $(SCENARIOS),--scenarios $(SCENARIOS)) $(if $(FRAMEWORKS),--frameworks $(FRAMEWORKS)) --out clients/COMPATIBILITY.md

KAFKA_POM := tests/conformance/kafka/pom.xml
$(KAFKA_JARS)/.ready: $(KAFKA_POM)
	rm -rf $(KAFKA_JARS)
	mvn -q -B -f $(KAFKA_POM) dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory=$(KAFKA_JARS)
	@touch $@

spring: $(READY) $(SPRING)/target/classpath ## Run the tests of the Spring Boot application on a cluster of their own; needs java and mvn
	$(BIN)/python -m pytest --durations=1 tests/conformance/test_spring_boot.py tests/conformance/test_two_shops.py

# A test that needs no cluster makes Maven fetch all that the others need; those then run offline.
$(SPRING)/target/classpath: $(SPRING)/pom.xml $(shell find $(SPRING)/src/main -type f)
	mvn -q -B -f $(SPRING)/pom.xml test -Dtest=WarehouseTest \
	  dependency:build-classpath -DincludeScope=runtime -Dmdep.outputFile=target/classpath
	@touch $@

bench: $(READY) ## Measure this machine: start, memory, throughput, latency, fail-over; ONLY=one (also groups, scrape, small, access, reset) TRIES=n
	@PYTHONPATH=. $(BIN)/python -m tests.benchmark.bench $(if $(ONLY),--only $(ONLY)) $(if $(TRIES),--tries $(TRIES))

bench-storage: $(READY) ## Measure recovery after a crash, and 2,000 partitions
	@PYTHONPATH=. $(BIN)/python -m tests.benchmark.bench_storage

.PHONY: bench-partitions bench-scale bench-silence
bench-partitions: $(READY) ## Measure three brokers with many partitions; PARTITIONS=n
	@PYTHONPATH=. $(BIN)/python -m tests.benchmark.many_partitions --partitions $(or $(PARTITIONS),10000)

bench-scale: $(VENV)/.benchmark-ready ## Measure throughput with 1 to 9 brokers, each on a share of a core; as root
	@PYTHONPATH=. $(BIN)/python -m tests.benchmark.scale

bench-silence: $(READY) $(KAFKA_JARS)/.ready ## Measure how long a silent node stops writes; TRIES=n ONLY=faults CLIENTS=a,b; as root, needs java and mvn
	@OTTLA_KAFKA_JARS=$(KAFKA_JARS) PYTHONPATH=. $(BIN)/python -m tests.benchmark.silence $(if $(TRIES),--tries $(TRIES)) $(if $(ONLY),--only '$(ONLY)') $(if $(CLIENTS),--clients $(CLIENTS))

# Only benchmarks need these libraries, so they are installed on first use.
$(VENV)/.benchmark-ready: $(READY) pyproject.toml
	$(BIN)/python -m pip install -q --disable-pip-version-check -c constraints.txt --group benchmark
	@touch $@

.PHONY: bench-compare
bench-compare: $(VENV)/.benchmark-ready $(KAFKA_JARS)/.ready ## Ottla and Apache Kafka side by side; ONLY=a,b ROUNDS=n MINUTES=n AIMS=1 SHORT=1 RENDER=1 PEER=command; needs java and mvn
	@OTTLA_KAFKA_JARS=$(KAFKA_JARS) PYTHONPATH=. $(BIN)/python -m tests.benchmark.compare $(if $(ONLY),--only $(ONLY)) $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(SHORT),--short) $(if $(AIMS),--aims) $(if $(MINUTES),--minutes $(MINUTES)) $(if $(RENDER),--render) $(if $(SUSTAINED_MINUTES),--sustained-minutes $(SUSTAINED_MINUTES))

.PHONY: bench-console
bench-console: $(READY) ## Measure the console with 10,000 partitions, its cost for producers, and the HTTP API; ONLY=scale,noise,api
	@PYTHONPATH=. $(BIN)/python -m tests.benchmark.console $(if $(ONLY),--only $(ONLY)) $(if $(ROUNDS),--rounds $(ROUNDS))

.PHONY: bench-listener
bench-listener: $(VENV)/.benchmark-ready ## A listener of ottla.app beside FastStream and a confluent-kafka loop; ROUNDS=n ONLY=listener
	@PYTHONPATH=. $(BIN)/python -m tests.benchmark.listener $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(ONLY),--only '$(ONLY)')

LISTENER_CHAOS = tests.chaos.listener --app $(APP) $(if $(PROTOCOL),--protocol $(PROTOCOL)) $(if $(PLANTED),--planted $(PLANTED))
chaos: $(READY) ## Break a cluster at random under load and account for everything; MINUTES=n SEED=s SECURE=1 LOAD=n KINDS=a,b APP=listener|exactly-once
	@PYTHONPATH=. $(BIN)/python -m $(if $(APP),$(LISTENER_CHAOS),tests.chaos) $(if $(SECONDS),--seconds $(SECONDS),--minutes $(or $(MINUTES),2)) $(if $(SEED),--seed $(SEED)) $(if $(CLOCK),--clock) $(if $(LOAD),--load $(LOAD)) $(if $(KINDS),--kinds '$(KINDS)') $(if $(SECURE),--secure)

.PHONY: damage
damage: $(READY) ## Damage the files of one node, cut its power or move its clock, and account for everything; as root
	@PYTHONPATH=. $(BIN)/python -m tests.chaos.damage

exactly-once: $(READY) $(if $(filter java,$(CLIENT)),$(KAFKA_JARS)/.ready) ## Consume-transform-produce under kills; SECONDS=n SEED=s SECURE=1 CLIENT=confluent|java
	@OTTLA_KAFKA_JARS=$(KAFKA_JARS) PYTHONPATH=. $(BIN)/python -m tests.chaos.exactly_once --client $(or $(CLIENT),confluent) --seconds $(or $(SECONDS),60) $(if $(SEED),--seed $(SEED)) $(if $(SECURE),--secure)

.PHONY: streams
streams: $(READY) $(KAFKA_JARS)/.ready ## Kafka Streams exactly once under kills; needs java and mvn; PROTOCOL=streams|classic ROUNDS=n SEED=s
	@OTTLA_KAFKA_JARS=$(KAFKA_JARS) PYTHONPATH=. $(BIN)/python -m tests.chaos.streams $(if $(PROTOCOL),--protocol $(PROTOCOL)) $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(SEED),--seed $(SEED))

.PHONY: upgrade upgrade-test
upgrade: $(READY) ## Upgrade a loaded cluster from each released version to this one, and back, under kills; RELEASE=commit SEED=s
	@PYTHONPATH=. $(BIN)/python -m tests.upgrade $(if $(RELEASE),--release $(RELEASE)) $(if $(SEED),--seed $(SEED))

upgrade-test: $(READY) ## The short form, without kills, as a test
	@PYTHONPATH=. $(BIN)/python -m tests.upgrade.releases
	$(BIN)/python -m pytest -m released tests/upgrade

.PHONY: reassign
reassign: $(READY) ## Move a loaded topic of 100 partitions to other brokers and back under kills; RATE=bytes/s WRITE=file
	@PYTHONPATH=. $(BIN)/python -m tests.chaos.moves $(if $(RATE),--rate $(RATE)) $(if $(RECORDS),--records $(RECORDS)) $(if $(WRITE),--write $(WRITE))

simulate-quorum: $(READY) ## Random faults against the controller quorum; SEEDS=n, PLANTED=1
	@PYTHONPATH=. $(BIN)/python -m $(if $(PLANTED),tests.simulation.quorum_planted,tests.simulation.quorum_campaign --seeds $(or $(SEEDS),100))

simulate: $(READY) ## A cluster on virtual time under faults, everything checked; SEEDS=n, or SEED=s
	@PYTHONPATH=. $(BIN)/python -m tests.simulation $(if $(SEED),--seed $(SEED),--seeds $(or $(SEEDS),200))

simulate-planted: $(READY) ## Take one rule out at a time: the simulation must find each; NAME=n
	@PYTHONPATH=. $(BIN)/python -m tests.simulation --planted '$(NAME)'

clean: ## Remove the virtual environment and caches (never data)
	rm -rf $(VENV) $(KAFKA_JARS) .conformance-clients $(SPRING)/target .mypy_cache .ruff_cache .pytest_cache .hypothesis
