package backup

import (
	"bytes"
	"context"
	"math/rand/v2"
	"strings"
	"testing"
)

// newKeys returns a new key as a secret and as a public key file.
func newKeys(t testing.TB) (secret, public *Keys) {
	t.Helper()
	secretText, publicText, err := GenerateKey()
	if err != nil {
		t.Fatal(err)
	}
	return parseKeys(t, secretText), parseKeys(t, publicText)
}

func parseKeys(t testing.TB, text string) *Keys {
	t.Helper()
	k, err := ParseKeys("the.key", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestKeyFilesAsPeopleSaveThem(t *testing.T) {
	secret, public, _ := GenerateKey()
	checkKeyFiles(t, secret, public)
	checkKeyFiles(t, formatKey, parseKeys(t, formatKey).public[0]) // X25519
}

func checkKeyFiles(t *testing.T, secret, public string) {
	want := parseKeys(t, public).id()
	for text, hasSecret := range map[string]bool{
		"# created: today\r\n# public key: " + public + "\r\n" + secret + "\r\n": true,
		"# old Mac\r" + secret + "\r":                                            true,
		"  " + strings.ToLower(secret) + " # mine":                               true,
		public + "\n\n" + secret:                                                 true,
		"Public key: " + public + "\n":                                           false,
		"\t" + strings.ToUpper(public) + "\u00a0":                                false,
	} {
		k := parseKeys(t, text)
		equal(t, "keys", k.id(), want)
		equal(t, "has a secret", k.hasSecret(), hasSecret)
	}
	for text, cause := range map[string]string{
		"# only a comment\n":                   "has no key",
		"\n" + secret[:len(secret)-1]:          "line 2 of the key file the.key has a key that is mistyped",
		public[:20]:                            "mistyped",
		"'" + secret + "'":                     "line 1 of the key file the.key has quotes",
		public + "\n\ufeff" + public:           "line 2 of the key file the.key has quotes or an invisible",
		"hunter2":                              "passphrases",
		"ssh-ed25519 AAAA":                     "SSH keys",
		"-----BEGIN AGE ENCRYPTED FILE-----\n": "age -d",
		"a\x00g\x00e\x00":                      "UTF-16",
	} {
		_, err := ParseKeys("the.key", []byte(text))
		wantError(t, err, nil, cause)
		if message := strings.ToUpper(err.Error()); strings.Contains(message, secret[16:40]) || strings.Contains(message, "HUNTER2") {
			t.Errorf("%v quotes a secret", err)
		}
	}
}

func TestThePublicKeySufficesForAllButARestore(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	secret, public := newKeys(t)
	w.keys = secret
	create := func() *Result {
		r, err := Create(ctx, w, WithKeys(w.store, public), w.options())
		w.must(err)
		w.checkBackup(r.ID)
		return r
	}
	w.orders(0).fill(4)
	first := create()
	w.orders(0).fill(1)
	r := create()
	equal(t, "bytes read", r.ReadBytes, r.Bytes-first.Bytes)
	for _, c := range chunksOf(w.load("").Partitions) {
		if bytes.Contains(w.store.objects[c.Key()].data, w.orders(0).live[c.First].Batch[61:]) {
			t.Errorf("%s has records in the clear", c.Key())
		}
	}
	stored, err := decodeManifest(bytes.NewReader(w.store.objects[manifestKey(r.ID)].data))
	w.must(err)
	if stored.Metadata != nil || bytes.Contains(stored.sealed, []byte("orders")) {
		t.Error("the metadata is in the clear")
	}

	w.corrupt(w.load("").Partitions[0].Logs[0].Chunks[0])
	report, err := Verify(ctx, WithKeys(w.store, public), VerifyOptions{})
	w.must(err)
	wantError(t, report.Err(), ErrDamaged, "checksum")
	equal(t, "checksums only", report.IsUndecrypted, true)
	w.clock.Advance(DefaultCheckWithin)
	wantError(t, create().Warnings[0], ErrDamaged)
	_, err = w.prune(1)
	w.must(err)
	equal(t, "backups", len(w.ids()), 1)
	w.checkAll()
	_, err = Load(ctx, WithKeys(w.store, public), "")
	wantError(t, err, ErrKey, "has only the public key", "secret key")
}

func TestAMissingOrWrongKeyChangesNothing(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.keys, _ = newKeys(t)
	w.history(1)
	w.forbidChanges()
	otherSecret, otherPublic := newKeys(t)
	for cause, k := range map[string]*Keys{"no key file": nil, "the keys in the.key are for": otherSecret, "only the public key": otherPublic} {
		s := WithKeys(w.store, k)
		_, err := Create(ctx, w, s, w.options())
		wantError(t, err, ErrKey, cause, w.keys.public[0][:keyShownMax], "--change-key")
		_, err = Open(ctx, s, "", OpenOptions{})
		wantError(t, err, ErrKey, cause, "--key-file")
		_, err = Verify(ctx, s, VerifyOptions{RecordDamage: true})
		wantError(t, err, ErrKey, cause)
	}
	equal(t, "cuts", len(w.cuts), 1)
}

func TestAnotherKeyReusesNothing(t *testing.T) {
	w := newWorld(t)
	w.orders(0).fill(20)
	w.create()
	hybrid, _ := newKeys(t)
	o := w.options()
	o.ChangeKey = true
	for _, k := range []*Keys{parseKeys(t, formatKey), hybrid, nil} {
		// The progress of a backup with the old key must not be continued either.
		w.orders(0).fill(12)
		w.onRead(func(n int) error { return map[int]error{3: context.Canceled}[n] })
		_, err := w.try(o)
		wantError(t, err, context.Canceled)
		w.heal()
		w.keys = k
		r := w.createWith(o)
		equal(t, "bytes read", r.ReadBytes, r.Bytes)
	}
	w.keys = parseKeys(t, formatKey+"\n"+hybrid.public[0])
	w.forbidChanges()
	_, err := w.try(o)
	wantError(t, err, ErrKey, "cannot encrypt to the keys in the.key")
}

func TestOnlyWhatShrinksIsCompressed(t *testing.T) {
	random := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	text := bytes.Repeat([]byte(`{"user":"a","action":"remind"}`), 40_000)
	for name, c := range map[string]struct {
		data []byte
		want bool
	}{
		"random": {random, false}, "short and random": {random[:9000], false}, "text": {text, true},
		"text after random": {append(bytes.Clone(random), text...), true},
	} {
		var chunk Chunk
		object, err := newPacker(nil, 1).pack(&chunk, bytes.Clone(c.data), true)
		equal(t, name, err == nil && chunk.IsCompressed == c.want && chunk.objectBytes() == int64(len(object)), true)
		if c.want {
			back, err := unpack(chunk, bytes.Clone(object), nil)
			equal(t, name+" is unchanged", err == nil && bytes.Equal(back, c.data), true)
			chunk.Bytes--
			_, err = unpack(chunk, object, nil)
			wantError(t, err, ErrDamaged)
		}
	}
	equal(t, "random data seems compressible", seemsCompressible(random), false)
}

func TestABackupHasTheLowestFormat(t *testing.T) {
	w := newWorld(t)
	create := func(compress bool, wantVersion int) *Result {
		w.orders(0).fill(4)
		o := w.options()
		o.Compress = compress
		r := w.createWith(o)
		equal(t, "version", w.load(r.ID).version(), wantVersion)
		return r
	}
	first := create(false, 1)
	second := create(true, 2)
	equal(t, "bytes read", second.ReadBytes, second.Bytes-first.Bytes)
	if second.StoredBytes > second.ReadBytes/2 || second.ObjectBytes != first.Bytes+second.StoredBytes {
		t.Errorf("the compressed backup is %+v", second)
	}
	create(false, 1)
}
