# The few commands, the same for people and CI. `make` alone lists them.
SHELL := /bin/bash
PYTHON ?= /usr/bin/python3
VENV := .venv
BIN := $(VENV)/bin
SEEDS ?= 40
INPUTS ?= 100000
SECONDS_EACH ?= 60
export PYTHONDONTWRITEBYTECODE = 1

.PHONY: help run down dev requirements tools test-fast test test-extended check unit process e2e \
	sim planted fuzz fuzz-guided bench

help: ## list the commands
	@grep -E '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 16

run: requirements dev ## a local Kubernetes with the operator, a three-member FaunaCluster and sample data
	@PYTHONPATH=tests $(BIN)/python -m kind_test_helpers.run up

down: ## take it down; the machine is as it was
	@PYTHONPATH=tests $(PYTHON) -m kind_test_helpers.run down

dev: $(VENV)/.installed ## the virtual environment with everything for development

$(VENV)/.installed: pyproject.toml constraints.txt
	@$(PYTHON) -m ensurepip --version >/dev/null 2>&1 || (apt-get update -qq && apt-get install -y -qq --no-install-recommends python3-venv python3-pip)
	@test -x $(BIN)/python || $(PYTHON) -m venv $(VENV)
	@echo "dev: installing the packages of constraints.txt"
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check -c constraints.txt hatchling editables
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check --no-build-isolation -c constraints.txt -e '.[operator,test]'
	@touch $@

requirements:
	@PYTHONPATH=tests $(PYTHON) -m kind_test_helpers.run check

tools: requirements ## fill the tool cache (Kubernetes, Helm, Go, Node.js, base images)
	@PYTHONPATH=tests $(PYTHON) -m kind_test_helpers.tools

test-fast: ## lint, types and unit tests; needs neither root nor Kubernetes
	@$(PYTHON) tests/stages.py test-fast

test: ## what CI runs: test-fast, simulator, mutation, process and end-to-end tests
	@$(PYTHON) tests/stages.py test

test-extended: ## exhaustive variants; PARTS="process e2e-operator e2e-data e2e-platform" selects
	@$(PYTHON) tests/stages.py $(if $(PARTS),dev tools $(addprefix extended-,$(PARTS)),test-extended)

check: dev ## one stage: formatting, lint, types, import contracts, test selection
	@$(PYTHON) tests/stages.py check

unit: dev ## one stage: unit tests
	@$(PYTHON) tests/stages.py unit

process: dev ## one stage: members as real processes
	@$(PYTHON) tests/stages.py process

e2e: tools dev ## one stage: end-to-end tests on a real Kubernetes cluster
	@$(PYTHON) tests/stages.py e2e

sim: dev ## the simulator: SEEDS=n or EVENTS=n, JOBS=j; SEED=x TRACE=1 tells one (2: every event)
	@PYTHONPATH=database $(BIN)/python -m faunadb_sim $(if $(SEED),--seed $(SEED),$(if $(EVENTS),--events $(EVENTS),--seeds $(SEEDS))) \
		$(if $(JOBS),--jobs $(JOBS)) $(if $(TRACE),--trace $(TRACE))

planted: dev ## plant each bug of tests/planted in a copy; its test must notice
	@$(PYTHON) tests/stages.py planted

fuzz: dev ## each decoder of foreign bytes with INPUTS=100000 inputs
	@FAUNA_FUZZ=$(INPUTS) $(BIN)/python -m pytest -q -s -p no:cacheprovider tests/faunadb/test_decoders.py \
		tests/faunadb/api/test_front.py::test_random_bytes_never_hurt

fuzz-guided: dev ## each decoder for SECONDS_EACH=60, guided by coverage; ONLY=words, KEEP=1 keeps inputs
	@$(BIN)/python -c 'import atheris' 2>/dev/null || $(BIN)/python -m pip install --quiet --disable-pip-version-check --no-build-isolation -c constraints.txt -e '.[fuzz]'
	@PYTHONPATH=tests $(BIN)/python -m decoders --seconds $(SECONDS_EACH) $(if $(KEEP),--keep) $(ONLY)

bench: dev tools ## writes and reads a second beside etcd, in the same run, into bench/results
	@$(BIN)/python -m bench.versus_etcd
