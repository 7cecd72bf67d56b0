package certs

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// File is the content of a file.
type File struct {
	Name string // identifies the file in errors
	Text []byte
}

// readNamed reads the file of a flag.
func readNamed(readFile func(path string) ([]byte, error), flag, path string) (File, error) {
	text, err := readFile(path)
	if err != nil {
		return File{}, fmt.Errorf("%s cannot be read: %w", flag, err)
	}
	return File{Name: flag + " " + path, Text: text}, nil
}

// Expiry is the end of a CA certificate, or the next update of a revocation list.
type Expiry struct {
	Flag, Name string
	Serial     string // tells a renewed CA from its predecessor; empty for a list
	Time       time.Time
}

// ExpiriesOf returns the expiry of each CA in the file of a flag.
func ExpiriesOf(flag string, authorities []*x509.Certificate) (all []Expiry) {
	for _, c := range authorities {
		all = append(all, Expiry{flag, c.Subject.String(), fmt.Sprintf("%X", c.SerialNumber), c.NotAfter})
	}
	return all
}

// State describes the certificates in use. It is immutable once it has been returned.
type State struct {
	// Expires is the time of the first expiry that makes connections fail. Subject identifies the
	// certificate that expires then, and Flag is the flag that names its file.
	Expires       time.Time
	Subject, Flag string
	// IsPartial means that the expiry affects only the clients of one of several CAs.
	IsPartial bool
	// ReloadErr says why the files on disk are not in use; nil if they are.
	ReloadErr error
	// Warnings are the other problems that need an operator.
	Warnings []string
	// Authorities has each trusted CA, and Lists each revocation list that has a next update.
	Authorities, Lists []Expiry
}

// Warn adds a warning. It does not change the State of which s is a copy.
func (s *State) Warn(text string) { s.Warnings = append(slices.Clip(s.Warnings), text) }

// Reloader holds the value that was parsed from the last valid version of some files. Only one
// goroutine at a time may call Reload. The other methods are safe for concurrent use.
type Reloader[T any] struct {
	loadedText, keptText string // log messages

	read    func() ([]File, error)
	parse   func([]File, time.Time) (T, State, error)
	current atomic.Pointer[version[T]]
}

type version[T any] struct {
	files []File
	value T
	state State
	// damage is what the start has accepted. It is reported, but must not hold up a renewal.
	damage error
}

// NewReloader reads and parses the files for the first time. kind is the word that precedes
// "certificates" in log messages.
func NewReloader[T any](
	kind string, read func() ([]File, error), parse func([]File, time.Time) (T, State, error),
	now time.Time,
) (*Reloader[T], error) {
	files, err := read()
	if err != nil {
		return nil, err
	}
	r := &Reloader[T]{
		loadedText: "the " + kind + " certificates were reloaded",
		keptText:   "the " + kind + " certificate files cannot be used; the old certificates stay in use",
		read:       read, parse: parse,
	}
	if err := r.activate(files, now); err != nil {
		return nil, err
	}
	return r, nil
}

// Value returns the value in use.
func (r *Reloader[T]) Value() T { return r.current.Load().value }

// State describes the certificates in use.
func (r *Reloader[T]) State() *State { return &r.current.Load().state }

// Reload activates the files if they have changed and are valid. It logs each new error once.
func (r *Reloader[T]) Reload(now time.Time, logger *zap.Logger) {
	isNew, err := r.load(now)
	v := *r.current.Load()
	if isNew && v.state.Expires.IsZero() {
		logger.Info(r.loadedText)
	} else if isNew {
		logger.Info(r.loadedText, zap.Time("expires", v.state.Expires))
	} else if err != nil && fmt.Sprint(v.state.ReloadErr) != err.Error() {
		logger.Warn(r.keptText, zap.Error(err))
	}
	v.state.ReloadErr = err
	r.current.Store(&v)
}

func (r *Reloader[T]) load(now time.Time) (isNew bool, err error) {
	files, err := r.read()
	if err != nil {
		return false, err
	}
	inUse := r.current.Load()
	sameText := func(a, b File) bool { return bytes.Equal(a.Text, b.Text) }
	if slices.EqualFunc(files, inUse.files, sameText) {
		return false, inUse.damage
	}
	for _, f := range files {
		if f.checkWhole() == nil {
			continue
		}
		if err := f.checkWhole(inUse.files...); err != nil {
			return false, err
		}
	}
	if err := r.activate(files, now); err != nil {
		return false, err
	}
	return true, r.current.Load().damage
}

func (r *Reloader[T]) activate(files []File, now time.Time) error {
	value, state, err := r.parse(files, now)
	if err != nil {
		return err
	}
	v := &version[T]{files: files, value: value, state: state}
	for _, f := range files {
		v.damage = cmp.Or(f.checkWhole(), v.damage)
	}
	r.current.Store(v)
	return nil
}
