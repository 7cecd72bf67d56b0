package apitest

import (
	"context"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/ingest"
)

// Records is an httpapi.Records that calls a function.
type Records func(ingest.Request) (ingest.Result, error)

// Produce calls r.
func (r Records) Produce(_ context.Context, request ingest.Request) (ingest.Result, error) {
	return r(request)
}

// AcceptAll gives every record the offset 0.
func AcceptAll(r ingest.Request) (ingest.Result, error) {
	return ingest.Result{Receipts: make([]ingest.Receipt, len(r.Records))}, nil
}

// NoQuota is an httpapi.Quota that never throttles.
func NoQuota(string, string, int) time.Duration { return 0 }
