package backup

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/chronosdb/chronosdb/replication/objectstore"
)

const (
	// lineBytesMax limits one line of a manifest, after decompression.
	lineBytesMax = 512 << 20
	// smallBytesMax limits the first line of a manifest, the marker and a lock.
	smallBytesMax = 64 << 10
)

// header is the first line of a manifest. It is a gzip member of its own, so it has its own CRC.
type header struct {
	Format int `json:"format"`
	Summary
	// RestBytes is the size of the object after this member. With it, List detects truncation.
	RestBytes int64 `json:"rest_bytes"`
}

// metadataLine is the second line of a manifest.
type metadataLine struct {
	Metadata       []byte            `json:"metadata"`
	TopicDefaults  map[string]string `json:"topic_defaults,omitempty"`
	Sealed         []byte            `json:"encrypted_metadata,omitempty"`
	PublicKeys     []string          `json:"public_keys,omitempty"`
	ExcludedTopics []string          `json:"excluded_topics,omitempty"`
	CheckedThrough string            `json:"checked_through,omitempty"`
	milestones
}

// version returns the lowest format version whose readers understand a manifest.
func (m *Manifest) version() int {
	if !m.isComplete() || m.KeyID != "" {
		return formatVersion
	}
	for _, c := range chunksOf(m.Partitions) {
		if c.isPacked() {
			return formatVersion
		}
	}
	return firstVersion
}

// encodeManifest returns the object of a manifest. Saved progress has the same encoding.
func encodeManifest(m *Manifest) ([]byte, error) {
	line := metadataLine{
		m.Metadata, m.TopicDefaults, m.sealed, m.publicKeys, m.ExcludedTopics, m.checkedThrough,
		m.milestones,
	}
	if m.KeyID != "" {
		line.Metadata = nil
	}
	lines := []any{line}
	for i := range m.Partitions {
		lines = append(lines, &m.Partitions[i])
	}
	rest, err := gzipLines(lines...)
	if err != nil {
		return nil, err
	}
	first, err := gzipLines(header{m.version(), m.Summary, int64(len(rest))})
	return append(first, rest...), err
}

func gzipLines(lines ...any) ([]byte, error) {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	encoder := json.NewEncoder(w)
	for _, line := range lines {
		if err := encoder.Encode(line); err != nil {
			return nil, fmt.Errorf("encode the manifest: %w", err)
		}
	}
	if err := w.Close(); err != nil {
		return nil, fmt.Errorf("compress the manifest: %w", err)
	}
	return out.Bytes(), nil
}

// decodeManifest reads a whole object. It checks the checksums, but not the meaning of the fields.
func decodeManifest(r io.Reader) (*Manifest, error) {
	unzipped, err := gzip.NewReader(r)
	if err != nil {
		return nil, err
	}
	lines := bufio.NewScanner(unzipped)
	lines.Buffer(nil, lineBytesMax)
	var m Manifest
	count := 0
	for ; lines.Scan() && lines.Err() == nil; count++ {
		switch count {
		case 0:
			var h header
			h, err = decodeHeader(lines.Bytes())
			m.Summary = h.Summary
		case 1:
			var line metadataLine
			err = json.Unmarshal(lines.Bytes(), &line)
			m.Metadata, m.TopicDefaults = line.Metadata, line.TopicDefaults
			m.sealed, m.publicKeys, m.ExcludedTopics = line.Sealed, line.PublicKeys, line.ExcludedTopics
			m.checkedThrough, m.milestones = line.CheckedThrough, line.milestones
		default:
			m.Partitions = append(m.Partitions, Partition{})
			err = json.Unmarshal(lines.Bytes(), &m.Partitions[count-2])
		}
		if errors.Is(err, ErrNewerFormat) {
			return nil, err
		} else if err != nil {
			return nil, fmt.Errorf("line %d: %w", count+1, err)
		}
	}
	if err := lines.Err(); err != nil {
		return nil, err
	}
	if count < 2 || len(m.Partitions) != m.PartitionCount {
		return nil, fmt.Errorf("it has %d lines instead of %d", count, m.PartitionCount+2)
	}
	return &m, nil
}

// decodeHeader reads the version first, because a later version may change all other fields.
func decodeHeader(line []byte) (h header, err error) {
	if err := checkVersion(line); err != nil {
		return h, err
	}
	err = json.Unmarshal(line, &h)
	return h, err
}

func checkVersion(object []byte) error {
	var v struct {
		Format int `json:"format"`
	}
	switch err := json.Unmarshal(object, &v); {
	case err != nil:
		return err
	case v.Format > formatVersion:
		return newerFormat(v.Format)
	case v.Format < 1:
		return errors.New("it has no format version")
	}
	return nil
}

// decodeSummary reads only the first gzip member of a manifest whose object has the given size.
func decodeSummary(r io.Reader, size int64) (Summary, error) {
	limited := &io.LimitedReader{R: r, N: size}
	buffered := bufio.NewReader(limited)
	unzipped, err := gzip.NewReader(buffered)
	if err != nil {
		return Summary{}, err
	}
	unzipped.Multistream(false)
	line, err := io.ReadAll(io.LimitReader(unzipped, smallBytesMax))
	if err != nil {
		return Summary{}, err
	}
	h, err := decodeHeader(line)
	if rest := limited.N + int64(buffered.Buffered()); err == nil && rest != h.RestBytes {
		err = fmt.Errorf("%d bytes follow the first line instead of %d", rest, h.RestBytes)
	}
	return h.Summary, err
}

// readObject passes an object to decode. An error of decode becomes ErrDamaged, unless the store
// has caused it: a failed connection must not make prune treat a manifest as damaged.
func readObject[T any](
	ctx context.Context, s objectstore.Store, key string, decode func(io.Reader) (T, error),
) (T, error) {
	var none T
	body, err := s.Get(ctx, key)
	if err != nil {
		return none, err
	}
	r := &watchedReader{r: body}
	value, err := decode(r)
	closeErr := body.Close()
	switch {
	case r.err != nil:
		return none, fmt.Errorf("read %s: %w", key, r.err)
	case errors.Is(err, ErrNewerFormat):
		return none, err
	case err != nil:
		return none, damaged("%w", err)
	case closeErr != nil:
		return none, fmt.Errorf("close %s: %w", key, closeErr)
	}
	return value, nil
}

// watchedReader remembers whether its reader has failed.
type watchedReader struct {
	r   io.Reader
	err error
}

// Read implements io.Reader.
func (w *watchedReader) Read(p []byte) (int, error) {
	n, err := w.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		w.err = err
	}
	return n, err
}
