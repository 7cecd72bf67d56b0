package tiertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// ErrDown is what Down returns.
var ErrDown = errors.New("the store is down")

// Hook replaces a request, whose op is "put", "get", "list" or "delete". It may block, fail, or run
// other code before and after do, which carries the request out.
type Hook func(ctx context.Context, op, key string, do func() error) error

// Down is the Hook of an outage.
func Down(context.Context, string, string, func() error) error { return ErrDown }

// Store implements objectstore.Store. The zero value is empty.
type Store struct {
	objects sync.Map // of []byte, which are never modified
	hook    atomic.Pointer[Hook]
}

// SetHook applies h to all later requests. It may be nil.
func (s *Store) SetHook(h Hook) { s.hook.Store(&h) }

// Open suits tier.Config.Open.
func (s *Store) Open(context.Context) (objectstore.Store, error) { return s, nil }

// Keys returns the sorted keys that contain a text. Like Peek and Poke, it bypasses the hook.
func (s *Store) Keys(text string) (keys []string) {
	for key := range s.objects.Range {
		if strings.Contains(key.(string), text) {
			keys = append(keys, key.(string))
		}
	}
	slices.Sort(keys)
	return keys
}

// Peek returns an object, or nil. The caller must not modify it.
func (s *Store) Peek(key string) []byte {
	value, _ := s.objects.Load(key)
	data, _ := value.([]byte)
	return data
}

// Poke replaces an object, or removes it if data is nil.
func (s *Store) Poke(key string, data []byte) {
	if data == nil {
		s.objects.Delete(key)
	} else {
		s.objects.Store(key, data)
	}
}

func (s *Store) request(ctx context.Context, op, key string, do func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if h := s.hook.Load(); h != nil && *h != nil {
		return (*h)(ctx, op, key, do)
	}
	return do()
}

// String implements objectstore.Store.
func (s *Store) String() string { return "memory" }

// Put implements objectstore.Store. A hook may keep do, and let the request arrive late.
func (s *Store) Put(ctx context.Context, key string, data []byte) error {
	data = append([]byte{}, data...)
	return s.request(ctx, "put", key, func() error { s.Poke(key, data); return nil })
}

// PutIfAbsent implements objectstore.Store.
func (s *Store) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	return s.request(ctx, "put", key, func() error {
		if _, exists := s.objects.LoadOrStore(key, append([]byte{}, data...)); exists {
			return objectstore.ErrExists
		}
		return nil
	})
}

// Get implements objectstore.Store.
func (s *Store) Get(ctx context.Context, key string) (io.ReadCloser, error) {
	data, err := s.GetRange(ctx, key, 0, math.MaxInt)
	return io.NopCloser(bytes.NewReader(data)), err
}

// GetRange implements objectstore.Store.
func (s *Store) GetRange(ctx context.Context, key string, at int64, n int) ([]byte, error) {
	var data []byte
	err := s.request(ctx, "get", key, func() error {
		if data = s.Peek(key); data == nil {
			return fmt.Errorf("read %s: %w", key, objectstore.ErrNotFound)
		}
		return nil
	})
	data = data[min(int(at), len(data)):]
	return slices.Clone(data[:min(n, len(data))]), err
}

// Delete implements objectstore.Store.
func (s *Store) Delete(ctx context.Context, key string) error {
	return s.request(ctx, "delete", key, func() error { s.Poke(key, nil); return nil })
}

// List implements objectstore.Store.
func (s *Store) List(ctx context.Context, prefix string) iter.Seq2[objectstore.Object, error] {
	return func(yield func(objectstore.Object, error) bool) {
		var all []objectstore.Object
		err := s.request(ctx, "list", prefix, func() error {
			for _, key := range s.Keys(prefix) {
				if strings.HasPrefix(key, prefix) {
					all = append(all, objectstore.Object{Key: key, Bytes: int64(len(s.Peek(key)))})
				}
			}
			return nil
		})
		if err != nil {
			yield(objectstore.Object{}, err)
			return
		}
		for _, o := range all {
			if !yield(o, nil) {
				return
			}
		}
	}
}
