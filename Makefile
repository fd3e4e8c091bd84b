# Commands for developers and CI. `make` without arguments lists them.
SHELL := /bin/bash
# Prints the first of the given interpreters that is Python 3.15.
suitable = $(shell for each in $(1); do "$$each" -c 'import sys; sys.exit(sys.version_info[:2] != (3, 15))' 2>/dev/null && echo "$$each" && break; done)
# The folder into which `make python` installs a Python.
OWN_PYTHON := $(or $(FAUNA_TOOLS),$(HOME)/.cache/fauna-tools)/own-python
PYTHONS := $(or $(PYTHON),python3 python3.15 python $(wildcard $(OWN_PYTHON)/cpython-*/bin/python3))
override PYTHON := $(call suitable,$(PYTHONS))
ifeq ($(PYTHON),)
ifneq ($(MAKECMDGOALS),python)
$(error Python 3.15 is required (tried $(PYTHONS)). Run `make python` to install one for this project, or pass PYTHON=/path/to/python3)
endif
endif
VENV := .venv
BIN := $(VENV)/bin
USABLE_VENV := $(and $(wildcard $(BIN)/pip),$(call suitable,$(BIN)/python))
UV_INSTALL := $(BIN)/python -m devcluster.run_uv install --quiet
CONSOLE := database/faunadb/api/console_files/index.html
SEEDS ?= 40
INPUTS ?= 100000
SECONDS_EACH ?= 60
NAME ?= compare
export PYTHONDONTWRITEBYTECODE = 1
export PYTHONPATH = $(CURDIR)/database:$(CURDIR)/clients/python:$(CURDIR)/operator:$(CURDIR)/tools:$(CURDIR)/tests

.PHONY: help images venv requirements \
	demo run down test-fast test python \
	dev check test-full stages docs references costs lock tools \
	sim mutation coverage fuzz fuzz-guided soak endurance bench \
	corpus qualify release typescript-client

help:
	@sed -nE 's/^##@ //p; s/^([a-z0-9-]+):.*## /  \1\t/p' $(MAKEFILE_LIST) | expand -t 22

##@ Start here

demo: dev ## start three members with a sample bookshop; needs neither Docker nor root
	@$(BIN)/faunadb dev --demo --members 3

run: requirements venv ## start a local Kubernetes cluster with the operator, a FaunaCluster and sample data
	@$(MAKE) --no-print-directory --jobs=2 dev images
	@$(BIN)/python -m devcluster up

down: ## remove the local Kubernetes cluster
	@$(PYTHON) -m devcluster down

test-fast: ## lint, types and the quick unit tests; needs only Python and Git
	@$(PYTHON) tools/run_tests.py test-fast

test: ## what CI runs: test-fast, real members, and the main scenarios on Kubernetes
	@$(PYTHON) tools/run_tests.py test

python: ## install Python 3.15 into the tool cache, if yours is too new or too old
	@python3 -m venv --clear $(OWN_PYTHON)/installer
	@$(OWN_PYTHON)/installer/bin/pip install --quiet --disable-pip-version-check --require-hashes --only-binary :all: -r requirements/uv.txt
	@UV_SYSTEM_CERTS=1 $(OWN_PYTHON)/installer/bin/uv python install --no-bin --install-dir $(OWN_PYTHON) 3.15

##@ Develop

dev: $(VENV)/.installed $(CONSOLE) ## create the virtual environment and build the web console

check: dev ## formatting, lint, types and import contracts
	@$(PYTHON) tools/run_tests.py check

test-full: ## every test that is not extended; AREAS="operator query" selects
	@$(PYTHON) tools/run_tests.py test-full $(AREAS)

stages: dev ## run single stages of the tests, such as NAMES="unit process"
	@$(PYTHON) tools/run_tests.py $(NAMES)

docs: dev ## build the manual into site/ and check its links
	@$(PYTHON) tools/run_tests.py docs

references: dev ## regenerate the CRDs, the reference pages and the copies of the version
	@$(BIN)/python tools/copy_version.py
	@$(BIN)/python tools/generate_crds.py
	@$(BIN)/python tools/generate_references.py

costs: dev ## record the costs of the operations that have changed, with REASON='why'
	@REWRITE=1 $(BIN)/python -m pytest -q -p no:cacheprovider tests/integration/cost -k recorded

