package clock

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"time"
)

// Record is the state that a Guard saves for the next run on the same data directory. It must be
// durable before any time-based deletion. Its fields mirror the fields of trust, and are relative
// to the elapsed time of the boot that Boot identifies.
type Record struct {
	Boot         string        // the machine's boot ID, or empty if unknown
	Elapsed      time.Duration // elapsed time when the record was made
	ServerOffset time.Duration // ServerOffset+Elapsed is the server time
	Trusted      time.Duration
	Began        UnixMs
	Jump         time.Duration // wall offset minus Trusted while untrusted, otherwise 0
	Distrust     Distrust
	Allowed      [2]span
	Since        UnixMs
	Epoch        Epoch
	SkewedAt     time.Duration
	Steps        []Step
	Settled      int
}

// ErrBadRecord means that an encoded Record is corrupt or has a newer version.
var ErrBadRecord = errors.New("corrupt clock state")

const (
	recordMagic   = "CHCK"
	recordVersion = 1
	bootBytesMax  = 255
	// recordBytesMin is the encoded size without a boot ID and steps.
	recordBytesMin = len(recordMagic) + 1 + 1 + 12*8 + 4 + recordCRCBytes
	stepBytes      = 5*8 + 1
	recordCRCBytes = 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Encode returns the encoded record. replication/FORMAT.md describes the layout.
func (r *Record) Encode() []byte {
	be := binary.BigEndian
	boot := r.Boot[:min(len(r.Boot), bootBytesMax)]
	p := append([]byte(recordMagic), recordVersion, byte(len(boot)))
	p = append(p, boot...)
	for _, d := range []time.Duration{
		r.Elapsed, r.ServerOffset, r.Trusted, r.Jump, r.SkewedAt,
		r.Allowed[0].low, r.Allowed[0].high, r.Allowed[1].low, r.Allowed[1].high,
	} {
		p = be.AppendUint64(p, uint64(d))
	}
	p = be.AppendUint64(p, uint64(r.Began))
	p = be.AppendUint64(p, uint64(r.Since))
	p = be.AppendUint64(p, uint64(r.Epoch.Since))
	p = append(p, r.Epoch.Number, byte(r.Distrust), byte(len(r.Steps)), byte(r.Settled))
	for _, s := range r.Steps {
		for _, ms := range []UnixMs{s.From, s.Epoch.Since, s.At, s.To} {
			p = be.AppendUint64(p, uint64(ms))
		}
		p = append(be.AppendUint64(p, uint64(s.By)), s.Epoch.Number)
	}
	return be.AppendUint32(p, crc32.Checksum(p, castagnoli))
}

// DecodeRecord reads what Encode has written, or returns ErrBadRecord.
func DecodeRecord(p []byte) (r Record, err error) {
	be := binary.BigEndian
	if len(p) < recordBytesMin || string(p[:len(recordMagic)]) != recordMagic {
		return r, fmt.Errorf("%w: %d bytes that do not begin with %s", ErrBadRecord, len(p), recordMagic)
	}
	body := p[:len(p)-recordCRCBytes]
	if want, got := be.Uint32(p[len(body):]), crc32.Checksum(body, castagnoli); got != want {
		return r, fmt.Errorf("%w: computed CRC32C %08x, stored %08x", ErrBadRecord, got, want)
	}
	p = body[len(recordMagic):]
	version, bootBytes := p[0], int(p[1])
	if version != recordVersion || len(body) < recordBytesMin-recordCRCBytes+bootBytes {
		return r, fmt.Errorf("%w: version %d, this server supports %d", ErrBadRecord, version,
			recordVersion)
	}
	r.Boot, p = string(p[2:2+bootBytes]), p[2+bootBytes:]
	next := func() int64 {
		v := int64(be.Uint64(p))
		p = p[8:]
		return v
	}
	for _, d := range []*time.Duration{
		&r.Elapsed, &r.ServerOffset, &r.Trusted, &r.Jump, &r.SkewedAt,
		&r.Allowed[0].low, &r.Allowed[0].high, &r.Allowed[1].low, &r.Allowed[1].high,
	} {
		*d = time.Duration(next())
	}
	r.Began, r.Since, r.Epoch.Since = UnixMs(next()), UnixMs(next()), UnixMs(next())
	distrust, steps, settled := Distrust(p[1]), int(p[2]), int(p[3])
	r.Epoch.Number, p = p[0], p[4:]
	// DistrustStart is the highest valid Distrust value.
	if distrust > DistrustStart || settled > steps || steps > stepsMax || len(p) != steps*stepBytes {
		return r, fmt.Errorf("%w: distrust reason %d, %d of %d steps settled, %d bytes of steps",
			ErrBadRecord, distrust, settled,
			steps, len(p))
	}
	r.Distrust, r.Settled = distrust, settled
	for range steps {
		s := Step{From: UnixMs(next())}
		s.Epoch.Since, s.At, s.To = UnixMs(next()), UnixMs(next()), UnixMs(next())
		s.By = time.Duration(next())
		s.Epoch.Number, p = p[0], p[1:]
		r.Steps = append(r.Steps, s)
	}
	return r, nil
}
