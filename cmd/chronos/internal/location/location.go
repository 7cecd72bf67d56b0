package location

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// Location is either a directory, or a bucket with an optional prefix.
type Location struct{ Dir, Bucket, Prefix string }

const locationForms = "LOCATION is a directory or s3://BUCKET/PREFIX"

var (
	// urlStart also matches mistyped URLs and the host:/path of scp, which must not silently become
	// local directories.
	urlStart = regexp.MustCompile(`^(?i:([\w.+@-]+):[/\\]|(s3)(?::|//))`)
	// shellVariable matches a variable that no shell has expanded.
	shellVariable = regexp.MustCompile(`^\$|\$[{(]`)
)

// Parse parses a LOCATION argument. Its errors never repeat a URL's password or query.
func Parse(text string) (Location, error) {
	text, err := flagvalue.Bare(text)
	switch {
	case err != nil:
		return Location{}, fmt.Errorf("invalid location: %w", err)
	case text == "":
		return Location{}, errors.New("the location is empty; " + locationForms)
	case shellVariable.MatchString(text):
		return Location{}, errors.New("the location has a variable that no shell has expanded")
	}
	match := urlStart.FindStringSubmatch(text)
	if match == nil {
		return parseDirectory(text)
	}
	_, rest, wellFormed := strings.Cut(text, "://")
	switch scheme := strings.ToLower(match[1] + match[2]); {
	case scheme == "s3" && wellFormed:
		return parseBucket(rest)
	case scheme == "s3", scheme == "s3a", scheme == "s3n":
		return Location{}, errors.New("write an S3 location as s3://BUCKET/PREFIX")
	case scheme == "file":
		return parseFileURL(text)
	case scheme == "http", scheme == "https":
		return Location{}, errors.New(locationForms + ", not a web address; for storage other than " +
			"Amazon S3, add --s3-endpoint " + scheme + "://HOST:PORT")
	case scheme == "gs", scheme == "gcs":
		return Location{}, errors.New("for Google Cloud Storage, write s3://BUCKET/PREFIX " +
			"--s3-endpoint https://storage.googleapis.com, and use an HMAC key as the credentials")
	default:
		return Location{}, fmt.Errorf("%s; mount other storage and name the directory, or write ./ "+
			"before a directory that begins with %q", locationForms, scheme+":")
	}
}

func parseDirectory(path string) (Location, error) {
	if path == "~" || strings.HasPrefix(path, "~/") {
		home, err := os.UserHomeDir()
		if err != nil {
			return Location{}, fmt.Errorf("cannot expand the ~ in %s: %w", path, err)
		}
		path = home + path[1:]
	} else if strings.HasPrefix(path, "~") {
		return Location{}, fmt.Errorf("only a shell expands the ~ in %s; write the path in full", path)
	}
	return Location{Dir: filepath.Clean(path)}, nil
}

func parseFileURL(text string) (Location, error) {
	u, err := url.Parse(text)
	if err != nil || u.Host != "" && u.Host != "localhost" || !filepath.IsAbs(u.Path) ||
		strings.ContainsAny(text, "?#") {
		return Location{}, errors.New("write a directory as a path, or as file:///ABSOLUTE/PATH")
	}
	return Location{Dir: filepath.Clean(u.Path)}, nil
}

// parseBucket parses what follows s3://. As in Amazon's tools, the prefix is not percent-decoded.
func parseBucket(text string) (Location, error) {
	bucket, path, _ := strings.Cut(text, "/")
	switch {
	case strings.ContainsAny(bucket, ":@") && strings.Contains(text, "@"):
		return Location{}, errors.New("a location must not contain credentials; set " +
			"AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead")
	case strings.Contains(text, "?"):
		return Location{}, errors.New("an S3 location takes no ?parameters; use --s3-endpoint and " +
			"--s3-region")
	case bucket == "":
		return Location{}, errors.New("the location has no bucket; write s3://BUCKET/PREFIX")
	case strings.Contains(bucket, ":"), strings.HasSuffix(bucket, ".amazonaws.com"):
		return Location{}, errors.New("the bucket's name must follow s3://, not a host; write " +
			"s3://BUCKET/PREFIX, and name the server with --s3-endpoint")
	}
	prefix := strings.Join(strings.FieldsFunc(path, func(r rune) bool { return r == '/' }), "/")
	if prefix != "" && objectstore.CheckKey(prefix) != nil {
		return Location{}, fmt.Errorf(`the prefix %q must be UTF-8, without \, "." or ".." in it`,
			prefix)
	}
	return Location{Bucket: bucket, Prefix: prefix}, nil
}

// Ancestors returns the real path of a directory that need not exist, and then those of its
// parents. It returns nil for "", and if the working directory is unknown.
func Ancestors(dir string) (all []string) {
	path, err := filepath.Abs(dir)
	if dir == "" || err != nil {
		return nil
	}
	for path = realPath(path); !slices.Contains(all, path); path = filepath.Dir(path) {
		all = append(all, path)
	}
	return all
}

// realPath resolves the symbolic links in the part of an absolute path that exists.
func realPath(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(realPath(parent), filepath.Base(path))
	}
	return path
}
