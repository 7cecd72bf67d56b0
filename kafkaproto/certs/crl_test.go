package certs

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"runtime"
	"slices"
	"testing"
)

// extended returns a list with a critical extension below 2.5.29.
func extended(ca *Authority, id int, value string, revoked ...Pair) []byte {
	block, _ := pem.Decode(listOf(ca, 0, revoked...))
	l := must(x509.ParseRevocationList(block.Bytes))
	l.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, id}, Critical: true, Value: []byte(value)}}
	return signList(ca, l)
}

func (r *revoking) replace(file string, parts ...[]byte) {
	r.disk[file] = slices.Concat(parts...)
	r.Reload()
}

func wantNoError(t *testing.T, all ...error) {
	t.Helper()
	if err := errors.Join(all...); err != nil {
		t.Error(err)
	}
}

func TestAListCoversAllKeysOfItsCA(t *testing.T) {
	root := caBelow(nil, "root")
	middle := caBelow(root, "middle")
	old, renewed, moved := caBelow(root, "clients"), caBelow(root, "clients"), caBelow(middle, "clients")
	lost, later := clientOf(old, "lost", day), clientOf(old, "later", day)
	for _, c := range []struct {
		signer *Authority
		file   []byte
	}{
		{renewed, slices.Concat(root.Cert, old.Cert)},
		{renewed, old.Cert},
		{renewed, root.Cert},
		{moved, slices.Concat(root.Cert, middle.Cert)},
	} {
		r := newRevoking(slices.Concat(c.file, c.signer.Cert), listOf(old, 0, lost))
		wantError(t, r.connect(lost), "revoked")
		r.replace("crl", listOf(c.signer, 0)) // This CA has a list for each key.
		wantError(t, r.warnings(), "lacks a list")
		r.replace("crl", listOf(c.signer, 0, lost, later))
		wantError(t, r.connect(later), "revoked")
		wantNoError(t, r.warnings(), r.connect(clientOf(old, "good", day)))
	}
	namesake := caBelow(caBelow(nil, "root"), "clients")
	r := newRevoking(slices.Concat(root.Cert, old.Cert, namesake.Cert), listOf(namesake, 0, lost))
	wantNoError(t, r.connect(lost))
	wantError(t, r.warnings(), "has another root")
}

func TestALostPartOfAListStaysInForce(t *testing.T) {
	const point = "\x30\x07\xa0\x05\xa0\x03\x86\x01" // A URI of one letter follows.
	ca := newCA()
	a, b := clientOf(ca, "a", day), clientOf(ca, "b", day)
	r := newRevoking(ca.Cert, slices.Concat(extended(ca, 28, point+"a", a), extended(ca, 28, point+"b", b)))
	r.replace("crl", extended(ca, 28, point+"b", b))
	wantError(t, r.connect(a), "revoked")
	wantError(t, r.warnings(), "all parts")
	r.replace("crl", extended(ca, 28, point+"a"), extended(ca, 28, point+"b", b))
	wantNoError(t, r.warnings(), r.connect(a))
	r.replace("crl", listOf(ca, 0, b))
	wantNoError(t, r.warnings())
}

func TestAListOfNoKnownCAIsReported(t *testing.T) {
	old, next := caBelow(nil, "clients"), caBelow(nil, "clients")
	r := newRevoking(next.Cert, slices.Concat(listOf(old, 0, clientOf(old, "a", day)), listOf(next, 0)))
	wantError(t, r.warnings(), "no known CA")
	r.replace("ca", old.Cert, next.Cert)
	wantNoError(t, r.warnings())
	r.replace("ca", next.Cert)
	wantError(t, r.warnings(), "no known CA")
	r.replace("crl", listOf(next, 0))
	wantNoError(t, r.warnings())
	wantError(t, newRevoking(next.Cert, listOf(caBelow(nil, "unrelated"), 0)).warnings(), "no known CA")

	disk, _ := toolFiles() // A list of version 1 has no key ID.
	block, _ := pem.Decode(disk["ca.crt"])
	namesake := *next.certificate
	namesake.RawSubject = must(x509.ParseCertificate(block.Bytes)).RawSubject
	next.certificate = &namesake
	r = newRevoking(reissued(next, next, day), slices.Concat(disk["version1.crl"], listOf(next, 0)))
	wantError(t, r.warnings(), "no known CA")
}

func TestAListThatIsNotUnderstoodStopsNoStart(t *testing.T) {
	const indirect = "\x30\x03\x84\x01\xff"
	ca := newCA()
	a, b := clientOf(ca, "a", day), clientOf(ca, "b", day)
	for id, flaw := range map[int]string{28: "indirect", 99: "unknown critical extension 2.5.29.99"} {
		r := newRevoking(ca.Cert, listOf(ca, 0))
		r.replace("crl", extended(ca, id, indirect, a))
		wantError(t, r.warnings(), flaw)
		wantNoError(t, r.connect(a))

		r = newRevoking(ca.Cert, r.disk["crl"])
		wantError(t, r.connect(a), "revoked")
		r.replace("crl", extended(ca, id, indirect, a, b))
		wantError(t, r.connect(b), "revoked")
		wantError(t, r.warnings(), flaw)
	}
}

func TestAListWithTheLongestPSSSalt(t *testing.T) {
	disk, _ := toolFiles()
	ca := must(ParseCertificates(disk["rsa.crt"]))[0]
	verifies := func(list []byte) bool { return must(parseCRLs(list))[0].hasSignatureOf(ca) }
	if good, bad := verifies(disk["pss.crl"]), verifies(withBadSignature(disk["pss.crl"])); !good || bad {
		t.Errorf("the right signature gives %v, and a wrong one %v", good, bad)
	}
}

func TestAnUnchangedFileIsNotDecodedAgain(t *testing.T) {
	ca := newCA()
	r := newRevoking(ca.Cert, extended(ca, 18, string(make([]byte, 1<<20))))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	r.Reload()
	runtime.ReadMemStats(&after)
	if after.TotalAlloc-before.TotalAlloc > 1<<20 {
		t.Errorf("the reload has allocated %d bytes", after.TotalAlloc-before.TotalAlloc)
	}
}
