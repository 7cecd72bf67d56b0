package dedup

import (
	"bytes"
	"errors"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
)

// quotedPrefix is the key prefix of IDs that an older version stored with their JSON quotes.
const quotedPrefix = idPrefix + `"`

// unquote migrates quoted IDs to their unquoted form (batch.WithoutQuotes), so that a retry across
// an upgrade is still detected. Only the first start after the upgrade finds any. The caller holds
// m.saving or has exclusive access.
func (m *Tracker) unquote() error {
	from := []byte(quotedPrefix)
	for from != nil {
		next := m.saving.state
		var c Change
		var decodeErr error
		var last []byte
		seen := 0
		found := map[string]UnixMs{}
		err := m.store.Scan(from, func(k, v []byte) bool {
			if !strings.HasPrefix(string(k), quotedPrefix) {
				return false
			}
			var at UnixMs
			if at, decodeErr = timeOf(v); decodeErr != nil {
				return false
			}
			id := k[len(idPrefix):]
			if plain := batch.WithoutQuotes(id); len(plain) != len(id) {
				c.Remove = append(c.Remove, bytes.Clone(k))
				next.count(string(id), -1)
				known, ok := found[string(plain)]
				if !ok || at > known {
					found[string(plain)] = at
				}
			}
			last = append(last[:0], k...)
			seen++
			return seen < sweepIDs
		})
		if err = errors.Join(err, decodeErr); err != nil {
			return err
		}
		if from = nil; seen == sweepIDs {
			from = append(last, 0)
		}
		if len(found) == 0 {
			continue
		}
		w, err := m.merge(found, &next)
		if err != nil {
			return err
		}
		c.Set = w.change.Set
		if err := m.apply(&c, next); err != nil {
			return err
		}
	}
	return nil
}

// merge returns a writer with the IDs for which the store has no later append time. The caller
// holds m.saving or has exclusive access.
func (m *Tracker) merge(ids map[string]UnixMs, next *state) (*writer, error) {
	w := newWriter(len(ids))
	for id, at := range ids {
		known := never
		_, err := m.store.Get([]byte(idPrefix+id), func(v []byte) (err error) {
			known, err = timeOf(v)
			return err
		})
		if err != nil {
			return nil, err
		}
		if known == never {
			next.count(id, 1)
		}
		if at > known {
			w.add(id, at)
		}
	}
	return w, nil
}
