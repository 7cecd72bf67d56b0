package main

import (
	"slices"
	"strings"
)

// These expressions match the tests that have a step of their own.
const (
	measured = `^TestMeasured`
	manual   = `^Test(Manual|Reference$)`
	rules    = `^Test(Tidy|Architecture|VariablesOfTheProject)`
	// These tests are too slow for -short, but they are written for the race detector.
	stress     = `^Test(CommitPathStress|ReadsDuringCloseUnused|ConcurrentConsumersGetTheLog|RunningMembers|WatcherMissesNothing|OffsetsWhileRecordsAreDeleted|FetchStateIsConsistent|SharingUnderLoad)$`
	alertRules = `^TestAlertRules$`
	// The gate has these of the tests of upgrades.
	gateUpgrades = `^Test(Old|RollingUpgrade$)`
)

// The gate has no time for these tests. Each takes at least 5 s of CPU, with its servers.
var (
	longSimulations = named(`Points EveryPoint EveryFault Histories HistoriesOnABadDisk
		FewHistories FewSharedHistories FewSchedules FewClusters FewWholeClusters FewRacks
		FewMemberChanges FewDirectories FewReassignments FewBackups FewRegroups FewSmallDisks
		FewTieredClusters EveryCrashPoint TieredLeaderFreezesAtEachStep ALargeCluster
		RecoveryIsFinishedAfterACrash PowerFailsAtEachStepOfARegroup SimulatedQueues`)
	longWithServers = named(`ShareOperator KillUnderRetriesAndLetters JobControl
		RetentionWaitsForShareGroups RetentionWaitsForDeadJobs DeploymentInAnyOrder
		PermissionsAcrossBrokers ShareLagAndDropsWithoutWorkers CancelledAndUniqueJobs
		ReasonsSurviveRestarts SecurityCommands DeadLetterKeepsTheRecordToWhichItPoints
		QueueHealthInACluster ShareWorkersOutliveALeader Overview TeamsOverHTTP IDHistorySurvives
		OperatorAtAnyBroker AResetLeavesOutCancelledJobsAfterFailovers TwoOfThreeDisksAreLost
		EveryShareGroupKeepsItsFailedJobs ASteadyWorkerLosesNoLock RetriedCancellationAtANewLeader`)
)

const (
	product = "cmd/... replication/... groups/... kafkaproto/... timer/... log/..."
	// testTools has the packages below integration whose tests start no binary of the server.
	testTools = "integration/bench/... integration/chronostest integration/relays integration/wireformat integration/mutants integration/reseed integration/steps integration/support/..."
	seaweed   = "integration/support/seaweed"
)

// These inputs of several steps lie outside their packages.
const (
	unitFiles     = `kafkaproto/APIS\.md|docs/security/access\.md|packaging/(chronosdb\.service|helm/chronosdb/Chart\.yaml|clients/(python/pyproject\.toml|node/package\.json))`
	serverFiles   = `packaging/[^/]+\.(service|timer|json|yaml)$|cmd/chronos/testdata/.*\.zst$`
	goFiles       = `.*\.go$|.*/go\.(mod|sum)$`
	libraries     = `packaging/clients/(build|(python|node)/(src/|[^/]+$))|LICENSE`
	libraryRunner = `\.ci/appclients|packaging/clients/testdata/|docs/examples/(python|node)/`
	javaClients   = `integration/java/(pom\.xml|src/)`
	apacheKafka   = `integration/support/apachekafka/`
	distribution  = `packaging/([^/]+$|image/|helm/)|Dockerfile|\.dockerignore|LICENSE`
	alertFiles    = `packaging/prometheus-alerts\.yaml|integration/(testdata/alert_cases|monitoring_test)`
	browserTests  = `integration/console/|\.ci/console`
)

var seaweedFS = []string{".ci/seaweedfs"}