lock: $(BIN)/uv ## regenerate requirements/*.txt after a change to pyproject.toml or constraints.txt
	@$(BIN)/python tools/lock_requirements.py

tools: requirements venv ## fill the tool cache (Kubernetes, Helm, Go, Node.js, base images)
	@$(PYTHON) -m devcluster.tools

##@ Investigate

sim: dev ## run the simulator with SEEDS=n or EVENTS=n; SEED=x TRACE=1 prints one run
	@$(BIN)/python -m faunadb_sim $(if $(SEED),--seed $(SEED),$(if $(EVENTS),--events $(EVENTS),--seeds $(SEEDS))) \
		$(if $(JOBS),--jobs $(JOBS)) $(if $(TRACE),--trace $(TRACE))

mutation: dev ## apply each mutation in tests/mutation to a copy; its test must fail
	@$(PYTHON) tools/run_tests.py mutation

coverage: dev ## measure the branch coverage of the unit tests
	@$(PYTHON) tools/run_tests.py coverage

fuzz: dev ## feed INPUTS=100000 random inputs to each decoder
	@FAUNA_FUZZ=$(INPUTS) $(BIN)/python -m pytest -q -s -p no:cacheprovider tests/unit/faunadb/test_decoders.py \
		tests/unit/faunadb/api/transport/test_server.py::test_random_bytes_do_not_affect_the_server \
		tests/unit/faunadb/api/transport/test_known_heads.py tests/unit/faunadb/api/transport/test_http2.py

fuzz-guided: dev ## coverage-guided fuzzing, SECONDS_EACH=60; ONLY=name selects, KEEP=1 saves inputs
	@$(BIN)/python -c 'import atheris' 2>/dev/null || $(UV_INSTALL) -c constraints.txt --group fuzz
	@$(BIN)/python -m fuzz.decoders --seconds $(SECONDS_EACH) $(if $(KEEP),--keep) $(ONLY)

soak: tools dev ## run random faults and operations on Kubernetes for MINUTES=120; SEED=n repeats a run
	@$(BIN)/python -m soak $(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED)) $(if $(STEPS),--steps $(STEPS))

endurance: tools dev ## run the workloads on Kubernetes for MINUTES=45, at half of their capacity or RATE=n
	@$(BIN)/python -m soak.endurance $(if $(MINUTES),--minutes $(MINUTES)) $(if $(RATE),--rate $(RATE))

bench: dev tools ## run the benchmark NAME=compare of bench/, with the options in ARGS
	@$(BIN)/python -m bench.$(NAME) $(ARGS)

##@ Release

corpus: dev ## write this version's compatibility corpus; PARTS="encodings kubernetes" selects
	@$(BIN)/python -m corpus $(PARTS)

qualify: ## the test of a release, which resumes; STEPS=members selects, AGAIN=1 repeats
	@$(PYTHON) tools/run_tests.py qualify $(STEPS)

release: ## build every file of a release into dist/release; REGISTRY and ARCHITECTURES are optional
	@$(PYTHON) -m devcluster.release --registry='$(REGISTRY)' --architectures='$(ARCHITECTURES)'

typescript-client: ## package only the TypeScript client into dist/; needs npm
	@mkdir -p dist && npm pack --loglevel=error --pack-destination dist ./clients/typescript

# The prerequisites of the commands above

images: venv
	@$(BIN)/python -m devcluster build

# Folders are prerequisites too, so that removing a file causes a rebuild.
$(CONSOLE): $(shell find console/src clients/typescript/src) console/bundle.js console/package-lock.json | $(VENV)/.installed
	@$(BIN)/python console/hatch_build.py build

venv:
ifeq ($(USABLE_VENV),)
	@echo "dev: creating $(VENV) with $(PYTHON)"
	@$(PYTHON) -m venv --clear $(VENV)
endif

$(BIN)/uv: requirements/uv.txt $(if $(USABLE_VENV),,venv)
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check --require-hashes --only-binary :all: -r $<
	@touch -c $@

$(VENV)/.installed: pyproject.toml requirements/dev.txt $(BIN)/uv
	@echo "dev: installing the packages of requirements/dev.txt"
	@$(UV_INSTALL) --compile-bytecode --require-hashes -r requirements/dev.txt
	@$(UV_INSTALL) --no-build-isolation --no-deps -e .
	@touch $@

requirements:
	@$(PYTHON) -m devcluster check
