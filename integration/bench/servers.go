package main

import (
	"bytes"
	"debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/chronosdb/chronosdb/integration/support/apachekafka"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// The names of the servers, as the rows and the report use them.
const (
	chronosName    = "chronos"     // the binary under test
	otherName      = "other"       // the binary given by -against
	otherAgainName = "other again" // the same, to measure the noise
	singleName     = "one node"    // the binary under test as a single node, in cluster rows
	noACLsName     = "ACLs off"    // the binary under test with TLS and SCRAM only
	unorderedName  = "unordered"   // the binary under test, for a group without ordering by key
	brokersName    = "3 brokers"   // the binary under test as a cluster, in workflow rows
	pythonName     = "Python"      // the binary under test with the Python library
	periodicName   = "chronos periodic"
	kafkaName      = "Kafka default"
	kafkaSyncName  = "Kafka flush"
	bullMQName     = "BullMQ"
	asynqName      = "asynq"
	dbosName       = "DBOS"
	temporalName   = "Temporal"
	dropName       = "drop"
	dropSyncName   = "drop + fdatasync" // the lower bound of a synchronous produce
	timerName      = "bare timer"       // the lower bound of lateness
)

// serverKind identifies the program that a server runs.
type serverKind int

const (
	kindChronos serverKind = iota + 1
	kindKafka
	kindRedis
	kindPostgres
	kindTemporal
	kindDrop
	kindTimer
)

// server is a program in one configuration. A running server is a target.
type server struct {
	name  string
	kind  serverKind
	syncs bool // whether it syncs to disk before it acknowledges
}

// servers lists all servers in the order of the report's columns.
var servers = []server{
	{chronosName, kindChronos, true},
	{otherName, kindChronos, true},
	{otherAgainName, kindChronos, true},
	{singleName, kindChronos, true},
	{noACLsName, kindChronos, true},
	{unorderedName, kindChronos, true},
	{brokersName, kindChronos, true},
	{pythonName, kindChronos, true},
	{kafkaName, kindKafka, false},
	{kafkaSyncName, kindKafka, true},
	{bullMQName, kindRedis, true},
	{asynqName, kindRedis, true},
	{dbosName, kindPostgres, true},
	{temporalName, kindTemporal, true},
	{dropName, kindDrop, false},
	{periodicName, kindChronos, false},
	{dropSyncName, kindDrop, true},
	{timerName, kindTimer, true},
}

func (s server) label() string {
	if s.syncs {
		return s.name + " (synced)"
	}
	return s.name + " (not synced)"
}

// serversFor returns the servers that run a row under the given flags.
func (b *bench) serversFor(r row) []server {
	switch {
	case b.profile != "":
		r.with = nil
	case b.against != "":
		r.with = slices.DeleteFunc(slices.Clone(r.with), func(name string) bool {
			return name != bullMQName && name != asynqName
		})
		r.with = append(r.with, otherName, otherAgainName)
	}
	return slices.DeleteFunc(slices.Clone(servers), func(s server) bool {
		return s.name != chronosName && !slices.Contains(r.with, s.name) ||
			s.name != chronosName && b.with != nil && !b.with.MatchString(s.name) ||
			s.kind == kindPostgres && !b.withDBOS || s.kind == kindTemporal && !b.withTemporal ||
			s.kind == kindKafka && !b.withKafka ||
			s.kind == kindRedis && !b.withRedis || s.name == otherAgainName && !b.withNoise ||
			s.name == kafkaSyncName && !b.withSynced
	})
}

// start starts a server for a row on empty data directories, as one node or as a cluster.
func (b *bench) start(s server, r row) (*target, error) {
	if r.suite == suiteCluster && s.name != singleName || r.suite == suiteOperate || r.brokers > 0 ||
		s.name == brokersName {
		return b.startCluster(s, r)
	}
	peers, err := freeAddrs(1)
	if err != nil {
		return nil, err
	}
	t, err := b.prepare(s, r, 1, peers)
	if err != nil {
		return nil, err
	}
	if err := t.start(); err != nil {
		return nil, err
	}
	if t.security != nil && s.name != noACLsName {
		if err := t.createACLs(); err != nil {
			return nil, errors.Join(err, killAndRemove(t))
		}
	}
	return t, nil
}

// prepare creates the data directory and the command line of one node. Node IDs start at 1, and
// peers holds the Raft addresses of all nodes.
func (b *bench) prepare(s server, r row, node int, peers []string) (*target, error) {
	dir, dirErr := os.MkdirTemp(b.dir, "data-")
	addrs, err := freeAddrs(2)
	if err = errors.Join(dirErr, err); err != nil {
		return nil, err
	}
	t := &target{server: s, addr: addrs[0], web: addrs[1], dir: dir, onVolume: r.volumeBytes > 0}
	if r.suite == suiteSecure {
		t.security, err = newSecurity(b.dir)
		if err != nil {
			return nil, err
		}
	}
	l := &t.launch
	l.HTTPAddr = t.web
	switch s.kind {
	case kindChronos:
		l.Binary = b.bin
		if s.name == otherName || s.name == otherAgainName {
			l.Binary = b.against
		}
		l.Args = []string{"serve", "--data-dir", dir, "--kafka-addr", t.addr, "--http-addr", t.web}
		l.Args = append(l.Args, r.args...)
		if b.smallCache { // An older binary ignores the variable, but would refuse the flag.
			l.Env = []string{"CHRONOS_CACHE_MEMORY=16MiB"}
		}
		if r.suite == suiteTier {
			b.store.configure(l)
		}
		if !s.syncs {
			l.Args = append(l.Args, "--fsync-mode", "periodic")
		}
		if len(peers) > 1 {
			voters := apachekafka.Voters(peers)
			l.Args = append(l.Args, harness.BrokerArgs(node, peers[node-1], "--peers", voters)...)
		}
		if t.security != nil {
			l.Args = append(l.Args, t.security.serveArgs(s)...)
		}
	case kindKafka:
		err = b.prepareKafka(t, node, peers)
	case kindRedis:
		err = prepareRedis(t)
	case kindPostgres:
		err = preparePostgres(t)
	case kindTemporal:
		err = prepareTemporal(t)
	case kindDrop:
		l.Binary, err = os.Executable()
		l.Args = []string{dropArgument, t.addr, t.web}
	case kindTimer:
		l.Binary, err = os.Executable()
		l.Args = []string{timerArgument, t.addr, t.web, dir}
	}
	return t, err
}

// prepareBinaries builds the binary under test unless -bin names one. With -against, it copies
// both binaries into the working directory, so that they load from the same disk and a concurrent
// build cannot replace them.
func (b *bench) prepareBinaries() (err error) {
	if b.bin == "" {
		b.bin, err = harness.Binary()
	} else {
		b.bin, err = filepath.Abs(b.bin)
	}
	if err != nil || b.against == "" {
		return err
	}
	ours, err := b.copyBinary(&b.bin, chronosName)
	if err != nil {
		return err
	}
	theirs, err := b.copyBinary(&b.against, otherName)
	if err == nil && ours != theirs {
		fmt.Fprintln(b.out, "The binaries have different build settings, which can affect the results.")
	}
	return err
}

// copyBinary copies the binary at *path and points *path to the copy. It prints the binary's
// revision and build settings, and returns the settings.
func (b *bench) copyBinary(path *string, name string) (settings string, err error) {
	raw, err := os.ReadFile(*path)
	if err != nil {
		return "", err
	}
	info, err := buildinfo.Read(bytes.NewReader(raw))
	if err != nil {
		return "", fmt.Errorf("%s is not a Go binary: %w", *path, err)
	}
	settings, revision := info.GoVersion, "unknown revision"
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			revision = s.Value
		case "-race", "-gcflags", "-tags", "GOAMD64", "GOARM64", "GOEXPERIMENT", "CGO_ENABLED":
			settings += " " + s.Key + "=" + s.Value
		}
	}
	fmt.Fprintf(b.out, "%s: %s, %s\n", name, revision, settings)
	*path = filepath.Join(b.dir, name)
	return settings, os.WriteFile(*path, raw, 0o755)
}
