package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// oddNames returns the scenario with names that could break terminals, web pages and tables.
func oddNames() scenario {
	names := []string{
		"two\nlines", "\x1b[2J\x1b[31mred", `"quoted" 'twice'`, "nothing\x00behind",
		"<script>alert(1)</script>",
		"\x9b31m", "\xff\xfe", strings.Repeat("n", 32_767), strings.Repeat("n", 3000) + "1",
		strings.Repeat("n", 3000) + "2", "",
	}
	return scenario{
		name: "odd-names", clients: 2,
		about: "groups, transactions and clients have names with control characters or of 32,767 bytes",
		setup: func(_ context.Context, c *noisyClients) (clientFunc, error) {
			return func(ctx context.Context, i int) error {
				return c.sendLoop(ctx, func(n int) []byte {
					name := names[n/2%len(names)]
					if n%2 == 0 {
						return frameFrom(name, commitRequest(name, victimTopic, 1, "odd \x1b[1m"))
					}
					r := kmsg.NewPtrInitProducerIDRequest()
					r.TransactionalID, r.TransactionTimeoutMillis = &name, 60_000
					return frameFrom(name, r)
				})
			}, nil
		},
		after: func(_ context.Context, c *noisyClients) error {
			if _, err := c.launch.Scrape(); err != nil {
				return fmt.Errorf("metrics after odd names: %w", err)
			}
			return nil
		},
	}
}
