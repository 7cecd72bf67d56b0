package backup

import (
	"crypto/sha256"
	"path"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// These are the versions of FORMAT.md. An object gets the lowest version that can represent it.
const (
	firstVersion = 1
	// formatVersion adds packed chunks and partial backups. It is the newest that this program reads.
	formatVersion = 2
)

// These are the keys and key prefixes of a store's objects.
const (
	markerKey      = "chronos-backup.json"
	progressKey    = "progress.json.gz"
	chunkPrefix    = "chunks/"
	lockPrefix     = "locks/"
	manifestPrefix = "backups/"
	manifestSuffix = ".json.gz"
	// A pin lies beside its manifest, and a record of damage beside its chunk. Both are empty and need
	// no new directory, so the owner of a directory can use them even if root has written them.
	pinSuffix    = ".pin"
	damageSuffix = ".bad"
	// A receipt is an empty object beside a manifest. It shows a prune that the manifest is missing.
	receiptSuffix = ".receipt"
)

// idLayout is the form of a backup ID. IDs sort like their times, which are in UTC.
const idLayout = "20060102-150405"

// Key returns the key of the chunk's object. It is meaningful only if the checksum is valid.
func (c Chunk) Key() string { return chunkKey(c.SHA256) }

func chunkKey(sum string) string { return chunkPrefix + sum[:min(2, len(sum))] + "/" + sum }

// sumOfKey returns the checksum in a chunk's key. ok is false for any other key.
func sumOfKey(key string) (sum string, ok bool) {
	sum = key[strings.LastIndexByte(key, '/')+1:]
	return sum, isChecksum(sum) && key == chunkKey(sum)
}

func damageKey(sum string) string { return chunkKey(sum) + damageSuffix }

// sumOfDamageKey is the inverse of damageKey.
func sumOfDamageKey(key string) (sum string, ok bool) {
	key, hasSuffix := strings.CutSuffix(key, damageSuffix)
	sum, ok = sumOfKey(key)
	return sum, ok && hasSuffix
}

func isChecksum(text string) bool {
	return len(text) == 2*sha256.Size && strings.Trim(text, "0123456789abcdef") == ""
}

func manifestKey(id string) string { return manifestPrefix + id + manifestSuffix }

// idOfKey returns the ID in a manifest's key. ok is false for any other key.
func idOfKey(key string) (id string, ok bool) {
	id = strings.TrimSuffix(strings.TrimPrefix(key, manifestPrefix), manifestSuffix)
	_, ok = timeOfID(id)
	return id, ok && key == manifestKey(id)
}

func pinKey(id string) string { return manifestPrefix + id + pinSuffix }

// idOfPinKey is the inverse of pinKey.
func idOfPinKey(key string) (id string, ok bool) { return idBefore(key, pinSuffix) }

func receiptKey(id string) string { return manifestPrefix + id + receiptSuffix }

func idBefore(key, suffix string) (id string, ok bool) {
	key, hasSuffix := strings.CutSuffix(key, suffix)
	id, ok = idOfKey(key + manifestSuffix)
	return id, ok && hasSuffix
}

func timeOfID(id string) (at clock.UnixMs, ok bool) {
	t, err := time.Parse(idLayout, id)
	return clock.ToMs(t), err == nil && t.Format(idLayout) == id
}

// isOwnKey reports whether a backup store can have an object with this key.
func isOwnKey(key string) bool {
	_, isChunk := sumOfKey(key)
	_, isManifest := idOfKey(key)
	_, isLock := lockOfKey(key)
	_, isDamage := sumOfDamageKey(key)
	_, isPin := idOfPinKey(key)
	_, isReceipt := idBefore(key, receiptSuffix)
	return isChunk || isManifest || isLock || isDamage || isPin || isReceipt || key == progressKey ||
		key == markerKey
}

// isUnfinished reports whether a key is the temporary file of a Put of one of our objects.
func isUnfinished(key string) bool {
	key, isTemporary := strings.CutSuffix(key, objectstore.TempSuffix)
	return isTemporary && isOwnKey(strings.TrimSuffix(key, path.Ext(key)))
}

// nextID returns the ID for a cut. It sorts after the newest ID, even if the clock has gone back.
func nextID(takenAt clock.UnixMs, newest string) string {
	if at, ok := timeOfID(newest); ok {
		takenAt = max(takenAt, at.Add(time.Second))
	}
	return takenAt.Time().Format(idLayout)
}
