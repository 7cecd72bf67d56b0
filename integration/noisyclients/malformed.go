package main

import (
	"context"
	"reflect"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// malformedTimeout limits the wait for a response. A modified request may happen to be valid and
	// block, as a JoinGroup does.
	malformedTimeout = 200 * time.Millisecond
	malformedClients = 4
	apiKeysMax       = 70
)

// badLengths are encoded counts and lengths that do not match the data.
var badLengths = [][]byte{
	{0x7f, 0xff, 0xff, 0xff},
	{0xff, 0xff, 0xff, 0xff, 0x0f},
	{0x80, 0x00, 0x00, 0x00},
	{0x00, 0xff, 0xff, 0xff},
	{0xff},
}

// falseCounts returns the scenario whose requests contain wrong counts and lengths.
func falseCounts() scenario {
	return scenario{
		name: "false-counts", clients: malformedClients,
		about: "four clients send requests of all APIs with a wrong count or length at each position",
		setup: func(_ context.Context, c *noisyClients) (clientFunc, error) {
			requests := validRequests()
			return func(ctx context.Context, i int) error {
				for n := i * len(requests) / malformedClients; ctx.Err() == nil; n++ {
					request := requests[n%len(requests)]
					for at := lengthBytes; at < len(request) && ctx.Err() == nil; at++ {
						for _, patch := range badLengths {
							c.sendPatched(ctx, request, at, patch)
						}
					}
				}
				return nil
			}, nil
		},
	}
}

// sendPatched overwrites a copy of request with patch at position at, and sends it on a new
// connection.
func (c *noisyClients) sendPatched(ctx context.Context, request []byte, at int, patch []byte) {
	s := c.connect(ctx)
	if s == nil {
		return
	}
	defer func() { _ = s.Close() }() // the connection is no longer needed
	c.count("requests")
	patched := append([]byte(nil), request...)
	copy(patched[at:], patch)
	_ = s.SetDeadline(time.Now().Add(malformedTimeout)) // roundTrip reports a closed connection
	if s.roundTrip(patched) == nil {
		c.count("responses")
	} else {
		c.count("connections closed")
	}
}

// validRequests returns a fully populated request of each API, in its oldest and newest version.
func validRequests() (all [][]byte) {
	for key := range int16(apiKeysMax) {
		r := kmsg.RequestForKey(key)
		if r == nil {
			continue
		}
		populate(reflect.ValueOf(r).Elem())
		for _, version := range []int16{0, r.MaxVersion()} {
			r.SetVersion(version)
			all = append(all, frame(r))
		}
	}
	return all
}

// populate recursively sets strings to "x" and integers to 1, and gives each slice one element.
func populate(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for _, f := range v.Fields() {
			if f.CanSet() {
				populate(f)
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		populate(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		populate(v.Index(0))
	case reflect.String:
		v.SetString("x")
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(1)
	default: // booleans stay false and tagged fields stay empty
	}
}