// table has the steps in the order in which they begin, so the long ones of each tier come first.
var table = []step{
	{
		name: "test", tier: gate, reads: unitFiles,
		commands: []command{{
			script: `make test ARGS="$*"`, packages: product + " integration",
			env: []string{"CHRONOS_TEST_SLOW=1"},
		}},
	},
	{
		name: "servers", tier: gate, server: true, programs: seaweedFS,
		reads: serverFiles,
		commands: []command{
			test("integration "+seaweed, skip(rules, manual, alertRules, longWithServers)),
		},
	},
	{
		name: "simulations", tier: gate,
		commands: []command{test("integration/simulation integration/crash", skip(longSimulations))},
	},
	{
		name: "few_faults", tier: gate, server: true,
		commands: []command{test("integration/faults")},
	},
	{
		name: "shareclients", tier: gate, server: true,
		reads:    libraries + "|" + javaClients + `|docs/examples/(python|node)/`,
		commands: []command{test("integration/shareclients")},
	},
	{
		name: "access", tier: gate, server: true,
		reads: `docs/security/identity-providers\.md|kafkaproto/APIS\.md|` + apacheKafka,
		commands: []command{
			test("integration/acls integration/parity integration/identity", skip(`^TestKeycloak$`)),
		},
	},
	{
		name: "simulated_queues", tier: gate,
		commands: []command{test("integration/ids", skip(`^Test(Real|Libraries$)`, longSimulations))},
	},
	{
		name: "upgrades", tier: gate, server: true,
		commands: []command{
			test("integration/upgrades", run(gateUpgrades)),
			test("integration/backups", run(`^TestOldBackups$`)),
		},
	},
	{
		name: "python", tier: gate, server: true, reads: `packaging/clients/python/|` + libraryRunner,
		commands: []command{{script: ".ci/appclients test python"}},
	},
	{
		name: "typescript", tier: gate, server: true, reads: `packaging/clients/node/|` + libraryRunner,
		commands: []command{{script: ".ci/appclients test node"}},
	},
	{
		name: "manual", tier: gate, server: true,
		reads: `docs/|README\.md|CONTRIBUTING\.md|integration/chronostest/example_test\.go`,
		commands: []command{
			test("integration cmd/chronos cmd/chronos/server/config", run(manual)),
		},
	},
	{
		name: "library_manual", tier: gate, server: true,
		reads:    `docs/(schedules|queues)/|README\.md|packaging/clients/python/|packaging/clients/node/test/[^/]+$|` + libraryRunner,
		commands: []command{{script: ".ci/appclients manual python"}},
	},
	{
		name: "tools", tier: gate, reads: goFiles,
		commands: []command{{
			packages: testTools, without: seaweed, flags: []string{"-short"},
			env: []string{"CHRONOS_TEST_SLOW=1"},
		}},
	},
	{
		// It claims the files that no test reads.
		name: "tidy", tier: gate, readsAll: true, reads: `.*\.md$|\.github/|\.gitignore|\.ci/fuzz`,
		commands: []command{
			test("integration cmd/chronos/server/config", run(rules)),
			test("integration/links"),
			test("integration/steps", run(`^TestTable`)),
		},
	},
	{
		name: "lint_scripts", tier: gate,
		reads:    `.*\.(py|[cm]?[jt]s|css|html|toml)$|.*/(package|tsconfig)[^/]*\.json$|.*/requirements[^/]*\.txt$|cmd/chronos/server/(httpapi/openapi\.yaml|console/static/)|integration/console/|\.ci/(lint|console|appclients)`,
		commands: []command{{script: ".ci/lint scripts"}},
	},
	{
		// It comes last, because it reuses what the tests have compiled.
		name: "lint", tier: gate, reads: goFiles + `|\.golangci\.yml|\.ci/(lint|tools)`,
		commands: []command{{script: ".ci/lint go"}},
	},

	{
		name: "units", tier: nightly, reads: unitFiles + "|" + goFiles + "|" + libraries + `|integration/bench/\w+/`,
		commands: []command{
			{packages: product + " " + testTools, without: seaweed},
			test("log/base/... log/batch", withoutAssertions), // Some tests are about that build.
		},
	},
	{
		name: "race", tier: nightly, reads: unitFiles,
		commands: []command{
			race("log/... timer/... replication/... groups/... kafkaproto/... cmd/chronos/server/... cmd/chronos/worker/... integration/chronostest integration/relays",
				[]string{"-short"}),
			race("log replication", run(stress)),
			race("cmd/chronos", run(`^TestFailedImportNamesTheStoredLines$`)),
		},
	},
	{
		name: "long_simulations", tier: nightly, startedBy: `integration/(simulation|crash)/`,
		commands: []command{
			test("integration/simulation", run(longSimulations), []string{"-wholecluster.few=200"}),
			test("integration/crash integration/ids", run(longSimulations)),
		},
	},
	{
		name: "long_servers", tier: nightly, server: true, reads: serverFiles,
		startedBy: `integration/share_\w+_test\.go$`,
		commands:  []command{test("integration", run(longWithServers))},
	},
	{
		name: "clients", tier: nightly, server: true, isAlone: true,
		reads:     libraries + "|" + javaClients + `|integration/clients/|docs/examples/(python|node)/`,
		startedBy: `integration/(faults|shareclients|clients|java)/`,
		commands: []command{
			test("integration/faults", run(`^TestClients$`), []string{"-v", "-faults.clients"}),
			test("integration/shareclients", []string{"-v", "-shareclients.all"}),
		},
	},
	{
		name: "all_upgrades", tier: nightly, server: true,
		startedBy: `integration/(upgrades|wireformat)/|.*/FORMAT\.md$|replication/(metadata/level|cluster/raise)`,
		commands: []command{
			test("integration/upgrades", skip(gateUpgrades, `^TestReleasedReminders`)),
		},
	},
	{
		name: "libraries", tier: nightly, server: true,
		reads:     `integration/clients/|docs/security/clients\.md|docs/examples/node/`,
		startedBy: `integration/clients/|(kafkaproto|groups)/.*\.go$`,
		commands: []command{{
			module: "integration/clients", packages: "integration/clients/...",
			env: []string{"CGO_ENABLED=1"}, // for librdkafka
		}},
	},
	suite("appclients", step{
		tier: nightly, reads: libraries + `|docs/(examples/node/|queues/workflows\.md)`,
		startedBy: `packaging/clients/\w+/src/|groups/queues/pull/|cmd/chronos/(worker/|server/httpapi/pull)`,
	}),
	{
		name: "ids", tier: nightly, server: true, reads: libraries,
		startedBy: `integration/(ids|support/idoracle)/`,
		commands:  []command{test("integration/ids", run(`^Test(Real|Libraries$)`))},
	},
	suite("runs", step{
		tier: nightly, reads: libraries,
		startedBy: `integration/support/run(oracle|load)/|timer/(run/|.*facts)|replication/partition/runs|groups/queues/runs|cmd/chronos/server/httpapi/runs`,
	}),
	suite("reassignment", step{
		tier:      nightly,
		startedBy: `integration/support/(operator|workload)/|replication/(reassign|placement|throttle)/|cmd/chronos/server/operations/`,
	}),
	suite("recovery", step{
		tier: nightly, startedBy: `replication/inspect/|cmd/chronos/command/(logtool|cluster)/`,
	}),
	suite("backups", step{
		tier: nightly, programs: seaweedFS, reads: `docs/operate/restore\.md`,
		startedBy: `replication/(backup|objectstore)/|cmd/chronos/command/backup/`,
	}, skip(`^TestOldBackups$`)),
	suite("tiers", step{tier: nightly, programs: seaweedFS, reads: javaClients + "|" + apacheKafka}),
	suite("fulldisk", step{
		tier:      nightly,
		startedBy: `log/(space/|journal/|.*shortage)|timer/index/fs|replication/.*(disk|space|cleaner)`,
	}),
	suite("outbox", step{
		tier: nightly, programs: []string{".ci/postgres"}, reads: libraries + `|docs/operate/outbox\.md`,
		startedBy: `integration/support/postgres/|\.ci/postgres|cmd/chronos/(outbox|server/ingest/)|packaging/clients/.*(outbox|/_?rows?\.)`,
	}),
	{
		name: "languages", tier: nightly, server: true,
		reads:     libraries + "|" + javaClients + `|docs/(examples/|(start|security)/clients\.md|queues/kafka-workers\.md|kafka/migrate\.md)`,
		startedBy: `integration/(java|examples)/|docs/examples/`,
		commands:  []command{test("integration/java integration/examples")},
	},
	{
		name: "browser", tier: nightly, server: true, reads: browserTests,
		startedBy: browserTests + `|cmd/chronos/server/console/`,
		commands:  []command{test("integration/console")},
	},
	{
		name: "alerts", tier: nightly, reads: alertFiles, startedBy: alertFiles,
		commands: []command{test("integration", run(alertRules))},
	},
	{
		name: "seeds", tier: nightly, programs: seaweedFS, reads: goFiles + `|.*/testdata/`,
		commands: []command{{
			script: `go run ./integration/reseed -for 5m "$@"`, packages: product + " integration/...",
		}},
	},
	{
		name: "limits", tier: nightly, server: true, isAlone: true,
		commands: []command{
			test("integration integration/chronostest cmd/chronos kafkaproto",
				run(measured), []string{"-skip=", "-p=1"}, withoutAssertions),
		},
	},
	suite("noisyclients", step{
		tier: nightly, isAlone: true,
		startedBy: `kafkaproto/quota/|cmd/chronos/server/httpserver/`,
	}),
	{
		name: "faults", tier: nightly, server: true, isAlone: true, reads: javaClients,
		commands: []command{test("integration/faults",
			run(`^Test(Rows|Applications|DoctorNamesADegradedBroker)$`), []string{"-v", "-faults.all"})},
	},

	{
		name: "relay", tier: release, server: true, startedBy: `integration/besidekafka/`,
		reads:    `docs/kafka/beside\.md|packaging/[^/]*relay`,
		commands: []command{test("integration/besidekafka", []string{"-timeout=90m"})},
	},
	{
		name: "mutants", tier: release, reads: goFiles + `|.*/testdata/`, startedBy: `integration/mutants/`,
		commands: []command{{
			script: `go run ./integration/mutants "$@"`, packages: product + " integration/...",
		}},
	},
	{
		name: "packages", tier: release, server: true,
		reads:     distribution + `|packaging/clients/|\.ci/kubernetes|docs/|.*\.md$`,
		startedBy: `integration/packages/|packaging/([^/]+$|image/)|Dockerfile|cmd/chronos/version\.go`,
		commands:  []command{{script: "make dist ARGS=linux/amd64"}, test("integration/packages")},
	},
	suite("kubernetes", step{
		tier: release, programs: []string{".ci/kubernetes"},
		reads:     distribution + `|docs/operate/kubernetes`,
		startedBy: `packaging/(helm/|compose|relay-kubernetes)|Dockerfile|\.ci/kubernetes`,
	}),
	suite("pipelines", step{tier: release, reads: `docs/kafka/integrations\.md`}),
	suite("generated", step{tier: release, reads: `docs/reference/http\.md`}),
	suite("proxies", step{tier: release, reads: `docs/queues/http-workers\.md`}),
	{
		name: "hosts", tier: release, server: true, reads: `packaging/clients/|` + libraryRunner,
		startedBy: `packaging/clients/.*/hosts/`,
		commands:  []command{{script: ".ci/appclients hosts"}},
	},
	{
		name: "keycloak", tier: release, server: true, reads: `docs/security/identity-providers\.md`,
		startedBy: `integration/identity/(keycloak|pom)`,
		commands:  []command{test("integration/identity", run(`^TestKeycloak$`))},
	},
	{
		name: "old_reminders", tier: release, server: true, startedBy: `integration/upgrades/sorted`,
		commands: []command{test("integration/upgrades", run(`^TestReleasedReminders`))},
	},
	{
		name: "missing_files", tier: release, startedBy: `cmd/chronos/server/sweep`,
		commands: []command{test("cmd/chronos/server", run(`^TestSweep$`), []string{"-sweep.all"})},
	},
	{
		// No test compiles for macOS.
		name: "macos", tier: release, reads: distribution + `|.*\.md$|docs/|` + goFiles, server: true,
		startedBy: `.*_(other|unix|darwin)\.go$|packaging/build`,
		commands:  []command{{script: "make dist DIST=dist/macos ARGS=darwin/arm64"}},
	},
}

var withoutAssertions = []string{"-tags="}

// named returns an expression that matches tests by their names without "Test".
func named(tests string) string {
	return "^Test(" + strings.Join(strings.Fields(tests), "|") + ")$"
}

func run(tests string) []string { return []string{"-run=" + tests} }

func skip(tests ...string) []string {
	return []string{"-skip=" + strings.Join(append(tests, measured), "|")}
}

func test(packages string, flags ...[]string) command {
	return command{packages: packages, flags: slices.Concat(flags...)}
}

// race needs cgo. Its tag selects the compression library that releases have.
func race(packages string, flags []string) command {
	c := test(packages, []string{"-race", "-tags=pebblegozstd"}, flags)
	c.env = []string{"CGO_ENABLED=1", "CHRONOS_TEST_SLOW=1"}
	return c
}

// suite completes the step of one package below integration, whose tests start real servers.
func suite(name string, s step, flags ...[]string) step {
	dir := "integration/" + name
	s.name, s.server, s.commands = name, true, []command{test(dir, flags...)}
	s.startedBy = pattern(strings.TrimSuffix(dir+"/|"+string(s.startedBy), "|"))
	return s
}
