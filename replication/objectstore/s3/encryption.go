package s3

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
)

// Encryptions are the values of Options.Encryption, as the header of a request has them.
var Encryptions = []string{"AES256", kmsEncryption, kmsEncryption + ":dsse"}

const kmsEncryption = "aws:kms"

// serverEncryption is what each upload asks of the server. The zero value asks for nothing, so the
// bucket's default applies. The library has no type for aws:kms:dsse.
type serverEncryption struct{ algorithm, kmsKey string }

func newServerEncryption(algorithm, kmsKey string) (serverEncryption, error) {
	if algorithm == "" && kmsKey != "" {
		algorithm = kmsEncryption
	}
	e := serverEncryption{algorithm, kmsKey}
	if kmsKey != "" && !e.usesKMS() {
		return e, fmt.Errorf("the server-side encryption %s takes no KMS key; use --s3-sse %s, or leave "+
			"out --s3-sse-kms-key", algorithm, kmsEncryption)
	}
	return e, nil
}

func (e serverEncryption) usesKMS() bool { return strings.HasPrefix(e.algorithm, kmsEncryption) }

// Type implements encrypt.ServerSide.
func (e serverEncryption) Type() encrypt.Type {
	if e.usesKMS() {
		return encrypt.KMS
	}
	return encrypt.S3
}

// Marshal implements encrypt.ServerSide.
func (e serverEncryption) Marshal(h http.Header) {
	if e.algorithm != "" {
		h.Set(encrypt.SseGenericHeader, e.algorithm)
	}
	if e.kmsKey != "" {
		h.Set(encrypt.SseKmsKeyID, e.kmsKey)
	}
}

// isAboutKMS reports whether a response blames the key service.
func isAboutKMS(r minio.ErrorResponse) bool {
	return strings.HasPrefix(r.Code, "KMS") || strings.Contains(r.Message, "kms:") ||
		strings.Contains(r.Message, "KMS")
}

// policyAdvice names the second cause of a denied upload. A response does not tell a missing
// permission from a bucket policy that demands a certain encryption header.
func (e serverEncryption) policyAdvice() string {
	if e.algorithm == "" {
		return "the bucket's policy demands server-side encryption, which --s3-sse and " +
			"--s3-sse-kms-key request"
	}
	return fmt.Sprintf("the bucket's policy demands another --s3-sse than %s, or another "+
		"--s3-sse-kms-key", e.algorithm)
}
