package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// purgeBatchMax limits the names that a purge holds in memory.
const purgeBatchMax = 1000

// Purge deletes the areas of topics that were deleted or have turned tiering off, once the delay
// has passed. Only the service calls it, except in manual mode.
func (s *Service) Purge(ctx context.Context) error {
	var errs []error
	for _, area := range s.o.RetiredAreas() {
		isEmpty, err := s.purge(ctx, area)
		if isEmpty && err == nil {
			err = s.o.ForgetArea(ctx, area)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("prefix %s: %w", area, err))
		}
	}
	s.purgeErr.Store(new(cmp.Or(errs...)))
	return errors.Join(errs...)
}

// PurgeProblem says why the last purge has left the objects of a retired area. It may be empty.
func (s *Service) PurgeProblem() string {
	if err := s.purgeErr.Load(); err != nil && *err != nil {
		return (*err).Error()
	}
	return ""
}

func (s *Service) purge(ctx context.Context, area string) (isEmpty bool, _ error) {
	f, err := s.folder(ctx, area+"/")
	if err == nil {
		err = checkMarker(ctx, f) // The area would also look empty in a wrong store.
	}
	if err != nil {
		owner, _, _ := strings.Cut(area, "/")
		return false, fmt.Errorf("%w; run the server with --remote-storage for twice "+
			"--remote-delete-delay; if you have deleted the objects yourself, write any text to %s/%s in "+
			"that store, which may then be a new directory", err, owner, markerName)
	}
	top, objects := listing{}, 0
	err = f.eachOwn(ctx, func(name string, size int64) error {
		if strings.Contains(name, "/") {
			objects++
		} else {
			top[name] = size
		}
		return nil
	})
	if err != nil {
		return false, err
	}
	selections, err := s.readSelections(ctx, f, top, Stamp{})
	if err != nil {
		return false, err
	}
	for _, sel := range selections {
		switch {
		case objects > sel.Objects: // A server still uploads, so the delay starts again.
			if err := s.dropSelection(ctx, f, sel); err != nil {
				return false, err
			}
		case !sel.isRipe:
			return false, nil
		case objects > 0:
			return false, s.deletePartitions(ctx, f)
		default:
			s.unstored.Delete(f.Prefix)
			return true, s.deleteAll(ctx, f, slices.Sorted(maps.Keys(top))...)
		}
	}
	return false, s.putSelection(ctx, f, Stamp{}, selection{Objects: objects})
}

func (s *Service) deletePartitions(ctx context.Context, f Folder) error {
	var names []string
	err := f.eachOwn(ctx, func(name string, _ int64) (err error) {
		if strings.Contains(name, "/") {
			names = append(names, name)
		}
		if len(names) == purgeBatchMax {
			err, names = s.deleteAll(ctx, f, names...), nil
		}
		return err
	})
	if err != nil {
		return err
	}
	return s.deleteAll(ctx, f, names...)
}

// eachOwn visits the objects below the folder whose names this package has chosen.
func (f Folder) eachOwn(ctx context.Context, visit func(name string, size int64) error) error {
	for o, err := range f.Store.List(ctx, f.Prefix) {
		if err == nil && parseName(path.Base(o.Key)).kind != "" {
			err = visit(strings.TrimPrefix(o.Key, f.Prefix), o.Bytes)
		}
		if err != nil {
			return storeError(err)
		}
	}
	return nil
}
