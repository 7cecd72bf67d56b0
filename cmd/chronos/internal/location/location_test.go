package location

import (
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	t.Setenv("HOME", "/home/u")
	for text, want := range map[string]Location{
		"backups":                {Dir: "backups"},
		"s3":                     {Dir: "s3"},
		"./s3:/x":                {Dir: "s3:/x"},
		"/mnt/my backups//\r\n":  {Dir: "/mnt/my backups"},
		"/mnt/12:30/a#b":         {Dir: "/mnt/12:30/a#b"},
		"~":                      {Dir: "/home/u"},
		"~/b/":                   {Dir: "/home/u/b"},
		"FILE:///mnt/a%20b/":     {Dir: "/mnt/a b"},
		"file://localhost/mnt":   {Dir: "/mnt"},
		"s3://bucket":            {Bucket: "bucket"},
		"S3://bucket//":          {Bucket: "bucket"},
		"s3://bucket/A//b c/":    {Bucket: "bucket", Prefix: "A/b c"},
		"s3://my.bucket/a@b%20c": {Bucket: "my.bucket", Prefix: "a@b%20c"},
	} {
		if got, err := Parse(text); got != want || err != nil {
			t.Errorf("%q: got %+v (%v), want %+v", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		" ":                                "is empty",
		"${BACKUPS}/a":                     "no shell has expanded",
		`"/mnt/a"`:                         "without quotes",
		"“/mnt/a”":                         "without quotes",
		"~other/b":                         "write the path in full",
		"s3:/bucket":                       "as s3://BUCKET/PREFIX",
		"s3:bucket":                        "as s3://BUCKET/PREFIX",
		"s3//bucket":                       "as s3://BUCKET/PREFIX",
		"s3a://bucket":                     "as s3://BUCKET/PREFIX",
		"s3:///prefix":                     "has no bucket",
		"s3://bucket/a/../b":               `"." or ".."`,
		"s3://key:hidden/x@bucket/a":       "must not contain credentials",
		"s3://bucket?secret=hidden":        "takes no ?parameters",
		"s3://storage.test:9000/bucket":    "--s3-endpoint",
		"s3://b.s3.amazonaws.com/a":        "not a host",
		"https://key:hidden@storage.test/": "--s3-endpoint https://HOST:PORT",
		"gs://bucket/a":                    "https://storage.googleapis.com",
		"sftp://key:hidden@host/a":         "mount other storage",
		"user@host:/backups":               "mount other storage",
		"file://backups/a":                 "file:///ABSOLUTE/PATH",
	} {
		_, err := Parse(text)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%q: got the error %v, want one with %q", text, err, want)
		}
	}
}
