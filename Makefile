# `make` prints this list. Every target runs from a fresh clone; go, make and git
# are all it needs. COVEY_* variables are described in docs/operations.md.

SHELL := /bin/bash
GO ?= go
TOOL := $(GO) tool -modfile=internal/tools/go.mod
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo devel)
LDFLAGS := -s -w -X github.com/covey-dev/covey/cmd/covey/cli.version=$(VERSION)
# The race detector needs a C compiler; without one the tests run without it.
RACE ?= $(if $(shell command -v $${CC:-gcc} 2>/dev/null || command -v clang 2>/dev/null),-race,)
TESTFLAGS ?=
# Their tests start processes and hold elections in real time. Two such packages beside
# each other are more than two cores can take, so they are tested one at a time.
REALTIME := ./cluster/... ./events/... ./executor/... ./node/... ./cmd/... ./test/... ./plugins/plugintest/... ./plugins/runtime/...
EXAMPLES := $(notdir $(wildcard plugins/examples/*))

.DEFAULT_GOAL := help
.PHONY: help build examples test check generate demo bench sim validate storm soak clean

help: ## print this list
	@grep -hE '^[a-z]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:[^#]*## /\t/' | expand -t 12

build: ## build bin/covey, one static binary
	CGO_ENABLED=0 $(GO) build -trimpath -ldflags '$(LDFLAGS)' -o bin/covey ./cmd/covey

examples: ## build the example functions into build/functions
	@mkdir -p build/functions
	CGO_ENABLED=0 $(GO) build -trimpath -ldflags '-s -w' -o build/functions/ ./plugins/examples/...

# Of the packages that are tested one at a time, go list -export compiles what it can
# with all cores before; go test -p 1 would compile on one.
test: ## run all tests
	@[ -n "$(RACE)" ] || echo "no C compiler found: testing without the race detector"
	@rest=$$($(GO) list ./... | grep -vxFf <($(GO) list $(REALTIME))); status=0; \
	$(GO) test $(RACE) -shuffle=on -timeout 20m $(TESTFLAGS) $$rest || status=1; \
	$(GO) list $(RACE) -test -export $(REALTIME) >/dev/null; \
	$(GO) test $(RACE) -shuffle=on -timeout 20m -p 1 $(TESTFLAGS) $(REALTIME) || status=1; \
	exit $$status

check: ## formatting, vet, staticcheck, house rules, generated code is current
	@out=$$($(TOOL) gofumpt -l $$(git ls-files '*.go' ':!*.pb.go')); [ -z "$$out" ] || { echo "run gofumpt on:"; echo "$$out"; exit 1; }
	$(GO) vet ./...
	$(TOOL) staticcheck ./...
	$(GO) test ./internal/repotest
	$(MAKE) generate
	git diff --exit-code

generate: ## regenerate protobuf code
	@mkdir -p build/tools
	@for t in protoc-gen-go protoc-gen-go-grpc; do $(TOOL) -n $$t >/dev/null; done
	@ln -sf "$$($(TOOL) -n protoc-gen-go)" build/tools/protoc-gen-go
	@ln -sf "$$($(TOOL) -n protoc-gen-go-grpc)" build/tools/protoc-gen-go-grpc
	PATH="$(CURDIR)/build/tools:$$PATH" $(TOOL) buf generate

demo: build examples ## three nodes on loopback, a photograph through each, the leader killed (KEEP=1 leaves them running)
	@KEEP=$(KEEP) scripts/demo

bench: build examples ## the benchmark table (QUICK=1 for four minutes, PARTS=calls,runtimes for some of it)
	$(GO) run ./cmd/covey-bench $(if $(QUICK),-quick) $(if $(PARTS),-parts $(PARTS))

sim: ## simulate placement at 1,000 nodes (QUICK=1: a small part, in two minutes; HUGE=1: 10,000 nodes too)
	$(GO) run ./cmd/covey-sim $(if $(QUICK),-quick,-write docs/scheduling.md) $(if $(HUGE),-huge)

validate: ## compare the simulator with five real nodes; takes six minutes
	COVEY_VALIDATE=$(CURDIR)/docs/scheduling.md $(GO) test -count=1 -v -run '^TestSimulatorAgreesWithRealNodes$$' ./test/e2e

# COVEY_STORM_TIME is how long each of the two clusters is in it; see docs/contributing.md.
storm: ## no event is lost while nodes are killed, stopped and cut off; as root, takes ten minutes
	COVEY_STORM_TIME=$${COVEY_STORM_TIME:-4m} $(GO) test -timeout 48h -count=1 -v ./test/chaos

soak: ## the reliability rows at their full counts, and a storm of eight hours (COVEY_STORM_TIME=1h: of two)
	COVEY_STORM_TIME= COVEY_SOAK=1 $(GO) test -timeout 24h -count=1 ./cluster/... ./executor/... ./node/... ./cmd/... ./test/...
	COVEY_STORM_TIME=$${COVEY_STORM_TIME:-4h} $(MAKE) storm

clean: ## remove what was built
	rm -rf bin build
