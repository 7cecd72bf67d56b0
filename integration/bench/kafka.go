package main

import (
	"path/filepath"

	"github.com/chronosdb/chronosdb/integration/support/apachekafka"
)

// kafkaConfig removes the files of deleted topics sooner than Kafka's default, or they would fill
// the disk and be deleted during another server's run.
const kafkaConfig = `log.segment.delete.delay.ms=100
log.initial.task.delay.ms=100
`

// kafkaSync makes Kafka sync before it acknowledges.
const kafkaSync = "log.flush.interval.messages=1\n"

// kafkaCipher selects the cipher that chronos negotiates on a CPU with AES instructions. Java would
// prefer AES-256, which is slower.
const kafkaCipher = "ssl.cipher.suites=TLS_AES_128_GCM_SHA256\n"

// prepareKafka configures and formats one Kafka node, and sets t.launch. Node IDs start at 1. The
// first call fetches Kafka's jars.
func (b *bench) prepareKafka(t *target, node int, controllers []string) (err error) {
	if b.kafka == "" {
		b.kafka, err = apachekafka.Fetch(filepath.Join(b.home, "kafka"))
		if err != nil {
			return err
		}
	}
	n := apachekafka.Node{
		ClassPath: b.kafka, Dir: t.dir, ID: node, Addr: t.addr, Controllers: controllers,
		Config: kafkaConfig,
	}
	if t.syncs {
		n.Config += kafkaSync
	}
	if t.security != nil {
		n.AdminPassword, n.KeyStore = password, t.security.path(keyStoreFile)
		n.Config += kafkaCipher
	}
	t.launch, err = n.Prepare()
	return err
}
