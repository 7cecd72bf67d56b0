package garble

import (
	"bytes"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// Frame returns a copy of a frame in which one value of the JSON object at its end is replaced. It
// returns a frame without such an object unchanged.
func Frame(rng *rand.Rand, frame []byte) []byte {
	at := bytes.Index(frame, []byte(`{"`))
	if at < 0 {
		return frame
	}
	var v any
	d := json.NewDecoder(bytes.NewReader(frame[at:]))
	d.UseNumber()
	if d.Decode(&v) != nil {
		return frame
	}
	body, err := json.Marshal(withWrongField(rng, v))
	if err != nil {
		return frame
	}
	return slices.Concat(frame[:at], body)
}

// withWrongField replaces one value somewhere in a JSON value.
func withWrongField(rng *rand.Rand, v any) any {
	pick := func(choices ...any) any { return choices[rng.IntN(len(choices))] }
	switch v := v.(type) {
	case map[string]any:
		if keys := slices.Sorted(maps.Keys(v)); len(keys) > 0 && rng.IntN(20) > 0 {
			key := keys[rng.IntN(len(keys))]
			if v["Body"] != nil && rng.IntN(4) > 0 {
				key = "Body"
			}
			v[key] = withWrongField(rng, v[key])
			return v
		}
	case []any:
		if len(v) > 0 && rng.IntN(5) > 0 {
			i := rng.IntN(len(v))
			v[i] = withWrongField(rng, v[i])
			return v
		}
		return pick(nil, slices.Concat(v, v), append(v, nil))
	case json.Number:
		return pick(0, -1, -2, 255, 1<<31-1, 1<<32-1, 1<<63-1, -1<<31, -1<<63)
	case string:
		return pick("", "\x00\n", "AAAA", strings.Repeat("A", 5000))
	case bool:
		return !v
	case nil:
		return pick(map[string]any{}, []any{nil})
	}
	return nil
}
