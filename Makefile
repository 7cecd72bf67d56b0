# Each target is one line of work; `make` alone lists them. ARGS adds arguments, as in
# `make run ARGS='--data-dir /tmp/c'`.
.DEFAULT_GOAL := help
.PHONY: help run build dist release test race lint fuzz bench start chain mutants soak guard compact explore
.PHONY: bench-cluster race-peers bench-jobs profile cluster test-all clients faults relay
.PHONY: docs demo screenshots bench-operate bench-backup

# With these settings, all builds and all clones share one build cache.
go := . .ci/goenv; go

help: ; @sed -n 's/^\([a-z-]*\): *[a-z]* ## /  make \1	/p' Makefile

# The binary keeps its symbol table, for make profile.
build: ## build the server as bin/chronos
	$(go) build -ldflags=-w -o bin/chronos ./cmd/chronos

dist: ## build archives, packages and checksums into dist/
	packaging/build $(ARGS)

release: ## also build the Helm chart, the image and the client libraries; needs Debian or Ubuntu, Helm, pip and npm
	packaging/release $(ARGS)

run: build ## build and start the server on 127.0.0.1:9092
	exec ./bin/chronos serve $(ARGS)

cluster: build ## build and start three brokers on this machine, the first on 127.0.0.1:9092
	@exec packaging/cluster $(ARGS)

demo: build ## start three brokers with the data of an online shop, and print the console's URL
	@.ci/console install
	@exec node integration/console/demo/main.js run $(ARGS)

screenshots: build ## save the console's pages with that data in bin/screenshots; needs Chromium
	@.ci/console install
	@exec node integration/console/demo/main.js shoot $(ARGS)

# One package more than there are CPUs runs at once, because some tests wait for timers and disks.
test: ## run the quick tests; needs only Go
	@echo 'With an empty build cache, the tests take several minutes.'
	@$(go) test -tags assertions -short -p $$(($$(getconf _NPROCESSORS_ONLN) + 1)) -timeout 30m $(ARGS) \
		./cmd/... ./replication/... ./groups/... ./kafkaproto/... ./timer/... ./log/... ./integration

test-all: ## run the gate and the nightly tier with the programs that this machine has
	@.ci/test gate nightly

race: ## run the server's quick tests under the race detector
	@.ci/test race $(ARGS)

docs: ## generate the manual's reference from the code
	$(go) test -tags assertions ./cmd/chronos -run '^TestReference$$' -reference.update

lint: ## check formatting and run the linters
	.ci/lint go
	$(if $(PACKAGES),,.ci/lint scripts)

fuzz: ## run each fuzz target for FUZZTIME (default 10s)
	.ci/fuzz

bench: ## run the benchmark; ARGS=-list names its rows, ARGS='-only REGEXP' selects some
	$(go) run ./integration/bench $(ARGS)

bench-cluster: ## benchmark three brokers against three Kafka brokers; needs Java and Maven
	$(go) run ./integration/bench -only ^cluster/ -kafka $(ARGS)

bench-operate: ## benchmark moves, drain and balance, one move against Kafka; needs Java and Maven
	$(go) run ./integration/bench -only ^operate/ -kafka -runs 3 -seconds 3 $(ARGS)

bench-backup: ## benchmark backup and restore against cp; needs 45 GB of disk
	$(go) run ./integration/bench -only ^backup/ -runs 3 -seconds 3 $(ARGS)

race-peers: ## benchmark one node against Apache Kafka; needs Java and Maven
	$(go) run ./integration/bench -only '^(sustained|peers)/' -kafka $(ARGS)

bench-jobs: ## benchmark share groups against BullMQ and asynq; needs redis-server and npm
	$(go) run ./integration/bench -only ^jobs/ -redis $(ARGS)

profile: build ## profile the server in one benchmark row, as ROW='sync produce'; needs perf
	$(go) run ./integration/bench -bin bin/chronos -profile bin/perf.data -only '$(ROW)' $(ARGS)

start: ## time starts over 20 GB of log in 200 partitions; needs 25 GB of disk
	$(go) test ./integration -count=1 -timeout 30m -v -run TestMeasuredStartServes -start.mib 20480 $(ARGS)

chain: ## copy 100,000 records through three topics while the server is killed ten times
	$(go) test ./integration -count=1 -timeout 30m -v -run TestChain \
		-chain.records 100000 -chain.kills 10 -chain.most 500 $(ARGS)

compact: ## compact 2 GB of log with a bound on the heap; needs 5 GB of disk
	$(go) test ./log -count=1 -timeout 30m -v -run TestCompactionOfALargeLog -compact.large 2048 $(ARGS)

clients: ## run six client libraries against three brokers, which are killed in turn
	@.ci/test clients $(ARGS)

faults: ## kill, freeze, corrupt and partition three brokers in network namespaces; needs root
	@.ci/test faults $(ARGS)

relay: ## run chronos relay beside Apache Kafka, with kills and restores; needs Java and Maven
	@.ci/test relay $(ARGS)

mutants: ## inject known bugs; a specific test must fail for each
	@.ci/test mutants $(ARGS)

soak: ## run the server under mixed load for ten minutes, checking for leaks and losses
	$(go) run ./integration/soak $(ARGS)

guard: ## run misbehaving clients beside an ordinary one, which must not be affected
	$(go) run ./integration/noisyclients $(ARGS)

explore: ## run every test that takes a seed with fresh ones, for FOR (default 10m), as FOR=1h
	@.ci/test seeds -for $(or $(FOR),10m) $(ARGS)
