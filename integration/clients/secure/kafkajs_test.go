package secure

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// kafkajsProgram takes the topic, the token and the manual's settings.
const kafkajsProgram = `
import { readFileSync } from 'node:fs'
import { Kafka } from 'kafkajs'
const topic = %q, fetchToken = async () => %q
%s
const retry = { retries: 10 }
const producer = kafka.producer({ retry }), consumer = kafka.consumer({ groupId: topic, retry })
await producer.connect()
await producer.send({ topic, messages: [0, 1, 2].map(partition => ({ partition, value: String(partition) })) })
await consumer.connect()
await consumer.subscribe({ topic, fromBeginning: true })
let left = 3
await consumer.run({
  eachMessage: async ({ message }) => {
    console.log(String(message.value))
    if (--left === 0) process.exit(0)
  },
})
`

var kafkajsDir string

// installKafkajs installs the version that the quick start uses.
var installKafkajs = sync.OnceValue(func() (err error) {
	if kafkajsDir, err = os.MkdirTemp("", "chronos-kafkajs-"); err != nil {
		return err
	}
	for _, name := range []string{"package.json", "package-lock.json"} {
		text, err := os.ReadFile(filepath.Join("../../../docs/examples/node", name))
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(kafkajsDir, name), text, 0o600); err != nil {
			return err
		}
	}
	cmd := exec.Command("npm", "ci", "--omit=dev", "--no-audit", "--no-fund", "--prefer-offline")
	cmd.Dir = kafkajsDir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("npm ci: %w\n%s", err, out)
	}
	return nil
})

func removeKafkajs() error { return os.RemoveAll(kafkajsDir) }

func kafkajsRoundTrip(l *login) []string {
	if _, err := exec.LookPath("npm"); err != nil {
		harness.Missing(l, "npm is not installed (Debian: apt-get install npm): %v", err)
	}
	must(l, installKafkajs())
	ctx, cancel := context.WithTimeout(l.Context(), testenv.Patience) // The installation may have used up l.ctx.
	defer cancel()
	cmd := exec.CommandContext(ctx, "node", "--input-type=module")
	cmd.Stdin = strings.NewReader(fmt.Sprintf(kafkajsProgram, l.topic, l.token, l.settings("// kafkajs")))
	cmd.Dir, cmd.Env, cmd.Stderr = kafkajsDir, append(os.Environ(), "KAFKAJS_LOG_LEVEL=error"), l.Output()
	out, err := cmd.Output()
	must(l, err)
	return strings.Fields(string(out))
}
